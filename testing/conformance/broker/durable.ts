/**
 * Tests for brokers that store events. Each test runs only if the broker declares the ability.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Delivery, ReadFrom } from "../../../runtime/broker/broker.ts";
import { collectDeliveries, messageIdsOf, messageOf, type Run, sorted, TOPIC, until } from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines a test in which `count` events wait for a queue that has no subscribers. `count` must be a multiple of 1,000. */
export function testBacklog(run: Run, count: number): void {
  run(`${count} events wait for a queue, and each is delivered once`, async (harness) => {
    const { here, there, other } = harness;
    if (!there.can.durable) notApplicable("the broker is not durable");
    const queue = "mail";
    await (await there.subscribe(TOPIC, () => {}, { queue }))[Symbol.asyncDispose]();
    for (let i = 0; i < count; i += 1_000) {
      await Promise.all(
        Array.from({ length: 1_000 }, (_, k) => here.publish(TOPIC, messageOf(`${i + k}`))),
      );
    }
    const handledIds = new Set<string>();
    let deliveryCount = 0;
    for (const broker of [there, other]) {
      await broker.subscribe(TOPIC, ({ message }) => {
        deliveryCount++;
        handledIds.add(message.id);
      }, { queue });
    }
    for (let previousDeliveries = -1; deliveryCount < count;) {
      assert.ok(
        deliveryCount > previousDeliveries,
        `no event was delivered any more after ${deliveryCount} of ${count}`,
      );
      previousDeliveries = deliveryCount;
      await until(harness, () => deliveryCount >= Math.min(count, previousDeliveries + 1_000));
    }
    await harness.advance(50);
    assert.deepEqual([deliveryCount, handledIds.size], [count, count]);
  });
}

/** Defines the tests of durable queues, key order and replay. */
export function testDurable(run: Run): void {
  const queue = "mail";

  run("a queue keeps the events that are published while none of its members is there", async (harness) => {
    const { here, there, other } = harness;
    if (!there.can.durable) notApplicable("the broker is not durable");
    const firstSubscription = await there.subscribe(TOPIC, () => {}, { queue, durable: true });
    await firstSubscription[Symbol.asyncDispose]();
    for (let i = 0; i < 10; i++) {
      assert.ok((await here.publish(TOPIC, messageOf(`${i}`))).accepted >= 1, "the queue was not counted");
    }
    const receivedDeliveries = await collectDeliveries(other, TOPIC, queue);
    await until(harness, () => receivedDeliveries.length === 10);
    assert.deepEqual(sorted(messageIdsOf(receivedDeliveries)), Array.from({ length: 10 }, (_, i) => `${i}`));
  });

  testBacklog(run, 3_000);

  run("events with the same key stay in order, also when one is delivered again", async (harness) => {
    const { here, there, other } = harness;
    if (!there.can.ordered) notApplicable("the broker keeps no order for a key");
    const keys = ["a", "b", "c"];
    const receivedIds: string[] = [];
    let failureCount = 0;
    const handleDelivery = async ({ message: { id }, attempt }: Delivery) => {
      await new Promise<void>((resolve) => setTimeout(resolve, id.length % 2));
      if (id.endsWith("1") && attempt < 3) {
        failureCount++;
        throw new Error("not yet");
      }
      receivedIds.push(id);
    };
    await there.subscribe(TOPIC, handleDelivery, { queue });
    await other.subscribe(TOPIC, handleDelivery, { queue });
    for (let i = 0; i < 8; i++) {
      for (const key of keys) await here.publish(TOPIC, { ...messageOf(`${key}${i}`), key });
    }
    await until(harness, () => receivedIds.length === 24);
    assert.equal(failureCount, 6);
    for (const key of keys) {
      const idsOfKey = receivedIds.filter((id) => id.startsWith(key));
      assert.deepEqual(idsOfKey, Array.from({ length: 8 }, (_, i) => `${key}${i}`));
    }
  });

  run("what is kept is read from the first event, a position, or a time, and followed", async (harness) => {
    const { here, there } = harness;
    if (!there.can.replay) notApplicable("the broker has no replay");
    const readFrom = async (from: ReadFrom) =>
      (await Array.fromAsync(there.read!(TOPIC, { from }))).map(({ message }) => message.id);
    for (const id of ["1", "2", "3"]) {
      await here.publish(TOPIC, messageOf(id));
      await harness.advance(10);
    }
    await here.publish("another", messageOf("4"));
    const storedEvents = await Array.fromAsync(there.read!(TOPIC, {}));
    assert.deepEqual(storedEvents.map(({ message }) => message.id), ["1", "2", "3"]);
    assert.deepEqual({ ...storedEvents[0]!.message.header }, messageOf("1").header);
    assert.deepEqual(await readFrom({ after: storedEvents[0]!.position }), ["2", "3"]);
    assert.deepEqual(await readFrom({ time: storedEvents[1]!.time }), ["2", "3"]);
    assert.deepEqual(await readFrom("new"), []);

    const stop = new AbortController();
    const followedIds: string[] = [];
    const followPromise = (async () => {
      const { position: after } = storedEvents[1]!;
      for await (
        const { message } of there.read!(TOPIC, { from: { after }, follow: true, signal: stop.signal })
      ) {
        followedIds.push(message.id);
      }
    })();
    await until(harness, () => followedIds.length === 1);
    await here.publish(TOPIC, messageOf("5"));
    await until(harness, () => followedIds.length === 2);
    stop.abort();
    await followPromise;
    assert.deepEqual(followedIds, ["3", "5"]);
  });

  run("a queue that is new begins with the events that its first subscriber asks for", async (harness) => {
    const { here, there, other } = harness;
    if (!there.can.replay) notApplicable("the broker has no replay");
    // On a partitioned broker, give the events a key, because only events with the same key keep their order.
    const key = there.can.partitioned ? "k" : undefined;
    for (const id of ["1", "2"]) await here.publish(TOPIC, { ...messageOf(id), key });
    const receivedIds: string[] = [];
    const handleDelivery = ({ message }: Delivery) => void receivedIds.push(message.id);
    const firstSubscription = await there.subscribe(TOPIC, handleDelivery, { queue, from: "first" });
    await until(harness, () => receivedIds.length === 2);
    await firstSubscription.drain();
    await other.subscribe(TOPIC, handleDelivery, { queue, from: "first" });
    await here.publish(TOPIC, messageOf("3"));
    await until(harness, () => receivedIds.length === 3);
    assert.deepEqual(receivedIds, ["1", "2", "3"], "it does not begin again");
  });
}
