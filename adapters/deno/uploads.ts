/**
 * The shutdown of `Deno.serve` drops each request's body that is not read to its end. So a stop must know of those.
 *
 * @module
 */

import type { Info } from "./listener.ts";

/** Counts the requests that may still need their bodies from Deno. */
export class Uploads {
  /** How many there are. */
  count: number = 0;
  readonly #limit: number;
  readonly #ended = (): void => void this.count--;

  /** @param limit The most memory that one body may take before its handler reads it, in bytes. */
  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Counts a request until its response is sent: a streamed response may still read the body. */
  add({ completed }: Info): void {
    this.count++;
    completed.then(this.#ended, this.#ended);
  }

  /**
   * Reads a body into the request's own buffer, and counts the request only until then. Under load, some handler is
   * always running, so the port could otherwise never close.
   */
  readAhead(request: Request, { completed }: Info): void {
    if (request.body === null) return;
    this.count++;
    const read = fitsIn(this.#limit, request.clone().body!).then((fits) => fits ? undefined : completed);
    Promise.race([read, completed]).then(this.#ended, this.#ended);
  }
}

/** Reads a stream until its chunks hold `limit` bytes of memory. Returns whether it has ended by then. */
async function fitsIn(limit: number, body: ReadableStream<Uint8Array>): Promise<boolean> {
  const reader = body.getReader();
  for (let held = 0; held <= limit;) {
    const { done, value } = await reader.read();
    if (done) return true;
    held += value.buffer.byteLength;
  }
  // This resolves only when the handler is done with its copy.
  reader.cancel().catch(() => {});
  return false;
}
