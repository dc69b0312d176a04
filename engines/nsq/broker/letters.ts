/**
 * Publishes dead letters to their topic.
 *
 * @module
 */

import type { DeadLetter } from "../../../runtime/broker/broker.ts";
import { writeNative } from "../../../runtime/broker/native.ts";
import { ImpossibleLetter } from "../../../runtime/broker/refusals.ts";
import { EngineError, failureOf } from "../../../runtime/engine_support/errors.ts";
import type { Access } from "./connection.ts";
import type { Writer } from "./writer.ts";

/** The topic of dead letters. */
const DEAD = "muon.dead";
/** How long nsqd is not asked again after it has refused a letter, in ms. */
const REFUSAL_HOLDS = 2_000;

/**
 * nsqd ends the connection on which it refuses a message. So dead letters have a connection of their own, and are sent
 * one after the other.
 */
export class NsqLetters implements AsyncDisposable {
  readonly #access: Access;
  readonly #writer: Writer;
  readonly #topic: string;
  #last: Promise<unknown> = Promise.resolve();
  #refusal: { readonly error: EngineError; readonly until: number } | undefined;

  /** @param options `writer`: is used for nothing else. `prefix`: that of the namespace. */
  constructor(access: Access, { writer, prefix }: { readonly writer: Writer; readonly prefix: string }) {
    this.#access = access;
    this.#writer = writer;
    this.#topic = prefix + DEAD;
  }

  /** Resolves when an nsqd has the letter. */
  async bury({ topic, queue, message, attempts, reason }: Omit<DeadLetter, "time">): Promise<void> {
    if (topic === DEAD) {
      throw new ImpossibleLetter("it is a dead letter already, and would come back at once");
    }
    const about = JSON.stringify({ queue, attempts, reason, time: Math.floor(this.#access.clock.wall()) });
    const letter = { ...message, header: { ...message.header, "Muon-Letter": about } };
    const sent = this.#last.then(() => this.#send(writeNative(topic, letter, { format: "micro" }).body));
    this.#last = sent.catch(() => {});
    await sent;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#writer[Symbol.asyncDispose]();
  }

  async #send(body: Uint8Array): Promise<void> {
    const { clock, address } = this.#access;
    if (this.#refusal !== undefined && clock.now() < this.#refusal.until) throw this.#refusal.error;
    try {
      await this.#writer.publish(this.#topic, body);
    } catch (cause) {
      if (!(cause instanceof EngineError)) throw cause;
      const advice = `grant this secret the permission "publish" for the topic "${this.#topic}"`;
      const error = failureOf(cause) === "denied"
        ? new EngineError("denied", advice, { engine: "NSQ", servers: address.text, cause })
        : cause;
      this.#refusal = { error, until: clock.now() + REFUSAL_HOLDS };
      throw error;
    }
  }
}
