/**
 * Tests of which subscribers receive a message, and of the content that arrives.
 *
 * @module
 */

import assert from "node:assert/strict";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { LIMITS } from "../../../runtime/base/model/policy.ts";
import { textOfBytes } from "../../../runtime/base/util/binary_text.ts";
import {
  collectDeliveries,
  expectedAccepted,
  messageIdsOf,
  messageOf,
  type Run,
  sorted,
  TOPIC,
  until,
  whenAborted,
} from "./harness.ts";
import { notApplicable } from "../not_applicable.ts";

/** Defines the tests of message delivery. */
export function testDelivery(run: Run): void {
  run("nobody listening is no error", async (harness) => {
    const receipt = await harness.here.publish(TOPIC, messageOf("1"));
    assert.deepEqual(receipt, { id: "1", accepted: expectedAccepted(0, harness) });
  });

  run("a message arrives whole: body, headers and id", async (harness) => {
    const receivedDeliveries = await collectDeliveries(harness.there, TOPIC);
    const body = new Uint8Array(1_000).map((_, i) => i);
    const { id, accepted } = await harness.here.publish(TOPIC, { ...messageOf("m-1"), body });
    assert.deepEqual({ id, accepted }, { id: "m-1", accepted: 1 });
    await until(harness, () => receivedDeliveries.length === 1);
    const { topic, message, attempt, signal } = receivedDeliveries[0]!;
    assert.equal(topic, TOPIC);
    assert.equal(message.id, "m-1");
    assert.equal(attempt, 1);
    assert.equal(signal.aborted, false);
    assert.deepEqual(new Uint8Array(message.body), body);
    assert.deepEqual({ ...message.header }, { ...messageOf("m-1").header });
  });

  run("the key of a message arrives, also if it stands for bytes that are no text", async (harness) => {
    const receivedDeliveries = await collectDeliveries(harness.there, TOPIC);
    const keys = ["customer-7", textOfBytes(Uint8Array.of(254)), textOfBytes(Uint8Array.of(255))];
    for (const [id, key] of keys.entries()) await harness.here.publish(TOPIC, { ...messageOf(`${id}`), key });
    await until(harness, () => receivedDeliveries.length === keys.length);
    assert.deepEqual(receivedDeliveries.map(({ message }) => message.key).sort(), keys.sort());
  });

  run("subscriptions can be added at the same time", async (harness) => {
    const queues = ["a", "b", "c", undefined];
    const deliveriesPerQueue = await Promise.all(
      queues.map((queue) => collectDeliveries(harness.there, TOPIC, queue)),
    );
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(
      harness,
      () => deliveriesPerQueue.every((receivedDeliveries) => receivedDeliveries.length > 0),
    );
    assert.deepEqual(deliveriesPerQueue.map(messageIdsOf), queues.map(() => ["1"]));
  });

  run("headers of as many bytes as a call's metadata may have arrive", async (harness) => {
    const { maxHeader = Infinity } = harness.here.can;
    if (maxHeader < LIMITS.maxMetadata) notApplicable(`a header has at most ${maxHeader} bytes`);
    const receivedDeliveries = await collectDeliveries(harness.there, TOPIC);
    const largeHeaders = {
      ...messageOf("1").header,
      "x-much": "x".repeat(LIMITS.maxMetadata / 4),
      // Each quote takes two bytes in JSON, because it is escaped.
      "x-quoted": '"'.repeat(LIMITS.maxMetadata / 2),
      "x-euros": "\u20ac".repeat(LIMITS.maxMetadata / 16),
    };
    await harness.here.publish(TOPIC, { ...messageOf("1"), header: largeHeaders });
    await until(harness, () => receivedDeliveries.length === 1);
    assert.deepEqual({ ...receivedDeliveries[0]!.message.header }, largeHeaders);
  });

  run("a header of the broker's largest size arrives, and a larger one is refused", async (harness) => {
    const { maxHeader = Infinity } = harness.here.can;
    if (maxHeader >= LIMITS.maxMetadata) notApplicable("a header can be as large as a call's metadata");
    const receivedDeliveries = await collectDeliveries(harness.there, TOPIC);
    const largestHeader = { ...messageOf("1").header, "x-much": "x".repeat(maxHeader) };
    const tooLargeHeader = { ...largestHeader, "x-much": `\u20ac${largestHeader["x-much"].slice(2)}` };
    await assert.rejects(
      harness.here.publish(TOPIC, { ...messageOf("0"), header: tooLargeHeader }),
      RefusedMessage,
    );
    await harness.here.publish(TOPIC, { ...messageOf("1"), header: largestHeader });
    await until(harness, () => receivedDeliveries.length === 1);
    assert.deepEqual({ ...receivedDeliveries[0]!.message.header }, largestHeader);
  });

  run("an empty body arrives as one", async (harness) => {
    const receivedDeliveries = await collectDeliveries(harness.there, TOPIC);
    await harness.here.publish(TOPIC, messageOf("1", ""));
    await until(harness, () => receivedDeliveries.length === 1);
    assert.equal(receivedDeliveries[0]!.message.body.length, 0);
  });

  run("every subscription without a queue gets every message", async (harness) => {
    const { here, there, other } = harness;
    const deliveriesPerSubscription = [
      await collectDeliveries(here, TOPIC),
      await collectDeliveries(there, TOPIC),
      await collectDeliveries(other, TOPIC),
    ];
    deliveriesPerSubscription.push(await collectDeliveries(there, TOPIC));
    const { accepted } = await here.publish(TOPIC, messageOf("1"));
    assert.equal(accepted, expectedAccepted(4, harness));
    await until(harness, () => deliveriesPerSubscription.every(({ length }) => length === 1));
    await harness.advance(50);
    assert.deepEqual(deliveriesPerSubscription.map(messageIdsOf), [["1"], ["1"], ["1"], ["1"]]);
  });

  run("topics are apart", async (harness) => {
    const receivedDeliveries = await collectDeliveries(harness.there, TOPIC);
    const { accepted } = await harness.here.publish("user.deleted", messageOf("1"));
    assert.equal(accepted, expectedAccepted(0, harness));
    await harness.here.publish(TOPIC, messageOf("2"));
    await until(harness, () => receivedDeliveries.length > 0);
    assert.deepEqual(messageIdsOf(receivedDeliveries), ["2"]);
  });

  run("a subscription to a pattern gets the messages of all topics that match", async (harness) => {
    if (!harness.there.can.wildcard) notApplicable("the broker has no patterns");
    const receivedDeliveries = await collectDeliveries(harness.there, "shop.*.paid");
    for (const topic of ["shop.order.paid", "shop.order.sent", "shop.bill.paid"]) {
      await harness.here.publish(topic, messageOf(topic));
    }
    await until(harness, () => receivedDeliveries.length === 2);
    await harness.advance(50);
    const topics = ["shop.order.paid", "shop.bill.paid"];
    assert.deepEqual([messageIdsOf(receivedDeliveries), receivedDeliveries.map(({ topic }) => topic)], [
      topics,
      topics,
    ]);
  });

  run("one member of each queue gets each message, and each member some", async (harness) => {
    const { here, there, other } = harness;
    const mailDeliveries = [
      await collectDeliveries(there, TOPIC, "mail"),
      await collectDeliveries(other, TOPIC, "mail"),
    ];
    const auditDeliveries = await collectDeliveries(other, TOPIC, "audit");
    const allDeliveries = await collectDeliveries(there, TOPIC);
    let messageCount = 0;
    // Keep publishing until each consumer has received a message. If consumers poll, the first poll can take all
    // messages when there are only a few.
    while (messageCount < 60 || (messageCount < 600 && mailDeliveries.some(({ length }) => length === 0))) {
      assert.equal(
        (await here.publish(TOPIC, messageOf(`${messageCount++}`))).accepted,
        expectedAccepted(3, harness),
      );
      if (messageCount >= 60) await harness.advance(10);
    }
    const expectedIds = Array.from({ length: messageCount }, (_, i) => `${i}`);
    await until(
      harness,
      () =>
        mailDeliveries[0]!.length + mailDeliveries[1]!.length + auditDeliveries.length +
            allDeliveries.length === 3 * messageCount,
    );
    await harness.advance(50);
    assert.deepEqual(sorted(mailDeliveries.flatMap(messageIdsOf)), sorted(expectedIds));
    assert.deepEqual(sorted(messageIdsOf(auditDeliveries)), sorted(expectedIds));
    assert.deepEqual(sorted(messageIdsOf(allDeliveries)), sorted(expectedIds));
    assert.ok(
      mailDeliveries.every(({ length }) => length > 0),
      `one member got nothing: ${mailDeliveries.map((m) => m.length)}`,
    );
  });

  run("of many messages published at once none is lost and none doubled", async (harness) => {
    const receivedDeliveries = [
      await collectDeliveries(harness.there, TOPIC, "mail"),
      await collectDeliveries(harness.other, TOPIC, "mail"),
    ];
    const messageCount = 500;
    const pendingReceipts = Array.from(
      { length: messageCount },
      (_, i) => harness.here.publish(TOPIC, messageOf(`${i}`)),
    );
    for (const { accepted } of await Promise.all(pendingReceipts)) assert.equal(accepted, 1);
    await until(harness, () => receivedDeliveries[0]!.length + receivedDeliveries[1]!.length >= messageCount);
    await harness.advance(50);
    assert.deepEqual(new Set(receivedDeliveries.flatMap(messageIdsOf)).size, messageCount);
    assert.equal(receivedDeliveries[0]!.length + receivedDeliveries[1]!.length, messageCount);
  });

  run("no more deliveries run at a time than the subscription allows", async (harness) => {
    let runningCount = 0;
    let peakRunningCount = 0;
    let handledCount = 0;
    const releaseHandlers: (() => void)[] = [];
    await harness.there.subscribe(TOPIC, async () => {
      peakRunningCount = Math.max(peakRunningCount, ++runningCount);
      await new Promise<void>((resolve) => releaseHandlers.push(resolve));
      runningCount--;
      handledCount++;
    }, { concurrency: 3 });
    for (let i = 0; i < 10; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => runningCount === 3);
    await harness.advance(50);
    assert.equal(runningCount, 3);
    await until(harness, () => {
      for (const releaseHandler of releaseHandlers.splice(0)) releaseHandler();
      return handledCount === 10;
    });
    assert.equal(peakRunningCount, 3);
  });

  run(
    "a subscriber whose handler hangs costs the publisher and the other subscribers nothing",
    async (harness) => {
      const { here, there, other } = harness;
      await there.subscribe(TOPIC, ({ signal }) => whenAborted(signal), { concurrency: 1 });
      const receivedDeliveries = await collectDeliveries(other, TOPIC);
      const messageCount = 30;
      for (let i = 0; i < messageCount; i++) {
        const { accepted } = await here.publish(TOPIC, messageOf(`${i}`));
        assert.ok(accepted >= 1, `event ${i} was accepted by nobody`);
        await harness.advance(1);
      }
      await until(harness, () => receivedDeliveries.length === messageCount);
    },
    { attempts: 3, capacity: 4 },
  );

  run("timers run beside a loop that publishes", async ({ here }) => {
    let hasFired = false;
    const timer = setTimeout(() => hasFired = true, 1);
    for (let i = 0; i < 20_000 && !hasFired; i++) await here.publish(TOPIC, messageOf(`${i}`));
    clearTimeout(timer);
    assert.ok(hasFired, "a timer of 1 ms had not fired after 20,000 publications");
  });

  run("a handler may publish", async (harness) => {
    const receivedDeliveries = await collectDeliveries(harness.there, "second");
    await harness.there.subscribe("first", async ({ message }) => {
      await harness.there.publish("second", message);
    });
    await harness.here.publish("first", messageOf("1"));
    await until(harness, () => receivedDeliveries.length === 1);
  });
}
