/**
 * The shutdown of `Deno.serve` drops each request's body that is not read to its end. So a stop must know of those.
 *
 * @module
 */

import process from "node:process";
import type { Info } from "./listener.ts";

/** The requests that may still need their bodies from Deno. */
export class Uploads {
  readonly #requests = new Set<Request>();
  readonly #limit: number;

  /** @param limit The most memory that one body may take before its handler reads it, in bytes. */
  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Whether there are none. */
  get isEmpty(): boolean {
    return this.#requests.size === 0;
  }

  /** Keeps a request until its response is sent, or until {@link Uploads.watchBodies} sees the end of its body. */
  add(request: Request, { completed }: Info): void {
    this.#keep(request, completed);
  }

  /** Forgets each present request once its handler has read the body. Watching all requests would slow them down. */
  watchBodies(): void {
    for (const request of this.#requests) {
      const forget = (): void => void this.#requests.delete(request);
      try {
        if (request.body === null || request.headers.get("content-length") === "0") forget();
        else process.getBuiltinModule("node:stream").finished(request.body as never, forget);
      } catch {
        // Deno has closed the request, because its response is on the way. That response may still read the body.
      }
    }
  }

  /**
   * Reads a body into the request's own buffer, and keeps the request only until then. Under load, some handler is
   * always running, so the port could otherwise never close.
   */
  readAhead(request: Request, { completed }: Info): void {
    if (request.body === null) return;
    const read = fitsIn(this.#limit, request.clone().body!).then((fits) => fits ? undefined : completed);
    this.#keep(request, Promise.race([read, completed]));
  }

  #keep(request: Request, end: Promise<void>): void {
    const forget = (): void => void this.#requests.delete(request);
    this.#requests.add(request);
    end.then(forget, forget);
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
