/**
 * Publishes to the first nsqd that responds.
 *
 * @module
 */

import { RefusedMessage } from "../../../runtime/broker/broker.ts";
import type { Server } from "../../../runtime/base/system/server_address.ts";
import { EngineError, failureOf } from "../../../runtime/base/system/server_errors.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { classifyNsqError, NsqConnection, type NsqConnectOptions, nsqError } from "./connection.ts";

/** How long publishing a message waits for a reachable server, in ms. */
const PUBLISH_TIMEOUT = 10_000;
/** How long a server may take to confirm a message, in ms. */
const CONFIRM_TIMEOUT = 5_000;
/** The delay before the servers are tried again, in ms. */
const RETRY_DELAY = 250;

/**
 * Publishes messages to an nsqd. If the connection ends before a message is confirmed, the message is sent again, so it
 * may arrive twice.
 */
export class NsqWriter implements AsyncDisposable {
  readonly #connectOptions: NsqConnectOptions;
  readonly #maxSize: number;
  #connection: NsqConnection | undefined;
  #pendingConnection: Promise<NsqConnection> | undefined;
  /** The index of the server that is in use, or is tried next. */
  #serverIndex = 0;
  #server: Server | undefined;
  #isClosed = false;

  /**
   * @param maxSize nsqd's `--max-msg-size`. nsqd closes the connection if a message is larger, possibly without an
   *   error message.
   */
  constructor(connectOptions: NsqConnectOptions, maxSize: number) {
    this.#connectOptions = connectOptions;
    this.#maxSize = maxSize;
  }

  /** The nsqd to which the writer has connected most recently. */
  get server(): Server | undefined {
    return this.#server;
  }

  /** Returns the open connection. If there is none, it keeps trying the servers until `deadline` on the monotonic clock. */
  async connection(deadline: number): Promise<NsqConnection> {
    const { clock } = this.#connectOptions;
    for (;; await sleep(clock, RETRY_DELAY)) {
      if (this.#connection !== undefined && this.#connection.ended === undefined) return this.#connection;
      try {
        return await (this.#pendingConnection ??= this.#openConnection().finally(() =>
          this.#pendingConnection = undefined
        ));
      } catch (error) {
        if (failureOf(error) !== "unreachable" || clock.now() > deadline || this.#isClosed) throw error;
      }
    }
  }

  /**
   * Publishes a message, and resolves when an nsqd has confirmed it. Once the signal is aborted, the message is neither
   * sent nor resent.
   *
   * @throws {RefusedMessage} If the message is empty or too large.
   */
  async publish(topic: string, body: Uint8Array, signal?: AbortSignal): Promise<void> {
    const { clock, address: { text } } = this.#connectOptions;
    const refusalError = (reason: string) =>
      new RefusedMessage(`the message for "${topic}" has ${body.length} bytes: ${reason}`);
    if (body.length === 0 || body.length > this.#maxSize) {
      throw refusalError(
        `NSQ takes 1 to ${this.#maxSize}. If nsqd has a larger --max-msg-size, add ?max_msg_size=`,
      );
    }
    const deadline = clock.now() + PUBLISH_TIMEOUT;
    for (let connection = await this.connection(deadline);;) {
      signal?.throwIfAborted();
      const usedConnection = connection;
      const timer = clock.after(
        CONFIRM_TIMEOUT,
        () => usedConnection.abort(new Error("it does not respond")),
      );
      try {
        return await usedConnection.publish(topic, body);
      } catch (cause) {
        // An error closes the connection for all pending messages, but only the message that has caused the error gets
        // it. The other messages are sent again.
        if (/^E_BAD_MESSAGE/.test(messageOf(cause))) throw refusalError(messageOf(cause));
        if (classifyNsqError(cause) !== "unreachable") {
          throw nsqError(`publish to "${topic}"`, cause, this.#server!);
        }
        const nextConnection = clock.now() < deadline &&
          await this.connection(deadline).catch((): undefined => undefined);
        if (nextConnection) connection = nextConnection;
        else {
          const reason = `cannot publish to "${topic}": ${messageOf(usedConnection.ended ?? cause)}`;
          throw new EngineError("unknown", reason, { engine: "NSQ", servers: text, cause });
        }
      } finally {
        timer.cancel();
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await this.#pendingConnection?.catch(() => {});
    await this.#connection?.close();
  }

  async #openConnection(): Promise<NsqConnection> {
    const servers = await this.#connectOptions.destinations();
    for (let attemptCount = 1;; attemptCount++) {
      const server = servers[this.#serverIndex % servers.length]!;
      try {
        if (this.#isClosed) throw nsqError("publish", "the broker is closed", server);
        this.#connection = await NsqConnection.open(server, this.#connectOptions);
        this.#server = server;
        return this.#connection;
      } catch (error) {
        this.#serverIndex = (this.#serverIndex + 1) % servers.length;
        if (attemptCount === servers.length) throw error;
      }
    }
  }
}
