/**
 * Tests of processes that freeze or crash, of events that crash their process, and of servers that fail. Each test runs
 * only if the harness can cause its fault.
 *
 * @module
 */

import assert from "node:assert/strict";
import { type Delivery, type DeliveryResult, RefusedMessage } from "../../../runtime/broker/broker.ts";
import {
  type BrokerHarness,
  collectDeliveries,
  messageIdsOf,
  messageOf,
  type Run,
  sorted,
  TOPIC,
  until,
} from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

const queue = "mail";
/** The id of the poison event, which crashes the process that handles it. */
const POISON_ID = `${TOPIC} 2`;

/** Defines the fault tests that finish within seconds. */
export function testFaults(run: Run): void {
  run("a success counts although the process stood still and lost its reservation", async (harness) => {
    if (harness.lateSuccess === false) notApplicable("the server takes no late acknowledgement");
    const { started, again: redelivered } = await succeedLate(harness);
    for (let i = 0; i < 25; i++) await harness.advance(100);
    if (harness.lateSuccess === "keyless") await until(harness, () => redelivered.length === 3);
    const keyModes = harness.lateSuccess === "keyless" ? ["keyed", "keyed"] : ["keyed"];
    assert.deepEqual([started(), sorted(redelivered)], [2, [...keyModes, "plain"]]);
    if (harness.lateSuccess !== "keyless") assert.deepEqual(harness.deadLetters(), []);
  });

  run("a success that comes too late to count loses no retry", async (harness) => {
    if (harness.lateSuccess !== false) notApplicable("the server takes a late acknowledgement");
    const { started, again: redelivered } = await succeedLate(harness);
    await until(harness, () => started() + redelivered.length >= 6);
  });

  run("an event that crashes the process takes no other along, also of another topic", async (harness) => {
    if (harness.suspects === false) {
      notApplicable("a crash uses up an attempt of every event that it interrupts");
    }
    const { handled, buried: deadLetterIds, crashes } = await crashByEvent(harness);
    assert.deepEqual(deadLetterIds, [POISON_ID]);
    assert.deepEqual([new Set(handled).size, crashes, harness.deadLetters()[0]!.attempts], [11, 3, 3]);
  });

  run("events that share the attempts of one that crashes the process are not lost", async (harness) => {
    if (harness.suspects !== false) notApplicable("an event that crashes the process takes no other along");
    const { handled, buried: deadLetterIds, crashes } = await crashByEvent(harness);
    assert.deepEqual([
      deadLetterIds.includes(POISON_ID),
      new Set([...handled, ...deadLetterIds]).size,
      crashes,
    ], [
      true,
      12,
      3,
    ]);
  });

  run("thousands of events that wait for their key delay no other key", async (harness) => {
    const { here, there } = harness;
    if (!there.can.ordered) notApplicable("the broker keeps no order for a key");
    await (await there.subscribe(TOPIC, () => {}, { queue })).drain();
    await Promise.all(
      Array.from({ length: 5_000 }, (_, i) => here.publish(TOPIC, { ...messageOf(`${i}`), key: "hot" })),
    );
    await here.publish(TOPIC, { ...messageOf("cold"), key: "cold" });
    const receivedIds: string[] = [];
    await there.subscribe(TOPIC, ({ message }) => (receivedIds.push(message.id), { retry: 60_000 }), {
      queue,
    });
    await until(harness, () => receivedIds.length === 2, 3_000);
    // Compare the order only if the broker has a single log for each topic. Other brokers keep no order between
    // different keys.
    assert.deepEqual(there.can.replay && !there.can.partitioned ? receivedIds : sorted(receivedIds), [
      "0",
      "cold",
    ]);
  });

  run(
    "a message that is too large is refused for good, and the largest one can be a dead letter",
    async (harness) => {
      const { here, there, tooLarge } = harness;
      if (tooLarge === undefined) notApplicable("the harness names no size that is too large");
      const tryPublish = (topic: string, bytes: number): Promise<boolean> =>
        here.publish(topic, messageOf("large", "x".repeat(bytes))).then(() => true, (error) => {
          assert.ok(error instanceof RefusedMessage, error);
          return false;
        });
      assert.equal(await tryPublish(TOPIC, tooLarge), false);
      let [acceptedSize, refusedSize] = [0, tooLarge];
      while (refusedSize - acceptedSize > 8) {
        const bytes = Math.floor((acceptedSize + refusedSize) / 2);
        if (await tryPublish("x".repeat(TOPIC.length), bytes)) acceptedSize = bytes;
        else refusedSize = bytes;
      }
      const sizes: number[] = [];
      await there.subscribe(TOPIC, ({ message }): DeliveryResult => {
        if (sizes.push(message.body.length) === 1) return { deadLetter: "why ".repeat(tooLarge) };
      }, { queue });
      assert.equal(await tryPublish(TOPIC, acceptedSize), true);
      await until(harness, () => harness.deadLetters().length === 1);
      const [deadLetter] = await Array.fromAsync(there.deadLetters!);
      assert.deepEqual([deadLetter!.message.id, deadLetter!.message.body.length], ["large", acceptedSize]);
      await there.deadLetters!.redrive(deadLetter!);
      await until(harness, () => sizes.length === 2);
      assert.deepEqual(sizes, [acceptedSize, acceptedSize]);
    },
  );

  run("subscriptions go on after the server has lost all its data", async (harness) => {
    const { here, there, other } = harness;
    if (harness.empty === undefined) notApplicable("the harness cannot empty the server");
    const allDeliveries = await collectDeliveries(other, TOPIC);
    const receivedIds: string[] = [];
    await there.subscribe(TOPIC, ({ message: { id } }): DeliveryResult => {
      receivedIds.push(id);
      if (id.startsWith("bad")) return { deadLetter: "no" };
    }, { queue });
    for (const id of ["1", "2", "3", "bad 1"]) await here.publish(TOPIC, messageOf(id));
    await until(
      harness,
      () => allDeliveries.length === 4 && receivedIds.length === 4 && harness.deadLetters().length === 1,
    );
    await harness.empty();
    for (const id of ["4", "bad 2"]) await here.publish(TOPIC, messageOf(id));
    await until(harness, () => allDeliveries.length === 6 && receivedIds.length === 6, 30_000);
    await until(harness, () => there.deadLetters!.total === 2);
    assert.deepEqual([sorted(receivedIds.slice(4)), sorted(messageIdsOf(allDeliveries.slice(4)))], [[
      "4",
      "bad 2",
    ], [
      "4",
      "bad 2",
    ]]);
  });
}

