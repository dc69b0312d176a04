/**
 * Tracks the requests whose bodies are not yet fully read. A graceful stop must wait for them, because the shutdown of
 * `Deno.serve` drops such bodies.
 *
 * @module
 */

import process from "node:process";
import type { Info } from "./listener.ts";

/** The requests that may still need their bodies from Deno. */
export class Uploads {
  readonly #requests = new Set<Request>();
  readonly #maxBufferedBytes: number;

  /** @param limit The most memory that one body may take before its handler reads it, in bytes. */
  constructor(limit: number) {
    this.#maxBufferedBytes = limit;
  }

  /** Whether no request still needs its body. */
  get isEmpty(): boolean {
    return this.#requests.size === 0;
  }

  /** Tracks a request until its response is sent, or until {@link Uploads.watchBodies} sees the end of its body. */
  add(request: Request, { completed }: Info): void {
    this.#trackUntil(request, completed);
  }

  /**
   * Watches the requests that are tracked at this moment, and stops tracking each once its handler has read the body.
   * This is done only during a stop, because watching every request would slow them down.
   */
  watchBodies(): void {
    for (const request of this.#requests) {
      const untrack = (): void => void this.#requests.delete(request);
      try {
        if (request.body === null || request.headers.get("content-length") === "0") untrack();
        else process.getBuiltinModule("node:stream").finished(request.body as never, untrack);
      } catch {
        // Keep tracking the request. Deno has closed it because its response is being sent, but that response may still
        // read the body.
      }
    }
  }

  /**
   * Reads a body into the request's own buffer, and tracks the request only until the body is buffered. Otherwise the
   * port might never close, because under load some handler is always running.
   */
  readAhead(request: Request, { completed }: Info): void {
    if (request.body === null) return;
    const bodyBuffered = readWithinLimit(this.#maxBufferedBytes, request.clone().body!).then((fits) =>
      fits ? undefined : completed
    );
    this.#trackUntil(request, Promise.race([bodyBuffered, completed]));
  }

  #trackUntil(request: Request, end: Promise<void>): void {
    const untrack = (): void => void this.#requests.delete(request);
    this.#requests.add(request);
    end.then(untrack, untrack);
  }
}

/**
 * Reads a stream until its chunks take more than `limit` bytes of memory. Returns whether the stream has ended within
 * that limit.
 */
async function readWithinLimit(limit: number, body: ReadableStream<Uint8Array>): Promise<boolean> {
  const reader = body.getReader();
  for (let bufferedBytes = 0; bufferedBytes <= limit;) {
    const { done, value } = await reader.read();
    if (done) return true;
    bufferedBytes += value.buffer.byteLength;
  }
  // Do not await the cancellation: it resolves only when the handler has finished with its own copy of the body.
  reader.cancel().catch(() => {});
  return false;
}
