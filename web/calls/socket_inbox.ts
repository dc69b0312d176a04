/**
 * Keeps the messages of a WebSocket until they are read. Most servers cannot pause a socket, so there is a limit instead.
 *
 * @module
 */

import { PushIterator } from "../../runtime/util/push_iterator.ts";

/** About the memory that a waiting message takes beside its bytes. */
export const MESSAGE_OVERHEAD = 256;
/** Messages whose overhead does not count, so that a small limit still has room for a burst. */
const FREE_MESSAGES = 1_024;

/** The messages of one socket, for one reader. */
export class SocketInbox extends PushIterator<Uint8Array> {
  readonly #limit: number;
  readonly #errorAt: (bytes: number) => Error;
  #bytes = 0;

  /**
   * @param limit Most bytes that may wait.
   * @param errorAt Returns the error that the reader gets after the waiting messages, if they exceed the limit.
   */
  constructor(limit: number, errorAt: (bytes: number) => Error) {
    super({ limit: Number.MAX_SAFE_INTEGER });
    this.#limit = limit;
    this.#errorAt = errorAt;
  }

  override push(message: Uint8Array): boolean {
    if (this.ended) return false;
    this.#bytes += message.length;
    const held = this.#bytes + Math.max(0, this.waiting - FREE_MESSAGES) * MESSAGE_OVERHEAD;
    if (held > this.#limit) this.end(this.#errorAt(held));
    // A view would keep the whole buffer into which the server has read the message.
    return super.push(message.length < message.buffer.byteLength ? new Uint8Array(message) : message);
  }

  override async next(): Promise<IteratorResult<Uint8Array, undefined>> {
    const result = await super.next();
    this.#bytes -= result.value?.length ?? 0;
    return result;
  }
}
