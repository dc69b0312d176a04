/**
 * Tests of which subscribers receive a message, and of the content that arrives.
 *
 * @module
 */

import assert from "node:assert/strict";
import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import { LIMITS } from "../../../runtime/model/policy.ts";
import { textOfBytes } from "../../../runtime/util/binary_text.ts";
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
    const received = await collectDeliveries(harness.there, TOPIC);
    const body = new Uint8Array(1_000).map((_, i) => i);
    const { id, accepted } = await harness.here.publish(TOPIC, { ...messageOf("m-1"), body });
    assert.deepEqual({ id, accepted }, { id: "m-1", accepted: 1 });
    await until(harness, () => received.length === 1);
    const { topic, message, attempt, signal } = received[0]!;
    assert.equal(topic, TOPIC);
    assert.equal(message.id, "m-1");
    assert.equal(attempt, 1);
    assert.equal(signal.aborted, false);
    assert.deepEqual(new Uint8Array(message.body), body);
    assert.deepEqual({ ...message.header }, { ...messageOf("m-1").header });
  });

  run("the key of a message arrives, also if it stands for bytes that are no text", async (harness) => {
    const received = await collectDeliveries(harness.there, TOPIC);
    const keys = ["customer-7", textOfBytes(Uint8Array.of(254)), textOfBytes(Uint8Array.of(255))];
    for (const [id, key] of keys.entries()) await harness.here.publish(TOPIC, { ...messageOf(`${id}`), key });
    await until(harness, () => received.length === keys.length);
    assert.deepEqual(received.map(({ message }) => message.key).sort(), keys.sort());
  });

  run("subscriptions can be added at the same time", async (harness) => {
    const queues = ["a", "b", "c", undefined];
    const all = await Promise.all(queues.map((queue) => collectDeliveries(harness.there, TOPIC, queue)));
    await harness.here.publish(TOPIC, messageOf("1"));
    await until(harness, () => all.every((received) => received.length > 0));
    assert.deepEqual(all.map(messageIdsOf), queues.map(() => ["1"]));
  });

  run("headers of as many bytes as a call's metadata may have arrive", async (harness) => {
    const { maxHeader = Infinity } = harness.here.can;
    if (maxHeader < LIMITS.maxMetadata) notApplicable(`a header has at most ${maxHeader} bytes`);
    const received = await collectDeliveries(harness.there, TOPIC);
    const header = {
      ...messageOf("1").header,
      "x-much": "x".repeat(LIMITS.maxMetadata / 4),
      // Each quote takes two bytes in JSON, because it is escaped.
      "x-quoted": '"'.repeat(LIMITS.maxMetadata / 2),
      "x-euros": "\u20ac".repeat(LIMITS.maxMetadata / 16),
    };
    await harness.here.publish(TOPIC, { ...messageOf("1"), header });
    await until(harness, () => received.length === 1);
    assert.deepEqual({ ...received[0]!.message.header }, header);
  });

  run("a header of the broker's largest size arrives, and a larger one is refused", async (harness) => {
    const { maxHeader = Infinity } = harness.here.can;
    if (maxHeader >= LIMITS.maxMetadata) notApplicable("a header can be as large as a call's metadata");
    const received = await collectDeliveries(harness.there, TOPIC);
    const largestHeader = { ...messageOf("1").header, "x-much": "x".repeat(maxHeader) };
    const tooLargeHeader = { ...largestHeader, "x-much": `\u20ac${largestHeader["x-much"].slice(2)}` };
    await assert.rejects(
      harness.here.publish(TOPIC, { ...messageOf("0"), header: tooLargeHeader }),
      RefusedMessage,
    );
    await harness.here.publish(TOPIC, { ...messageOf("1"), header: largestHeader });
    await until(harness, () => received.length === 1);
    assert.deepEqual({ ...received[0]!.message.header }, largestHeader);
  });

  run("an empty body arrives as one", async (harness) => {
    const received = await collectDeliveries(harness.there, TOPIC);
    await harness.here.publish(TOPIC, messageOf("1", ""));
    await until(harness, () => received.length === 1);
    assert.equal(received[0]!.message.body.length, 0);
  });

  run("every subscription without a queue gets every message", async (harness) => {
    const { here, there, other } = harness;
    const all = [
      await collectDeliveries(here, TOPIC),
      await collectDeliveries(there, TOPIC),
      await collectDeliveries(other, TOPIC),
    ];
    all.push(await collectDeliveries(there, TOPIC));
    const { accepted } = await here.publish(TOPIC, messageOf("1"));
    assert.equal(accepted, expectedAccepted(4, harness));
    await until(harness, () => all.every(({ length }) => length === 1));
    await harness.advance(50);
    assert.deepEqual(all.map(messageIdsOf), [["1"], ["1"], ["1"], ["1"]]);
  });

  run("topics are apart", async (harness) => {
    const received = await collectDeliveries(harness.there, TOPIC);
    const { accepted } = await harness.here.publish("user.deleted", messageOf("1"));
    assert.equal(accepted, expectedAccepted(0, harness));
    await harness.here.publish(TOPIC, messageOf("2"));
    await until(harness, () => received.length > 0);
    assert.deepEqual(messageIdsOf(received), ["2"]);
  });

  run("a subscription to a pattern gets the messages of all topics that match", async (harness) => {
    if (!harness.there.can.wildcard) notApplicable("the broker has no patterns");
    const received = await collectDeliveries(harness.there, "shop.*.paid");
    for (const topic of ["shop.order.paid", "shop.order.sent", "shop.bill.paid"]) {
      await harness.here.publish(topic, messageOf(topic));
    }
    await until(harness, () => received.length === 2);
    await harness.advance(50);
    const topics = ["shop.order.paid", "shop.bill.paid"];
    assert.deepEqual([messageIdsOf(received), received.map(({ topic }) => topic)], [topics, topics]);
  });

  run("one member of each queue gets each message, and each member some", async (harness) => {
    const { here, there, other } = harness;
    const mail = [
      await collectDeliveries(there, TOPIC, "mail"),
      await collectDeliveries(other, TOPIC, "mail"),
    ];
    const audit = await collectDeliveries(other, TOPIC, "audit");
    const all = await collectDeliveries(there, TOPIC);
    let count = 0;
    // Keep publishing until each consumer has received a message. If consumers poll, the first poll can take all
    // messages when there are only a few.
    while (count < 60 || (count < 600 && mail.some(({ length }) => length === 0))) {
      assert.equal(
        (await here.publish(TOPIC, messageOf(`${count++}`))).accepted,
        expectedAccepted(3, harness),
      );
      if (count >= 60) await harness.advance(10);
    }
    const expected = Array.from({ length: count }, (_, i) => `${i}`);
    await until(harness, () => mail[0]!.length + mail[1]!.length + audit.length + all.length === 3 * count);
    await harness.advance(50);
    assert.deepEqual(sorted(mail.flatMap(messageIdsOf)), sorted(expected));
    assert.deepEqual(sorted(messageIdsOf(audit)), sorted(expected));
    assert.deepEqual(sorted(messageIdsOf(all)), sorted(expected));
    assert.ok(
      mail.every(({ length }) => length > 0),
      `one member got nothing: ${mail.map((m) => m.length)}`,
    );
  });

  run("of many messages published at once none is lost and none doubled", async (harness) => {
    const received = [
      await collectDeliveries(harness.there, TOPIC, "mail"),
      await collectDeliveries(harness.other, TOPIC, "mail"),
    ];
    const count = 500;
    const published = Array.from(
      { length: count },
      (_, i) => harness.here.publish(TOPIC, messageOf(`${i}`)),
    );
    for (const { accepted } of await Promise.all(published)) assert.equal(accepted, 1);
    await until(harness, () => received[0]!.length + received[1]!.length >= count);
    await harness.advance(50);
    assert.deepEqual(new Set(received.flatMap(messageIdsOf)).size, count);
    assert.equal(received[0]!.length + received[1]!.length, count);
  });

  run("no more deliveries run at a time than the subscription allows", async (harness) => {
    let running = 0;
    let peak = 0;
    let handledCount = 0;
    const releaseHandlers: (() => void)[] = [];
    await harness.there.subscribe(TOPIC, async () => {
      peak = Math.max(peak, ++running);
      await new Promise<void>((resolve) => releaseHandlers.push(resolve));
      running--;
      handledCount++;
    }, { concurrency: 3 });
    for (let i = 0; i < 10; i++) await harness.here.publish(TOPIC, messageOf(`${i}`));
    await until(harness, () => running === 3);
    await harness.advance(50);
    assert.equal(running, 3);
    await until(harness, () => {
      for (const release of releaseHandlers.splice(0)) release();
      return handledCount === 10;
    });
    assert.equal(peak, 3);
  });

  run(
    "a subscriber whose handler hangs costs the publisher and the other subscribers nothing",
    async (harness) => {
      const { here, there, other } = harness;
      await there.subscribe(TOPIC, ({ signal }) => whenAborted(signal), { concurrency: 1 });
      const received = await collectDeliveries(other, TOPIC);
      const count = 30;
      for (let i = 0; i < count; i++) {
        const { accepted } = await here.publish(TOPIC, messageOf(`${i}`));
        assert.ok(accepted >= 1, `event ${i} was accepted by nobody`);
        await harness.advance(1);
      }
      await until(harness, () => received.length === count);
    },
    { attempts: 3, capacity: 4 },
  );

  run("timers run beside a loop that publishes", async ({ here }) => {
    let fired = false;
    const timer = setTimeout(() => fired = true, 1);
    for (let i = 0; i < 20_000 && !fired; i++) await here.publish(TOPIC, messageOf(`${i}`));
    clearTimeout(timer);
    assert.ok(fired, "a timer of 1 ms had not fired after 20,000 publications");
  });

  run("a handler may publish", async (harness) => {
    const received = await collectDeliveries(harness.there, "second");
    await harness.there.subscribe("first", async ({ message }) => {
      await harness.there.publish("second", message);
    });
    await harness.here.publish("first", messageOf("1"));
    await until(harness, () => received.length === 1);
  });
}
