/**
 * Buffers the messages of a WebSocket until they are read. The buffer has a size limit, because most servers cannot
 * pause a socket.
 *
 * @module
 */

import { PushIterator } from "../../runtime/base/util/push_iterator.ts";

/** The approximate memory that a buffered message takes in addition to its content, in bytes. */
export const MESSAGE_OVERHEAD = 256;
/** The number of messages whose overhead does not count against the limit, so that a small limit still allows a burst. */
const OVERHEAD_FREE_MESSAGES = 1_024;

/** Buffers the incoming messages of one socket for one reader. */
export class SocketInbox extends PushIterator<Uint8Array> {
  readonly #limit: number;
  readonly #createOverflowError: (bytes: number) => Error;
  #bufferedBytes = 0;

  /**
   * @param limit The maximum number of buffered bytes.
   * @param createOverflowError Creates the error for an exceeded limit. The reader gets it after the buffered messages.
   */
  constructor(limit: number, createOverflowError: (bytes: number) => Error) {
    super({ limit: Number.MAX_SAFE_INTEGER });
    this.#limit = limit;
    this.#createOverflowError = createOverflowError;
  }

  override push(message: Uint8Array): boolean {
    if (this.ended) return false;
    this.#bufferedBytes += message.length;
    const usedBytes = this.#bufferedBytes +
      Math.max(0, this.waiting - OVERHEAD_FREE_MESSAGES) * MESSAGE_OVERHEAD;
    if (usedBytes > this.#limit) this.end(this.#createOverflowError(usedBytes));
    // Copy a message that is a view into a larger buffer. The view would keep the server's whole read buffer in memory.
    return super.push(message.length < message.buffer.byteLength ? new Uint8Array(message) : message);
  }

  override async next(): Promise<IteratorResult<Uint8Array, undefined>> {
    const result = await super.next();
    this.#bufferedBytes -= result.value?.length ?? 0;
    return result;
  }
}
