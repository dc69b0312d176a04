/**
 * Publishes messages in batches. All messages of a request have the same ordering key, and each key has at most one
 * request in progress.
 *
 * @module
 */

import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { writeNative } from "../../../runtime/broker/native.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Platform } from "../../../runtime/base/system/platform.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { backoff } from "../../../runtime/base/util/backoff.ts";
import {
  GRPC_CODES,
  type OutgoingPubSubMessage,
  PUBSUB_CALL_TIMEOUT,
  type PubSubApi,
  PubSubError,
} from "./api.ts";

/**
 * Pub/Sub's limits on the attributes and bytes of a message, reduced by what muon adds when it dead-letters the
 * message.
 */
const [MAX_ATTRIBUTES, MAX_MESSAGE_BYTES] = [100 - 5, 10_000_000 - 8_192];
/** The maximum number of messages, and of bytes, in one batch. A message above the byte limit is sent alone. */
const [MAX_BATCH_COUNT, MAX_BATCH_BYTES] = [1_000, 1_000_000];

interface PendingPublish extends PromiseWithResolvers<void> {
  readonly message: OutgoingPubSubMessage;
  readonly signal: AbortSignal | undefined;
}

/**
 * Converts a muon message to Pub/Sub's format.
 *
 * @throws {RefusedMessage} If Pub/Sub would refuse the message. Pub/Sub would then refuse the rest of its batch too.
 */
export function toPubSubMessage(topic: string, message: Message): OutgoingPubSubMessage {
  const { header, body } = writeNative(topic, message, { hasKeys: true });
  const result = { data: body, attributes: header, orderingKey: message.key ?? "" };
  const headerNames = Object.keys(header);
  const exceedsBytes = (text: string, bytes: number): boolean =>
    text.length * 3 > bytes && utf8(text).length > bytes;
  const invalidName = headerNames.find((name) =>
    name === "" || /^goog/i.test(name) || exceedsBytes(name, 256)
  );
  const problem = invalidName !== undefined
    ? `the header "${invalidName}": a name has 1 to 256 bytes, and does not begin with "goog"`
    : headerNames.length > MAX_ATTRIBUTES
    ? `${headerNames.length} headers: at most ${MAX_ATTRIBUTES} are taken`
    : exceedsBytes(result.orderingKey, 1_024) || exceedsBytes(message.id, 1_024)
    ? "a key or an id of more than 1,024 bytes"
    : sizeOf(result) > MAX_MESSAGE_BYTES
    ? `${sizeOf(result)} bytes: at most ${MAX_MESSAGE_BYTES} are taken`
    : undefined;
  if (problem === undefined) return result;
  throw new RefusedMessage(`Pub/Sub does not take event "${message.id.slice(0, 100)}", which has ${problem}`);
}

/** Publishes messages to the topics of one project. */
export class PubSubPublisher {
  readonly #client: PubSubApi;
  readonly #clock: Clock;
  readonly #platform: Pick<Platform, "endOfTurn">;
  /** The messages that wait to be sent, by topic and ordering key. */
  readonly #lanes = new Map<string, PendingPublish[]>();

  constructor(
    client: PubSubApi,
    system: { readonly clock: Clock; readonly platform: Pick<Platform, "endOfTurn"> },
  ) {
    this.#client = client;
    this.#clock = system.clock;
    this.#platform = system.platform;
  }

  /**
   * Publishes a message, and creates the topic if it is missing. If the signal is aborted before the batch is sent, the
   * message is not sent.
   */
  publish(topic: string, message: OutgoingPubSubMessage, signal?: AbortSignal): Promise<void> {
    const laneKey = `${topic} ${message.orderingKey}`;
    const pendingPublish = { ...Promise.withResolvers<void>(), message, signal };
    if (this.#lanes.get(laneKey)?.push(pendingPublish) === undefined) {
      this.#lanes.set(laneKey, [pendingPublish]);
      this.#platform.endOfTurn(() => void this.#flushLane(topic, laneKey));
    }
    return pendingPublish.promise;
  }

  async #flushLane(topic: string, lane: string): Promise<void> {
    const waitingPublishes = this.#lanes.get(lane)!;
    while (waitingPublishes.length > 0) {
      let size = 0;
      const firstExcessIndex = waitingPublishes.findIndex(({ message }, i) =>
        i === MAX_BATCH_COUNT || (size += sizeOf(message)) > MAX_BATCH_BYTES
      );
      const candidates = waitingPublishes.splice(
        0,
        firstExcessIndex === -1 ? Infinity : Math.max(1, firstExcessIndex),
      );
      for (const { signal, reject } of candidates) if (signal?.aborted) reject(signal.reason);
      const batch = candidates.filter(({ signal }) => !signal?.aborted);
      if (batch.length === 0) continue;
      const pendingDelivery = this.#deliverBatch(topic, batch);
      // If a batch with a key fails, reject the messages that wait behind it, because they would overtake the failed
      // batch. Messages that are published afterwards start a new sequence for the key.
      if (batch[0]!.message.orderingKey === "" || await pendingDelivery === undefined) continue;
      for (const { reject } of waitingPublishes.splice(0)) reject(await pendingDelivery);
    }
    this.#lanes.delete(lane);
  }

  /** Sends a batch, and resolves or rejects the promise of each message. Returns the error if the server has failed. */
  async #deliverBatch(topic: string, batch: readonly PendingPublish[]): Promise<unknown> {
    try {
      await this.#sendMessages(topic, batch.map(({ message }) => message));
      for (const { resolve } of batch) resolve();
    } catch (error) {
      if (!(error instanceof PubSubError && error.grpc === GRPC_CODES.invalid)) {
        for (const { reject } of batch) reject(error);
        return error;
      }
      // Pub/Sub has refused the batch as invalid, for example because one message does not match the topic's schema.
      // Split the batch to find that message.
      if (batch.length > 1) return await this.#deliverHalves(topic, batch);
      batch[0]!.reject(new RefusedMessage(error.detail, { cause: error }));
    }
  }

  /**
   * Sends the two halves of a refused batch separately, to find the invalid message. If the server fails on the first
   * half, the second half is rejected too, so that it does not overtake the first.
   */
  async #deliverHalves(topic: string, batch: readonly PendingPublish[]): Promise<unknown> {
    const secondHalf = batch.slice(batch.length >> 1);
    const error = await this.#deliverBatch(topic, batch.slice(0, batch.length >> 1));
    if (error === undefined) return await this.#deliverBatch(topic, secondHalf);
    for (const { reject } of secondHalf) reject(error);
    return error;
  }

  async #sendMessages(topic: string, messages: readonly OutgoingPubSubMessage[]): Promise<void> {
    const deadline = this.#clock.now() + PUBSUB_CALL_TIMEOUT;
    for (let failureCount = 0;; failureCount++) {
      try {
        return await this.#client.call("publish", { topic: this.#client.topic(topic), messages });
      } catch (error) {
        if (this.#clock.now() > deadline) throw error;
        if ((error as PubSubError).grpc === GRPC_CODES.missing) await this.#client.createTopic(topic);
        else if (failureOf(error) !== "unknown") throw error;
        if (failureCount > 0) await sleep(this.#clock, backoff({ first: 50, longest: 1_000 }, failureCount));
      }
    }
  }
}

/** Returns an upper bound of the size of a message, in bytes. */
function sizeOf({ data, attributes, orderingKey }: OutgoingPubSubMessage): number {
  let size = data.length + 3 * orderingKey.length;
  for (const name of Object.keys(attributes)) size += 8 + 3 * (name.length + attributes[name]!.length);
  return size;
}
