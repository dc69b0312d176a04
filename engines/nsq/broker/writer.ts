/**
 * Publishes to the first nsqd that responds.
 *
 * @module
 */

import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import type { Server } from "../../../runtime/engine_support/address.ts";
import { EngineError, failureOf } from "../../../runtime/engine_support/errors.ts";
import { messageOf } from "../../../runtime/model/errors.ts";
import { sleep } from "../../../runtime/system/clock.ts";
import { type Access, Connection, failureIn, nsqError } from "./connection.ts";

/** How long a message waits for a server, in ms. */
const DEADLINE = 10_000;
/** How long a server may take to confirm it, in ms. */
const CONFIRM = 5_000;
/** Pause before the servers are tried again, in ms. */
const PAUSE = 250;

/** Sends a message again if its connection ends first, so it may arrive twice. */
export class Writer implements AsyncDisposable {
  readonly #access: Access;
  readonly #maxSize: number;
  #connection: Connection | undefined;
  #opening: Promise<Connection> | undefined;
  /** Index of the server that is used. */
  #at = 0;
  #server: Server | undefined;
  #closed = false;

  /** @param maxSize nsqd's `--max-msg-size`. It ends the connection at a larger message, perhaps without a word. */
  constructor(access: Access, maxSize: number) {
    this.#access = access;
    this.#maxSize = maxSize;
  }

  /** The nsqd that was connected last. */
  get server(): Server | undefined {
    return this.#server;
  }

  /** Returns the connection. If there is none, it tries the servers until a time of the clock. */
  async connection(deadline: number): Promise<Connection> {
    const { clock } = this.#access;
    for (;; await sleep(clock, PAUSE)) {
      if (this.#connection !== undefined && this.#connection.ended === undefined) return this.#connection;
      try {
        return await (this.#opening ??= this.#open().finally(() => this.#opening = undefined));
      } catch (error) {
        if (failureOf(error) !== "unreachable" || clock.now() > deadline || this.#closed) throw error;
      }
    }
  }

  /**
   * Resolves when an nsqd has the message. Once the signal is aborted, the message is not sent, or sent again.
   *
   * @throws {RefusedMessage} If it is empty or too large.
   */
  async publish(topic: string, body: Uint8Array, signal?: AbortSignal): Promise<void> {
    const { clock, address: { text } } = this.#access;
    const refusal = (why: string) =>
      new RefusedMessage(`the message for "${topic}" has ${body.length} bytes: ${why}`);
    if (body.length === 0 || body.length > this.#maxSize) {
      throw refusal(
        `NSQ takes 1 to ${this.#maxSize}. If nsqd has a larger --max-msg-size, add ?max_msg_size=`,
      );
    }
    const deadline = clock.now() + DEADLINE;
    for (let connection = await this.connection(deadline);;) {
      signal?.throwIfAborted();
      const used = connection;
      const timer = clock.after(CONFIRM, () => used.abort(new Error("it does not respond")));
      try {
        return await used.publish(topic, body);
      } catch (cause) {
        // An error ends the connection, but only the message that has caused it gets that error.
        if (/^E_BAD_MESSAGE/.test(messageOf(cause))) throw refusal(messageOf(cause));
        if (failureIn(cause) !== "unreachable") {
          throw nsqError(`publish to "${topic}"`, cause, this.#server!);
        }
        const next = clock.now() < deadline &&
          await this.connection(deadline).catch((): undefined => undefined);
        if (next) connection = next;
        else {
          const reason = `cannot publish to "${topic}": ${messageOf(used.ended ?? cause)}`;
          throw new EngineError("unknown", reason, { engine: "NSQ", servers: text, cause });
        }
      } finally {
        timer.cancel();
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    await this.#opening?.catch(() => {});
    await this.#connection?.close();
  }

  async #open(): Promise<Connection> {
    const servers = await this.#access.destinations();
    for (let tries = 1;; tries++) {
      const server = servers[this.#at % servers.length]!;
      try {
        if (this.#closed) throw nsqError("publish", "the broker is closed", server);
        this.#connection = await Connection.open(server, this.#access);
        this.#server = server;
        return this.#connection;
      } catch (error) {
        this.#at = (this.#at + 1) % servers.length;
        if (tries === servers.length) throw error;
      }
    }
  }
}
