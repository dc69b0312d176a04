/**
 * Publishes messages in batches. A request has one ordering key, and a key has one request under way.
 *
 * @module
 */

import { type Message, RefusedMessage } from "../../../runtime/broker/broker.ts";
import { writeNative } from "../../../runtime/broker/native.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import type { Platform } from "../../../runtime/system/platform.ts";
import { utf8 } from "../../../runtime/util/bytes.ts";
import { CODES, type Outgoing, PubSubError, type PubSubLink, TIMEOUT } from "./link.ts";

/** Pub/Sub's limits of a message, less what a dead letter adds. */
const [ATTRIBUTES, BYTES] = [100 - 5, 10_000_000 - 8_192];
/** Most messages, and bytes, that are sent together. A larger message is sent alone. */
const [COUNT, SIZE] = [1_000, 1_000_000];

interface Pending extends PromiseWithResolvers<void> {
  readonly message: Outgoing;
  readonly signal: AbortSignal | undefined;
}

/**
 * Returns a message in Pub/Sub's form.
 *
 * @throws {RefusedMessage} If Pub/Sub would refuse it, and with it the rest of its batch.
 */
export function outgoing(topic: string, message: Message): Outgoing {
  const { header, body } = writeNative(topic, message, { hasKeys: true });
  const result = { data: body, attributes: header, orderingKey: message.key ?? "" };
  const names = Object.keys(header);
  const over = (text: string, bytes: number): boolean => text.length * 3 > bytes && utf8(text).length > bytes;
  const name = names.find((name) => name === "" || /^goog/i.test(name) || over(name, 256));
  const problem = name !== undefined
    ? `the header "${name}": a name has 1 to 256 bytes, and does not begin with "goog"`
    : names.length > ATTRIBUTES
    ? `${names.length} headers: at most ${ATTRIBUTES} are taken`
    : over(result.orderingKey, 1_024) || over(message.id, 1_024)
    ? "a key or an id of more than 1,024 bytes"
    : sizeOf(result) > BYTES
    ? `${sizeOf(result)} bytes: at most ${BYTES} are taken`
    : undefined;
  if (problem === undefined) return result;
  throw new RefusedMessage(`Pub/Sub does not take event "${message.id.slice(0, 100)}", which has ${problem}`);
}

/** The publisher of a project. */
export class Publisher {
  readonly #link: PubSubLink;
  readonly #clock: Clock;
  readonly #platform: Pick<Platform, "endOfTurn">;
  /** What waits, by topic and key. */
  readonly #lanes = new Map<string, Pending[]>();

  constructor(
    link: PubSubLink,
    system: { readonly clock: Clock; readonly platform: Pick<Platform, "endOfTurn"> },
  ) {
    this.#link = link;
    this.#clock = system.clock;
    this.#platform = system.platform;
  }

  /** Publishes to a topic, which is created if it is missing. Leaves out a message whose signal is aborted in time. */
  publish(topic: string, message: Outgoing, signal?: AbortSignal): Promise<void> {
    const lane = `${topic} ${message.orderingKey}`;
    const pending = { ...Promise.withResolvers<void>(), message, signal };
    if (this.#lanes.get(lane)?.push(pending) === undefined) {
      this.#lanes.set(lane, [pending]);
      this.#platform.endOfTurn(() => void this.#run(topic, lane));
    }
    return pending.promise;
  }

  async #run(topic: string, lane: string): Promise<void> {
    const waiting = this.#lanes.get(lane)!;
    while (waiting.length > 0) {
      let size = 0;
      const over = waiting.findIndex(({ message }, i) => i === COUNT || (size += sizeOf(message)) > SIZE);
      const all = waiting.splice(0, over === -1 ? Infinity : Math.max(1, over));
      for (const { signal, reject } of all) if (signal?.aborted) reject(signal.reason);
      const batch = all.filter(({ signal }) => !signal?.aborted);
      if (batch.length === 0) continue;
      const sent = this.#deliver(topic, batch);
      // Those behind a batch that has failed would overtake it. Later ones begin the key anew.
      if (batch[0]!.message.orderingKey === "" || await sent === undefined) continue;
      for (const { reject } of waiting.splice(0)) reject(await sent);
    }
    this.#lanes.delete(lane);
  }

  /** Settles each message of a batch. Returns the error, if the server has failed. */
  async #deliver(topic: string, batch: readonly Pending[]): Promise<unknown> {
    try {
      await this.#send(topic, batch.map(({ message }) => message));
      for (const { resolve } of batch) resolve();
    } catch (error) {
      if (!(error instanceof PubSubError && error.grpc === CODES.invalid)) {
        for (const { reject } of batch) reject(error);
        return error;
      }
      // One message does not fit the topic's schema, for example.
      if (batch.length > 1) return await this.#deliverHalves(topic, batch);
      batch[0]!.reject(new RefusedMessage(error.detail, { cause: error }));
    }
  }

  /** Finds the message that is at fault. If the server fails in the first half, the second half must not overtake it. */
  async #deliverHalves(topic: string, batch: readonly Pending[]): Promise<unknown> {
    const second = batch.slice(batch.length >> 1);
    const error = await this.#deliver(topic, batch.slice(0, batch.length >> 1));
    if (error === undefined) return await this.#deliver(topic, second);
    for (const { reject } of second) reject(error);
    return error;
  }

  async #send(topic: string, messages: readonly Outgoing[]): Promise<void> {
    const until = this.#clock.now() + TIMEOUT;
    for (let failed = 0;; failed++) {
      try {
        return await this.#link.call("publish", { topic: this.#link.topic(topic), messages });
      } catch (error) {
        if (this.#clock.now() > until) throw error;
        if ((error as PubSubError).grpc === CODES.missing) await this.#link.createTopic(topic);
        else if (failureOf(error) !== "unknown") throw error;
        if (failed > 0) await sleep(this.#clock, Math.min(1_000, 25 * 2 ** failed));
      }
    }
  }
}

/** At least the bytes that a message takes. */
function sizeOf({ data, attributes, orderingKey }: Outgoing): number {
  let size = data.length + 3 * orderingKey.length;
  for (const name of Object.keys(attributes)) size += 8 + 3 * (name.length + attributes[name]!.length);
  return size;
}
