/**
 * The body of a short request that has not arrived in one piece with its head.
 *
 * @module
 */

import { plainBytes } from "../../../runtime/base/util/bytes.ts";
import { Reassembly } from "../../../runtime/base/util/reassembly.ts";
import { cutOffError } from "../bare_request.ts";

/** Keeps the parts of a body for its one reader. Its memory grows with the bytes that arrive, not with those declared. */
export class ArrivingBody {
  /** The number of bytes that have not arrived yet. */
  missing: number;
  #unread = new Reassembly();
  #isCutOff = false;
  #wake: () => void = () => {};

  constructor(length: number) {
    this.missing = length;
  }

  /** Takes the bytes that belong to the body, and returns those that follow it. */
  add(chunk: Buffer<ArrayBuffer>): Buffer<ArrayBuffer> {
    const size = Math.min(chunk.length, this.missing);
    this.#unread.add(chunk.subarray(0, size));
    this.missing -= size;
    this.#wake();
    return chunk.subarray(size);
  }

  /** Notes that the connection has closed. */
  cutOff(): void {
    this.#isCutOff = true;
    this.#wake();
  }

  /**
   * Returns the unread bytes, once there are `least` of them or the body is complete.
   *
   * @throws {TypeError} If the connection closes first.
   */
  async read(least: number): Promise<Uint8Array<ArrayBuffer>> {
    while (this.missing > 0 && this.#unread.length < least) {
      if (this.#isCutOff) throw cutOffError();
      await new Promise<void>((resolve) => this.#wake = resolve);
    }
    const parts = this.#unread;
    this.#unread = new Reassembly();
    return plainBytes(parts.take()) as Uint8Array<ArrayBuffer>;
  }
}
