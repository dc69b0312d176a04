/**
 * Joins the parts of a message.
 *
 * @module
 */

import { concat, EMPTY } from "./bytes.ts";

/** Smallest part that is kept without a copy, in bytes. */
const LONG = 4_096;
/** A part is copied if it is smaller than 1/4 of the buffer that it would keep in memory. */
const SHARE = 4;

/**
 * Joins the parts of a message. Long parts are copied once, when all parts have arrived. Short parts are copied
 * immediately, so that they do not keep larger buffers in memory.
 */
export class Reassembly {
  /** Size of all parts so far, in bytes. */
  length = 0;
  readonly #long: Uint8Array[] = [];
  /** Short parts that came after the last long part. */
  #short: Uint8Array = EMPTY;
  #used = 0;

  /** Adds the next part. */
  add(part: Uint8Array): void {
    this.length += part.length;
    if (part.length >= LONG && part.length * SHARE >= part.buffer.byteLength) {
      this.#settle();
      this.#long.push(part);
      return;
    }
    const used = this.#used + part.length;
    if (used > this.#short.length) {
      const larger = new Uint8Array(this.#used === 0 ? used : 2 * used);
      larger.set(this.#short.subarray(0, this.#used));
      this.#short = larger;
    }
    this.#short.set(part, this.#used);
    this.#used = used;
  }

  /** Returns the message. Its buffer has no other bytes, because a handler may pass that buffer on. */
  take(): Uint8Array {
    this.#settle();
    const whole = concat(this.#long);
    return whole.length === whole.buffer.byteLength ? whole : new Uint8Array(whole);
  }

  #settle(): void {
    if (this.#used === 0) return;
    this.#long.push(this.#short.subarray(0, this.#used));
    this.#short = EMPTY;
    this.#used = 0;
  }
}
