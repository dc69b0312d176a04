/**
 * Writes outgoing frames into one growing buffer. The socket gets parts of this buffer as batches.
 *
 * @module
 */

import { EMPTY, utf8Into, utf8Length } from "../../base/util/bytes.ts";

/** Size to which the buffer grows, in bytes. It gets larger only if a frame needs more. */
const SLAB = 65_536;
/** First size of the buffer, in bytes. It is enough for connections that send little. */
const LEAST = 256;
const HEADER = 4;
/** Most bytes of a frame's type, length and stream id. */
const FRAME_HEAD = HEADER + 8;

/**
 * A buffer for outgoing frames. {@link Writer.begin} reserves the room for a frame. The methods that write do not check
 * it again.
 *
 * @example
 * ```ts
 * const writer = new Writer();
 * const frame = writer.begin(CREDIT, 1, 8);
 * writer.varint(4096);
 * writer.finish(frame);
 * writer.take(); // 0 9 0 0 3 …
 * ```
 */
export class Writer {
  #bytes: Uint8Array = EMPTY;
  #start = 0;
  #at = 0;
  /** Bytes taken since the last {@link Writer.trim}. */
  #taken = 0;

  /** Bytes written and not taken yet. */
  get size(): number {
    return this.#at - this.#start;
  }

  /**
   * Begins a frame.
   *
   * @param head Type and flags.
   * @param id Stream id.
   * @param room Most bytes that the payload may take.
   * @returns The position of the frame, for {@link Writer.finish}.
   */
  begin(head: number, id: number, room: number): number {
    if (this.#at + room + FRAME_HEAD > this.#bytes.length) this.#grow(room + FRAME_HEAD);
    const frame = this.#at;
    this.#bytes[frame] = head;
    this.#at = frame + HEADER;
    this.varint(id);
    return frame;
  }

  /** Ends a frame by writing its length. */
  finish(frame: number): void {
    const bytes = this.#bytes;
    const length = this.#at - frame - HEADER;
    bytes[frame + 1] = length >>> 16;
    bytes[frame + 2] = length >>> 8;
    bytes[frame + 3] = length;
  }

  /** Writes a byte. */
  byte(value: number): void {
    this.#bytes[this.#at++] = value;
  }

  /** Writes an integer from 0 to 2^53 - 1 in 1 to 8 bytes. */
  varint(value: number): void {
    const bytes = this.#bytes;
    let at = this.#at;
    // Bit operations work on 32 bits only.
    while (value >= 0x80000000) {
      bytes[at++] = (value % 128) | 128;
      value = Math.floor(value / 128);
    }
    while (value >= 128) {
      bytes[at++] = (value & 127) | 128;
      value >>>= 7;
    }
    bytes[at++] = value;
    this.#at = at;
  }

  /** Writes a text: its length in bytes, then its UTF-8. It takes up to `textRoom(text)` bytes. */
  text(text: string): void {
    const { length } = text;
    if (length < 64) {
      const bytes = this.#bytes;
      const start = this.#at + 1;
      let i = 0;
      for (; i < length; i++) {
        const unit = text.charCodeAt(i);
        if (unit > 127) break;
        bytes[start + i] = unit;
      }
      if (i === length) {
        bytes[start - 1] = length;
        this.#at = start + length;
        return;
      }
    }
    const size = utf8Length(text);
    this.varint(size);
    utf8Into(text, this.#bytes.subarray(this.#at, this.#at += size));
  }

  /** Writes bytes as they are. */
  raw(from: Uint8Array): void {
    const { length } = from;
    const bytes = this.#bytes;
    const at = this.#at;
    // For a few bytes, a loop is faster than `set`.
    if (length < 32) {
      for (let i = 0; i < length; i++) bytes[at + i] = from[i]!;
    } else {
      bytes.set(from, at);
    }
    this.#at = at + length;
  }

  /** Returns what was written since the last call. The bytes stay valid until {@link Writer.reuse}. */
  take(): Uint8Array {
    const batch = this.#bytes.subarray(this.#start, this.#at);
    this.#taken += batch.length;
    this.#start = this.#at;
    return batch;
  }

  /**
   * Allows the writer to overwrite the bytes that were taken. Call it only when nobody needs them any more. Without it,
   * each batch needs new memory, which costs much CPU time in streams of large messages.
   */
  reuse(): void {
    if (this.size === 0) this.#start = this.#at = 0;
  }

  /** Frees the buffer if less than a quarter of it was used since the last call. Call it from time to time. */
  trim(): void {
    if (this.size === 0 && this.#taken * 4 < this.#bytes.length) {
      this.#bytes = EMPTY;
      this.#start = this.#at = 0;
    }
    this.#taken = 0;
  }

  /** The bytes written so far stay together, so that they can be sent as one batch. */
  #grow(room: number): void {
    if (this.#bytes.length === 0 && room <= LEAST) {
      this.#bytes = new Uint8Array(LEAST);
      return;
    }
    const size = this.size;
    const next = new Uint8Array(Math.max(LEAST, Math.min(SLAB, 4 * this.#bytes.length), 2 * size + room));
    next.set(this.#bytes.subarray(this.#start, this.#at));
    this.#bytes = next;
    this.#start = 0;
    this.#at = size;
  }
}

/** Returns the most bytes that {@link Writer.text} writes for a text. */
export function textRoom(text: string): number {
  return text.length * 3 + 4;
}
