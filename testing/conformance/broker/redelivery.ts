/**
 * Tests of messages that are redelivered to another consumer of the queue.
 *
 * @module
 */

import assert from "node:assert/strict";
import type { Broker, Delivery, DeliveryResult, Subscription } from "../../../runtime/broker/broker.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import {
  collectDeliveries,
  expectedAccepted,
  messageIdsOf,
  messageOf,
  retriesOnServer,
  type Run,
  sorted,
  TOPIC,
  until,
} from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of redelivery to another consumer. */
export function testRedelivery(runAlways: Run): void {
  const run: Run = (title, body, settings) =>
    runAlways(title, (harness) => {
      if (!harness.there.can.ack) notApplicable("the broker does not know whether a handler failed");
      return body(harness);
    }, settings);
  const queue = "mail";
  const failingHandler = () => Promise.reject(new Error("no disk"));

  run("what one member of a queue cannot handle goes to another", async (harness) => {
    const { here, there, other } = harness;
    let failureCount = 0;
    const whenJoined = Promise.withResolvers<void>();
    const firstSubscription: Subscription = await there.subscribe(TOPIC, async () => {
      await whenJoined.promise;
      // Drain the failing consumer, because otherwise this kind of broker may give it every attempt.
      if (there.can.partitioned || harness.avoidsMember === false) void firstSubscription.drain();
      failureCount++;
      return failingHandler();
    }, { queue });
    await here.publish(TOPIC, messageOf("1", "whole"));
    const receivedDeliveries = await collectDeliveries(other, TOPIC, queue);
    whenJoined.resolve();
    await until(harness, () => receivedDeliveries.length === 1);
    await harness.advance(500);
    // In-memory brokers use up all attempts on one consumer before they try another consumer.
    if (!retriesOnServer(harness)) assert.equal(failureCount, 3);
    const [{ message, attempt, topic }] = receivedDeliveries as [Delivery];
    assert.deepEqual([messageIdsOf(receivedDeliveries), topic, attempt], [["1"], TOPIC, failureCount + 1]);
    assert.equal(text(message.body), "whole");
    assert.deepEqual({ ...message.header }, { ...messageOf("1").header });
    assert.deepEqual(harness.deadLetters(), []);
  });

  run(
    "a handler that takes a minute keeps its event, and the others of its queue are not lost",
    async (harness) => {
      const { here, there, other } = harness;
      const receivedIds: string[] = [];
      const releaseHandlers: (() => void)[] = [];
      await there.subscribe(TOPIC, async ({ message }) => {
        await new Promise<void>((resolve) => releaseHandlers.push(resolve));
        receivedIds.push(message.id);
      }, { queue, concurrency: 1 });
      await here.publish(TOPIC, messageOf("slow"));
      await until(harness, () => releaseHandlers.length === 1);
      await other.subscribe(TOPIC, ({ message }) => void receivedIds.push(message.id), { queue });
      const remainingIds = Array.from({ length: 20 }, (_, i) => `${i}`);
      for (const id of remainingIds) await here.publish(TOPIC, messageOf(id));
      await harness.advance(harness.minute ?? 60_000);
      assert.ok(!receivedIds.includes("slow"), "another member got an event that was being handled");
      await until(harness, () => {
        for (const releaseHandler of releaseHandlers.splice(0)) releaseHandler();
        return receivedIds.length === 21;
      });
      await harness.advance(50);
      assert.deepEqual(sorted(receivedIds), sorted(["slow", ...remainingIds]));
    },
  );

  run("what no member can handle goes to each of them once, and is one dead letter", async (harness) => {
    const attemptsByName: Record<string, number[]> = { a: [], b: [], c: [], apart: [] };
    const subscribe = async (broker: Pick<Broker, "subscribe">, name: string, failingQueue?: string) => {
      await broker.subscribe(TOPIC, ({ attempt }) => {
        attemptsByName[name]!.push(attempt);
        if (failingQueue !== undefined) throw new Error("no disk");
      }, { queue: failingQueue ?? "apart" });
    };
    await subscribe(harness.there, "a", queue);
    await subscribe(harness.other, "b", queue);
    await subscribe(harness.other, "c", queue);
    await subscribe(harness.there, "apart");
    assert.equal((await harness.here.publish(TOPIC, messageOf("1"))).accepted, expectedAccepted(2, harness));
    await until(harness, () => harness.deadLetters().length === 1);
    await harness.advance(500);
    const { a = [], b = [], c = [] } = attemptsByName;
    const sharesAttempts = retriesOnServer(harness);
    if (sharesAttempts) assert.deepEqual([...a, ...b, ...c].toSorted(), [1, 2, 3]);
    else assert.deepEqual([a, b, c].toSorted(([x = 0], [y = 0]) => x - y), [[1, 2, 3], [4, 5, 6], [7, 8, 9]]);
    assert.deepEqual(attemptsByName.apart, [1], "another queue hears nothing of it");
    const [deadLetter] = harness.deadLetters();
    assert.deepEqual([deadLetter!.message.id, deadLetter!.reason, deadLetter!.attempts], [
      "1",
      "no disk",
      sharesAttempts ? 3 : 9,
    ]);
    assert.equal(harness.deadLetters().length, 1);
  });

  run("what a handler gives up, or what has no queue, goes to nobody else", async (harness) => {
    const handlerResult = Promise.withResolvers<{ readonly deadLetter: string }>();
    let hasStarted = false;
    await harness.there.subscribe(TOPIC, () => (hasStarted = true, handlerResult.promise), { queue });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => hasStarted);
    await harness.there.subscribe("second", failingHandler);
    await harness.here.publish("second", messageOf("2"));
    const receivedDeliveries = [
      await collectDeliveries(harness.other, TOPIC, queue),
      await collectDeliveries(harness.other, "second"),
    ];
    handlerResult.resolve({ deadLetter: "it is for nobody" });
    await until(harness, () => harness.deadLetters().length === 2);
    await harness.advance(100);
    assert.deepEqual(receivedDeliveries.flat(), []);
  });

  run("a member that drains hands over what it has not begun", async (harness) => {
    const releaseHandlers: (() => void)[] = [];
    const handledByFirst: string[] = [];
    const drainingSubscription = await harness.there.subscribe(TOPIC, async ({ message }) => {
      await new Promise<void>((resolve) => releaseHandlers.push(resolve));
      handledByFirst.push(message.id);
    }, { queue, concurrency: 2 });
    for (let i = 0; i < 10; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => releaseHandlers.length === 2);
    const receivedDeliveries = await collectDeliveries(harness.other, TOPIC, queue);
    let isDrained = false;
    const drainFinished = drainingSubscription.drain().then(() => isDrained = true);
    await until(harness, () => receivedDeliveries.length === 8);
    assert.equal(isDrained, false);
    for (const releaseHandler of releaseHandlers) releaseHandler();
    await drainFinished;
    await harness.advance(50);
    assert.deepEqual(
      sorted([...handledByFirst, ...messageIdsOf(receivedDeliveries)]),
      Array.from({ length: 10 }, (_, i) => `${i}`),
    );
    assert.ok(receivedDeliveries.every(({ attempt }) => attempt === 1));
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("members that drain under a backlog use up no attempts", async (harness) => {
    if (!retriesOnServer(harness)) notApplicable("retries do not wait on the server");
    const { here, there } = harness;
    const options = { queue, concurrency: 16, retry: { attempts: 1 } };
    await (await there.subscribe(TOPIC, () => {}, options)).drain();
    const allIds = Array.from({ length: 400 }, (_, i) => `${i}`);
    await Promise.all(allIds.map((id) => here.publish(TOPIC, messageOf(id))));
    const receivedIds: string[] = [];
    for (const targetCount of [40, 80, 120, allIds.length]) {
      const whenTargetReached = Promise.withResolvers<void>();
      const consumer = await there.subscribe(TOPIC, ({ message }) => {
        if (receivedIds.push(message.id) >= targetCount) whenTargetReached.resolve();
      }, options);
      let isDrained = false;
      // Drain while acknowledgements are still on their way to the server, which responds to them by sending more
      // events.
      void whenTargetReached.promise.then(() => consumer.drain()).then(() => isDrained = true);
      await until(
        harness,
        () => isDrained || receivedIds.length === allIds.length || harness.deadLetters().length > 0,
      );
      assert.deepEqual(harness.deadLetters().map(({ reason }) => reason), []);
    }
    assert.deepEqual(sorted(receivedIds), sorted(allIds));
  });

  run("a member that drains does not wait to try again: another does", async (harness) => {
    if (retriesOnServer(harness)) notApplicable("the server keeps a retry until it is due");
    let failureCount = 0;
    const drainingSubscription = await harness.there.subscribe(TOPIC, (): DeliveryResult => {
      failureCount++;
      return { retry: 3_600_000 };
    }, { queue });
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => failureCount === 1);
    const receivedDeliveries = await collectDeliveries(harness.other, TOPIC, queue);
    let isDrained = false;
    // The drain must not wait for the pending retry, which would take an hour.
    void drainingSubscription.drain().then(() => isDrained = true);
    await until(harness, () => isDrained && receivedDeliveries.length === 1);
    assert.deepEqual([failureCount, receivedDeliveries[0]!.attempt], [1, 2]);
  });

  run("a member that is disposed hands over all it has, what is being handled too", async (harness) => {
    let runningCount = 0;
    const disposedSubscription = await harness.there.subscribe(TOPIC, () => {
      runningCount++;
      return new Promise<void>(() => {});
    }, { queue, concurrency: 3 });
    for (let i = 0; i < 10; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => runningCount === 3);
    const receivedDeliveries = await collectDeliveries(harness.other, TOPIC, queue);
    await disposedSubscription[Symbol.asyncDispose]();
    await until(harness, () => receivedDeliveries.length === 10);
    await harness.advance(50);
    assert.deepEqual(sorted(messageIdsOf(receivedDeliveries)), Array.from({ length: 10 }, (_, i) => `${i}`));
    assert.deepEqual(receivedDeliveries.map(({ attempt }) => attempt).toSorted(), [
      1,
      1,
      1,
      1,
      1,
      1,
      1,
      2,
      2,
      2,
    ]);
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("a broker that is disposed hands over what its subscriptions have", async (harness) => {
    const neverFinish = () => new Promise<void>(() => {});
    await harness.there.subscribe(TOPIC, neverFinish, { queue, concurrency: 1 });
    await harness.there.subscribe(TOPIC, neverFinish, { queue, concurrency: 1 });
    for (let i = 0; i < 20; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    const receivedDeliveries = await collectDeliveries(harness.other, TOPIC, queue);
    await harness.there[Symbol.asyncDispose]();
    await until(harness, () => receivedDeliveries.length === 20);
    assert.equal(new Set(messageIdsOf(receivedDeliveries)).size, 20);
    assert.deepEqual(harness.deadLetters(), []);
  });

  run("members that leave under load, one after the other, lose nothing", async (harness) => {
    const { here, there, other } = harness;
    const receivedIds = new Set<string>();
    const releaseHandlers: (() => void)[] = [];
    const startConsumer = async (broker: Pick<Broker, "subscribe">) =>
      await broker.subscribe(TOPIC, async ({ message }) => {
        await new Promise<void>((resolve) => releaseHandlers.push(resolve));
        receivedIds.add(message.id);
      }, { queue, concurrency: 2 });
    let consumers = [await startConsumer(there), await startConsumer(other)];
    const sentIds: string[] = [];
    for (let round = 0; round < 6; round++) {
      for (let i = 0; i < 20; i++) {
        const id = `${round}-${i}`;
        if (i === 10) {
          const nextConsumer = await startConsumer(round % 2 === 0 ? there : other);
          const [leavingConsumer, ...stayingConsumers] = consumers;
          void (round < 3 ? leavingConsumer!.drain() : leavingConsumer![Symbol.asyncDispose]());
          consumers = [...stayingConsumers, nextConsumer];
        }
        assert.equal((await here.publish(TOPIC, messageOf(id))).accepted, 1);
        sentIds.push(id);
      }
      await harness.advance(1);
      for (const releaseHandler of releaseHandlers.splice(0)) releaseHandler();
    }
    await until(harness, () => {
      for (const releaseHandler of releaseHandlers.splice(0)) releaseHandler();
      return receivedIds.size >= sentIds.length;
    });
    assert.deepEqual(sorted([...receivedIds]), sorted(sentIds));
    assert.deepEqual(harness.deadLetters(), []);
    // Allow four attempts, because each of the three disposed consumers may use up an attempt of the same message.
  }, { attempts: 4, capacity: undefined });
}
