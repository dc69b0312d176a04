import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { RefusedMessage } from "../broker.ts";
import { createPipelinedPublishers } from "./pipeline.ts";
import { PublishSequence } from "./sequence.ts";

/** Adds messages to a sequence. Each send waits in `sends` until the test settles it. */
async function begin(ids: string, signal?: AbortSignal) {
  const sends = [];
  const driver = createPipelinedPublishers((_topic, { id }) => {
    if (id === "!") throw new RefusedMessage("it cannot be encoded");
    return (signal) => {
      sends.push({ id, signal, ...Promise.withResolvers() });
      return sends.at(-1).promise;
    };
  });
  const sequence = new PublishSequence(driver, { endOfTurn: (work) => queueMicrotask(work) });
  const results = Promise.all(
    [...ids].map((id) =>
      sequence.add({ topic: "t", message: messageOf(id), signal }).catch((error) => error.status ?? error)
    ),
  );
  await nextTurn();
  return { sends, results, sent: () => sends.map(({ id }) => id).join("") };
}

test("a failure aborts the batch, and only missing messages are sent again, once none is under way", async () => {
  const { sends, results, sent } = await begin("abc");
  sends[0].resolve(0);
  sends[1].reject(new Error("no leader"));
  await nextTurn();
  assert.equal(sends[2].signal.aborted, true);
  assert.equal(sent(), "abc");
  sends[2].resolve(3);
  await nextTurn();
  assert.equal(sent(), "abcb");
  sends[3].resolve(2);
  assert.deepEqual(await results, [0, 2, 3]);
});

test("the messages before a message that hangs count as stored", async () => {
  const timeout = new AbortController();
  const { sends, results, sent } = await begin("abc", timeout.signal);
  sends[0].resolve(1);
  sends[2].resolve(1);
  await nextTurn();
  timeout.abort("late");
  assert.deepEqual(await results, [1, "late", "unavailable"]);
  assert.equal(sends[1].signal.aborted, true);
  assert.equal(sent(), "abc");
});

test("a message that cannot be encoded makes no other message arrive twice", async () => {
  const { sends, results, sent } = await begin("a!c");
  sends[0].resolve(1);
  await nextTurn();
  sends[1].resolve(1);
  assert.deepEqual(await results, [1, "resource_exhausted", 1]);
  assert.equal(sent(), "ac");
});
