/** The batches in which the brokers `redis` and `postgres` publish. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as settled } from "node:timers/promises";
import { track } from "../../../tests/support/stepped_time.ts";
import { OrderedBatches } from "./ordered_batches.ts";

/** Batches of up to three items. A batch is on its way until the test calls `answer`. */
function batching(options = {}) {
  const sent = [];
  const requests = [];
  const batches = new OrderedBatches({
    most: 3,
    platform: { endOfTurn: (work) => queueMicrotask(work) },
    send(items) {
      sent.push(items);
      return new Promise((resolve, reject) => requests.push({ resolve, reject }));
    },
    ...options,
  });
  async function answer(error = undefined) {
    await settled();
    const { resolve, reject } = requests.shift();
    if (error === undefined) resolve((item) => `stored ${item}`);
    else reject(error);
    await settled();
  }
  return { batches, sent, answer, add: (item, signal = undefined) => track(batches.add(item, signal)) };
}

describe("ordered batches", () => {
  test("are sent one at a time, and each item gets its own result", async () => {
    const { sent, add, answer } = batching();
    const results = [add("a"), add("b")];
    await settled();
    for (const item of "cdef") results.push(add(item));
    await settled();
    assert.deepEqual(sent, [["a", "b"]]);
    await answer();
    assert.deepEqual(results.flatMap(({ value }) => value ?? []), ["stored a", "stored b"]);
    await answer();
    assert.deepEqual(sent, [["a", "b"], ["c", "d", "e"], ["f"]]);
  });

  test("take no further item once they have a mebibyte", async () => {
    const { sent, add, answer } = batching({ most: 10, sizeOf: (size) => size });
    for (const size of [2 ** 20 - 1, 1, 2 ** 21, 5, 6]) add(size);
    await answer();
    await answer();
    assert.deepEqual(sent, [[2 ** 20 - 1, 1], [2 ** 21], [5, 6]]);
  });

  test("leave out an item that is aborted while it waits", async () => {
    const { sent, add, answer } = batching();
    const patience = new AbortController();
    const first = add("a", patience.signal);
    await settled();
    const second = add("b", patience.signal);
    add("c", new AbortController().signal);
    patience.abort(new Error("gave up"));
    await answer();
    assert.deepEqual(sent, [["a"], ["c"]]);
    assert.deepEqual([first.value, second.error], ["stored a", patience.signal.reason]);
  });

  test("are never empty", async () => {
    const { sent, add, answer } = batching();
    add("a", AbortSignal.abort());
    await settled();
    add("b");
    await answer();
    assert.deepEqual(sent, [["b"]]);
  });

  test("fail the items behind a failed batch without sending them, and go on with later ones", async () => {
    const { sent, add, answer } = batching({ most: 1 });
    const error = new Error("down");
    const results = [add("a"), add("b")];
    await answer(error);
    assert.deepEqual(results.map(({ error }) => error), [error, error]);
    const later = add("c");
    await answer();
    assert.deepEqual([sent, later.value], [[["a"], ["c"]], "stored c"]);
  });

  test("offer the result of the last item until all are sent", async () => {
    const { batches, add, answer } = batching({ most: 1 });
    add("a");
    const last = batches.add("b");
    await answer();
    assert.equal(batches.sent, last);
    await answer();
    assert.equal(batches.sent, undefined);
  });
});