/** Defines the tests of a server that stops responding. They take a minute in real time. */
export function testOutages(run: Run): void {
  for (const isBusy of [false, true]) {
    run(
      `a${isBusy ? " busy" : "n idle"} subscription reports a silent server, and recovers`,
      (harness) => testSilentServer(harness, isBusy),
    );
  }
}

async function testSilentServer(harness: BrokerHarness, busy: boolean): Promise<void> {
  if (harness.start === undefined) notApplicable("the harness cannot start a process that fails");
  const process = await harness.start();
  const whenFinished = Promise.withResolvers<void>();
  const receivedIds = new Set<string>();
  const subscription = await process.broker.subscribe(TOPIC, ({ message }) => {
    receivedIds.add(message.id);
    return busy ? whenFinished.promise : undefined;
  }, { queue, concurrency: 1 });
  await harness.here.publish(TOPIC, messageOf("1"));
  await until(harness, () => receivedIds.size === 1);
  assert.equal(subscription.problem, undefined);
  process.freeze();
  await until(harness, () => subscription.problem !== undefined, 45_000);
  await harness.here.publish(TOPIC, messageOf("2"));
  process.thaw();
  whenFinished.resolve();
  await until(harness, () => subscription.problem === undefined && receivedIds.size === 2, 45_000);
}

/**
 * Freezes a process while it handles two events, and lets it finish only after another consumer has received both
 * events and requested retries. Returns how often the first process has started a handler, and the ids that the other
 * consumer has received.
 */
async function succeedLate(harness: BrokerHarness): Promise<{ started: () => number; again: string[] }> {
  if (harness.start === undefined) notApplicable("the harness cannot start a process that fails");
  const slowProcess = await harness.start();
  const whenFinished = Promise.withResolvers<void>();
  let startedCount = 0;
  await slowProcess.broker.subscribe(TOPIC, () => (startedCount++, whenFinished.promise), {
    queue,
    concurrency: 2,
  });
  await harness.here.publish(TOPIC, messageOf("plain"));
  await harness.here.publish(TOPIC, { ...messageOf("keyed"), key: "k" });
  await until(harness, () => startedCount === 2);
  slowProcess.freeze();
  const redeliveredIds: string[] = [];
  await harness.other.subscribe(TOPIC, ({ message }) => (redeliveredIds.push(message.id), { retry: 1_500 }), {
    queue,
  });
  // Wait for at least two deliveries, not exactly two, because the retry of one event may arrive together with the
  // other event.
  await until(harness, () => redeliveredIds.length >= 2, 30_000);
  await harness.advance(100);
  whenFinished.resolve();
  slowProcess.thaw();
  return { started: () => startedCount, again: redeliveredIds };
}

/**
 * Publishes twelve events, one of which crashes every process that receives it. Restarts the process until each event
 * is either handled or a dead letter.
 */
async function crashByEvent(
  harness: BrokerHarness,
): Promise<{ handled: string[]; buried: string[]; crashes: number }> {
  if (harness.start === undefined) notApplicable("the harness cannot start a process that fails");
  if (!harness.there.can.durable) notApplicable("the broker is not durable");
  const topics = [TOPIC, "other"];
  for (const topic of topics) {
    await (await harness.there.subscribe(topic, () => {}, { queue })).drain();
    for (let i = 0; i < 6; i++) await harness.here.publish(topic, messageOf(`${topic} ${i}`));
  }
  const handledIds: string[] = [];
  let crashCount = 0;
  while (handledIds.length + harness.deadLetters().length < 12) {
    const process = await harness.start();
    const finishHandlerById = new Map<string, () => void>();
    const handleDelivery = ({ message }: Delivery): Promise<void> =>
      new Promise((done) => finishHandlerById.set(message.id, done));
    for (const topic of topics) await process.broker.subscribe(topic, handleDelivery, { queue });
    // Make the first two crashes interrupt all twelve events.
    if (crashCount < 2) await until(harness, () => finishHandlerById.size === 12, 30_000);
    await until(harness, () => {
      if (finishHandlerById.has(POISON_ID)) return true;
      for (const [id, done] of finishHandlerById) {
        handledIds.push(id);
        done();
      }
      finishHandlerById.clear();
      return handledIds.length + harness.deadLetters().length === 12;
    }, 30_000);
    if (!finishHandlerById.has(POISON_ID)) break;
    process.kill();
    crashCount++;
  }
  const deadLetterIds = harness.deadLetters().map(({ message }) => message.id);
  return { handled: handledIds, buried: deadLetterIds, crashes: crashCount };
}
