/**
 * The PROGRESS frame: queries a node for the number of messages that it has read from another of its connections.
 *
 * @module
 */

import { toHex } from "../../base/util/bytes.ts";
import { ANSWER, readPing } from "./frames.ts";
import type { Reader } from "./reader.ts";
import type { Sender } from "./sender.ts";

/** Returns the listener's connection whose trace ids begin with the given 16 hex digits, if there is one. */
export type FindConnection = (trace: string) => { readonly received: number } | undefined;

/** Sends PROGRESS queries on one connection, and responds to those of the peer. */
export class Progress {
  readonly #sender: Sender;
  readonly #findConnection: FindConnection | undefined;
  /**
   * The connection that the peer's queries are about. The peer may query only one connection, because finding a
   * connection is slow.
   */
  #queriedConnection: { readonly trace: string; readonly connection: ReturnType<FindConnection> } | undefined;
  #pendingResponse: PromiseWithResolvers<number | undefined> | undefined;

  constructor(sender: Sender, find: FindConnection | undefined) {
    this.#sender = sender;
    this.#findConnection = find;
  }

  /**
   * Queries the peer for the number of messages that it has read from a connection. A peer that does not know the frame
   * never responds.
   *
   * @param trace The first 8 bytes of the trace ids of that connection, which identify it.
   * @returns The number of messages; 0 if the peer does not have that connection; `undefined` if this connection is
   *   closed.
   */
  ask(trace: Uint8Array): Promise<number | undefined> {
    this.#pendingResponse = Promise.withResolvers();
    this.#sender.askProgress(trace);
    return this.#pendingResponse.promise;
  }

  /** Handles a received PROGRESS frame: a query or a response. */
  read(kind: number, reader: Reader): void {
    if ((kind & ANSWER) !== 0) {
      const messageCount = reader.varint();
      return this.#pendingResponse?.resolve(messageCount);
    }
    const trace = toHex(readPing(reader));
    const queriedConnection = this.#queriedConnection ??= {
      trace,
      connection: this.#findConnection?.(trace),
    };
    // Send no response to a peer that does not read, as with PONG.
    if (this.#sender.congested) return;
    this.#sender.answerProgress(
      queriedConnection.trace === trace ? queriedConnection.connection?.received ?? 0 : 0,
    );
  }

  /** Called when the connection is over. */
  stop(): void {
    this.#pendingResponse?.resolve(undefined);
  }
}
