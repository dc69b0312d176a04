/**
 * Publishes dead letters to the dead-letter topic.
 *
 * @module
 */

import { Semaphore } from "../../../runtime/base/util/semaphore.ts";
import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { ImpossibleLetter, writeNative } from "../../../runtime/broker/native.ts";
import { EngineError, failureOf } from "../../../runtime/base/system/server_errors.ts";
import type { NsqConnectOptions } from "./connection.ts";
import type { NsqWriter } from "./writer.ts";

/** The topic of dead letters. */
const DEAD_LETTER_TOPIC = "muon.dead";
/** How long further dead letters fail immediately after nsqd has refused one, in ms. */
const REFUSAL_CACHE_TTL = 2_000;

/**
 * Publishes dead letters. They use a separate connection and are sent one at a time, because nsqd closes the connection
 * on which it refuses a message.
 */
export class NsqDeadLetters implements AsyncDisposable {
  readonly #connectOptions: NsqConnectOptions;
  readonly #writer: NsqWriter;
  readonly #topic: string;
  readonly #sends = new Semaphore(1);
  #cachedRefusal: { readonly error: EngineError; readonly until: number } | undefined;

  /** @param options `writer` must be used only for dead letters. `prefix` is the topic prefix of the namespace. */
  constructor(
    connectOptions: NsqConnectOptions,
    { writer, prefix }: { readonly writer: NsqWriter; readonly prefix: string },
  ) {
    this.#connectOptions = connectOptions;
    this.#writer = writer;
    this.#topic = prefix + DEAD_LETTER_TOPIC;
  }

  /** Publishes a dead letter, and resolves when an nsqd has confirmed it. */
  async publish({ topic, queue, message, attempts, reason }: Omit<DeadLetter, "time">): Promise<void> {
    if (topic === DEAD_LETTER_TOPIC) {
      throw new ImpossibleLetter("it is a dead letter already, and would come back at once");
    }
    const metadata = JSON.stringify({
      queue,
      attempts,
      reason,
      time: Math.floor(this.#connectOptions.clock.wall()),
    });
    const deadLetter = { ...message, header: { ...message.header, "Muon-Letter": metadata } };
    await this.#sends.run(() =>
      this.#sendDeadLetter(writeNative(topic, deadLetter, { format: "micro" }).body)
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#writer[Symbol.asyncDispose]();
  }

  async #sendDeadLetter(body: Uint8Array): Promise<void> {
    const { clock, address } = this.#connectOptions;
    if (this.#cachedRefusal !== undefined && clock.now() < this.#cachedRefusal.until) {
      throw this.#cachedRefusal.error;
    }
    try {
      await this.#writer.publish(this.#topic, body);
    } catch (cause) {
      if (!(cause instanceof EngineError)) throw cause;
      const advice = `grant this secret the permission "publish" for the topic "${this.#topic}"`;
      const error = failureOf(cause) === "denied"
        ? new EngineError("denied", advice, { engine: "NSQ", servers: address.text, cause })
        : cause;
      this.#cachedRefusal = { error, until: clock.now() + REFUSAL_CACHE_TTL };
      throw error;
    }
  }
}
