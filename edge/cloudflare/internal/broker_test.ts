/** What miniflare cannot show: days, crashes, a queue that fails, and messages of other releases. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Delivery, DeliveryResult } from "../../../runtime/broker/broker.ts";
import { createBroker } from "../../../runtime/broker/create_broker.ts";
import { SILENT } from "../../../runtime/base/log/log.ts";
import { fromHex, text, utf8 } from "../../../runtime/base/util/bytes.ts";
import { VirtualClock } from "../../../testing.ts";
import { createVirtualSystem } from "../../../testing/virtual_platform.ts";
import { queuesOf } from "./bindings.ts";
import { QueuesDriver } from "./broker.ts";
import { decodeCbor, encodeCbor } from "./object_client.ts";
import { Mailbox } from "./mailbox.ts";
import { encodeQueuedEvent } from "./queued_event.ts";

const DAY = 86_400_000;
const EVENT = { topic: "placed", message: { id: "1", header: {}, body: utf8("{}") } };

async function worker(handle: (delivery: Delivery) => DeliveryResult = () => {}) {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const state = {
    isFull: false,
    sent: [] as [Uint8Array, number][],
    attempts: [] as number[],
    reasons: [] as string[],
    warnings: [] as string[],
  };
  const MUON_QUEUE = {
    send: (body: Uint8Array, { delaySeconds }: { delaySeconds: number }) =>
      state.isFull
        ? Promise.reject(new Error("Storage Limit Exceeded"))
        : Promise.resolve(state.sent.push([body, delaySeconds])),
  };
  const fetch = (_url: string, { body }: { body: Uint8Array }) => {
    const [letter] = decodeCbor<{ value: Uint8Array }[]>(body);
    state.reasons.push(decodeCbor<{ reason: string }>(letter!.value).reason);
    return Promise.resolve(new Response(encodeCbor(1)));
  };
  const environment = { MUON_QUEUE, MUON: { idFromName: String, get: () => ({ fetch }) } };
  const driver = new QueuesDriver({
    environment,
    mailbox: new Mailbox(),
    namespace: undefined,
    system,
    log: { ...SILENT, warn: (message) => state.warnings.push(message) },
  });
  const broker = createBroker(driver, { system, retry: { attempts: 3 } });
  await broker.subscribe("placed", (delivery) => (state.attempts.push(delivery.attempt), handle(delivery)), {
    queue: "mail",
  });
  return Object.assign(state, {
    clock,
    broker,
    async receive(body: unknown, attempts = 1) {
      const results: string[] = [];
      await driver.receive([{
        id: "m",
        body,
        attempts,
        ack: () => results.push("ack"),
        retry: () => results.push("retry"),
      }]);
      return results.join();
    },
    [Symbol.asyncDispose]: () => broker[Symbol.asyncDispose](),
  });
}

test("a retry waits longer than a queue can delay a message", async () => {
  await using w = await worker(({ attempt }) => attempt === 1 ? { retry: 1.5 * DAY } : undefined);
  await w.receive(encodeQueuedEvent(EVENT));
  for (const seconds of [86_400, 43_200]) {
    const [body, delay] = w.sent.pop()!;
    assert.deepEqual([delay, w.attempts], [seconds, [1]]);
    await w.clock.advance(delay * 1_000);
    assert.equal(await w.receive(body), "ack");
  }
  assert.deepEqual([w.attempts, w.sent], [[1, 2], []]);
});

test("deliveries that ended in a crash count as attempts", async () => {
  await using w = await worker();
  for (const attempts of [3, 4]) assert.equal(await w.receive(encodeQueuedEvent(EVENT), attempts), "ack");
  assert.deepEqual(w.attempts, [3]);
  assert.match(w.reasons.join(), /may or may not have finished/);
});

test("a full queue fails a publication, and keeps the message whose retry it refuses", async () => {
  await using w = await worker(() => ({ retry: 1_000 }));
  w.isFull = true;
  await assert.rejects(w.broker.publish(EVENT.topic, EVENT.message), {
    status: "unavailable",
    message: /Storage Limit/,
  });
  assert.equal(await w.receive(encodeQueuedEvent(EVENT)), "retry");
});

test("what no subscription can take is kept", async () => {
  await using w = await worker();
  for (const body of [encodeCbor({ ...EVENT, muon: 2 }), { some: "json" }, utf8("bytes")]) {
    assert.equal(await w.receive(body), "retry");
  }
  assert.deepEqual(w.reasons, []);
  assert.equal(await w.receive(encodeQueuedEvent({ ...EVENT, to: "removed" })), "ack");
  await w.clock.advance(DAY / 2);
  assert.equal(await w.receive(w.sent.pop()[0]), "ack");
  assert.match(w.reasons.join(), /^its subscription is closed/);
  assert.deepEqual(w.attempts, []);
});

test("a wrong namespace and a variable in place of a queue are not silent", async () => {
  await using w = await worker();
  for (const topic of ["placed", "other"]) {
    assert.equal(await w.receive(encodeQueuedEvent({ ...EVENT, topic, namespace: "shop" })), "ack");
  }
  assert.deepEqual([w.attempts, w.warnings], [[], ["an event of another namespace is dropped"]]);
  assert.throws(() => queuesOf({ MUON_QUEUE_MAILER: "mailer-events" }), /MUON_QUEUE_MAILER is no queue/);
});

test("a message of format 1 is delivered", async () => {
  const got: string[] = [];
  await using w = await worker(({ message, attempt }) =>
    void got.push(message.id, text(message.body), `${attempt}`)
  );
  await w.receive(
    fromHex(
      "a5646d756f6e0165746f70696366706c61636564676d657373616765a3626964613166686561646572a064626f6479427b7d62746f646d61696c67617474656d707402",
    ).buffer,
  );
  assert.deepEqual(got, ["1", "{}", "2"]);
});
