/**
 * Tests that a broker preserves the order of a sequence of messages when it stores them in batches.
 *
 * @module
 */

import assert from "node:assert/strict";
import {
  type Broker,
  type Delivery,
  type Message,
  type Receipt,
  RefusedMessage,
} from "../../../runtime/broker/broker.ts";
import { notApplicable } from "../not_applicable.ts";
import { type BrokerHarness, messageIdsOf, messageOf, type Run, TOPIC, until } from "./harness.ts";

const OTHER_TOPIC = "user.deleted";
/** The brokers that store only one message for each `deduplicationId`. */
const DEDUPLICATING_BROKERS: readonly string[] = ["sqlite", "postgres", "redis", "memory", "jetstream"];

/** Publishes messages as an outbox does: each message as soon as the broker has queued the previous message. */
export async function publishInSequence(
  { here }: Pick<BrokerHarness, "here">,
  messages: readonly (readonly [topic: string, message: Message])[],
): Promise<readonly PromiseSettledResult<Receipt>[]> {
  const sequence = {};
  const receipts: Promise<Receipt>[] = [];
  for (const [topic, message] of messages) {
    const whenQueued = Promise.withResolvers<boolean>();
    const receipt = here.publish(topic, message, {
      inSequence: { sequence, queued: () => whenQueued.resolve(true) },
    });
    receipts.push(receipt);
    const isQueued = await Promise.race([whenQueued.promise, receipt.catch(() => {})]);
    if (receipts.length === 1 && isQueued !== true) notApplicable("the broker takes no batches");
  }
  return await Promise.allSettled(receipts);
}

/** Subscribes to a topic with a concurrency of 1, and returns the list to which each delivery is appended. */
async function collectInOrder({ there }: BrokerHarness, topic: string): Promise<Delivery[]> {
  const deliveries: Delivery[] = [];
  await there.subscribe(topic, (delivery) => void deliveries.push(delivery), {
    queue: "mail",
    concurrency: 1,
  });
  return deliveries;
}

/** Defines the tests of message sequences. */
export function testSequences(run: Run): void {
  run("the messages of a sequence arrive in their order, each on its topic", async (harness) => {
    const topics = [TOPIC, OTHER_TOPIC];
    const received = [await collectInOrder(harness, TOPIC), await collectInOrder(harness, OTHER_TOPIC)];
    const sentEvents = Array.from(
      { length: 30 },
      (_, n) => [topics[n % 3 % 2]!, { ...messageOf(`${n}`), key: "ada" }] as const,
    );
    const results = await publishInSequence(harness, sentEvents);
    assert.deepEqual(
      results.map((result) => result.status === "fulfilled" && result.value),
      sentEvents.map(([, { id }]) => ({ id, accepted: 1 })),
    );
    await until(harness, () => received.flat().length === sentEvents.length);
    assert.deepEqual(
      received.map(messageIdsOf),
      topics.map((topic) => sentEvents.filter(([name]) => name === topic).map(([, { id }]) => id)),
    );
  });

  for (const isBatched of [false, true]) {
    run(
      `a copy of a relayed message is dropped, and nothing else: ${isBatched ? "in a batch" : "alone"}`,
      async (harness) => {
        const { here, other } = harness;
        if (!DEDUPLICATING_BROKERS.includes(here.name)) notApplicable("the broker stores copies");
        const received = await collectInOrder(harness, TOPIC);
        const publishAll = async (broker: Broker, ids: readonly string[]): Promise<void> => {
          const inSequence = isBatched ? { sequence: {}, queued: (): void => {} } : undefined;
          const receipts: Promise<Receipt>[] = [];
          for (const id of ids) {
            // Give all messages the same id, because the ids of users repeat.
            const message = { ...messageOf("same"), header: { Word: id } };
            const deduplicationId = id === "direct" ? undefined : id;
            receipts.push(broker.publish(TOPIC, message, { inSequence, deduplicationId }));
            if (!isBatched || broker.name === "jetstream") await receipts.at(-1);
          }
          for (const { accepted } of await Promise.all(receipts)) assert.equal(accepted, 1);
        };
        await publishAll(here, ["1", "2", "2", "direct"]);
        await publishAll(other, ["1", "3", "2", "direct", "last"]);
        const words = (): unknown[] => received.map(({ message }) => message.header.Word);
        await until(harness, () => words().includes("last"));
        assert.deepEqual(words(), ["1", "2", "direct", "3", "direct", "last"]);
      },
    );
  }

  run("a message that is refused does not keep the rest of its sequence from arriving", async (harness) => {
    const { tooLarge } = harness;
    if (tooLarge === undefined) notApplicable("the broker takes messages of any size");
    const received = await collectInOrder(harness, TOPIC);
    const messages = [messageOf("1"), { ...messageOf("2"), body: new Uint8Array(tooLarge) }, messageOf("3")];
    const [, largeMessageResult] = await publishInSequence(
      harness,
      messages.map((message) => [TOPIC, { ...message, key: "ada" }]),
    );
    assert.ok(
      largeMessageResult?.status === "rejected" && largeMessageResult.reason instanceof RefusedMessage,
    );
    await until(harness, () => messageIdsOf(received).includes("3"));
    assert.deepEqual([...new Set(messageIdsOf(received))], ["1", "3"]);
  });
}
