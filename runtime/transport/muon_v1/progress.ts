/**
 * PROGRESS: asks a node how many messages it has read from another of its connections.
 *
 * @module
 */

import { toHex } from "../../util/bytes.ts";
import { ANSWER, readPing } from "./frames.ts";
import type { Reader } from "./reader.ts";
import type { Sender } from "./sender.ts";

/** Returns the listener's connection whose traces begin with these 16 hex digits, if it has one. */
export type FindConnection = (trace: string) => { readonly received: number } | undefined;

/** Asks and answers PROGRESS on one connection. */
export class Progress {
  readonly #sender: Sender;
  readonly #find: FindConnection | undefined;
  /** The connection that the peer asks about. It may ask about only one, because the search is slow. */
  #subject: { readonly trace: string; readonly connection: ReturnType<FindConnection> } | undefined;
  #answer: PromiseWithResolvers<number | undefined> | undefined;

  constructor(sender: Sender, find: FindConnection | undefined) {
    this.#sender = sender;
    this.#find = find;
  }

  /**
   * Asks the peer. A peer that does not know the frame does not answer.
   *
   * @param trace The first 8 bytes of the trace ids of the connection in question.
   * @returns 0 if the peer does not have that connection, and `undefined` if this connection is over.
   */
  ask(trace: Uint8Array): Promise<number | undefined> {
    this.#answer = Promise.withResolvers();
    this.#sender.askProgress(trace);
    return this.#answer.promise;
  }

  /** Handles a frame. */
  read(kind: number, reader: Reader): void {
    if ((kind & ANSWER) !== 0) {
      const messages = reader.varint();
      return this.#answer?.resolve(messages);
    }
    const trace = toHex(readPing(reader));
    const subject = this.#subject ??= { trace, connection: this.#find?.(trace) };
    // As with PONG, a peer that does not read gets no answers.
    if (this.#sender.congested) return;
    this.#sender.answerProgress(subject.trace === trace ? subject.connection?.received ?? 0 : 0);
  }

  /** Called when the connection is over. */
  stop(): void {
    this.#answer?.resolve(undefined);
  }
}
