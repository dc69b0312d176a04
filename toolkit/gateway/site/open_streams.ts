/**
 * Ends the streams of a door whose response a middleware has discarded. Their calls would otherwise run for ever.
 *
 * @module
 */

type Bytes = ReadableStream<Uint8Array>;

/** The streams that a door has responded with during one request. */
export class OpenStreams {
  readonly #readers = new Set<ReadableStreamDefaultReader<Uint8Array>>();
  /** The streams of the application's own requests, by the body that their responses have. */
  readonly #inner = new Map<Bytes, OpenStreams>();
  #isOver = false;

  /** Returns a stream with the same bytes, which can be ended even while a middleware has locked it. */
  add(body: Bytes): Bytes {
    const reader = body.getReader();
    this.#readers.add(reader);
    if (this.#isOver) this.end();
    return relay(reader, (isComplete) => {
      // A cache must not take a stream that was cut off for a complete body.
      if (isComplete && this.#isOver) throw new Error("The response has ended before this stream");
    });
  }

  /** Ends the streams of the application's own request together with these, unless somebody reads its response by then. */
  endIfUnread(inner: OpenStreams, response: Response | undefined): void {
    if (inner.#readers.size + inner.#inner.size > 0 && response?.body) this.#inner.set(response.body, inner);
  }

  /** Returns the application's response, at whose end all streams end. */
  until(response: Response): Response {
    if (this.#readers.size + this.#inner.size === 0) {
      // After a timeout, a slow middleware may still pass the request on.
      this.#isOver = response.status >= 400;
      return response;
    }
    if (response.body === null) {
      this.end();
      return response;
    }
    return new Response(relay(response.body.getReader(), () => this.end()), response);
  }

  /** Cancels the streams that are still open. */
  end(): void {
    this.#isOver = true;
    for (const reader of this.#readers) reader.cancel().catch(() => {});
    for (const [body, inner] of this.#inner) if (!body.locked) inner.end();
  }
}

/** Returns the bytes of a reader, and calls `ended` when they end, fail or are canceled. */
function relay(reader: ReadableStreamDefaultReader<Uint8Array>, ended: (isComplete: boolean) => void): Bytes {
  return new ReadableStream<Uint8Array>({
    async pull(controller): Promise<void> {
      const { done, value } = await reader.read().catch((error) => {
        ended(false);
        throw error;
      });
      if (!done) return controller.enqueue(value);
      ended(true);
      controller.close();
    },
    cancel(reason): void {
      reader.cancel(reason).catch(() => {});
      ended(false);
    },
  }, { highWaterMark: 0 });
}
