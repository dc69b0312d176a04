/**
 * Ends the streams of a door whose response a middleware has discarded. Their calls would otherwise run for ever.
 *
 * @module
 */

type Bytes = ReadableStream<Uint8Array>;

/** The streams that a door has responded with during one request. */
export class OpenStreams {
  readonly #readers: ReadableStreamDefaultReader<Uint8Array>[] = [];
  /** The streams of the application's own requests, with the bodies of their responses. */
  readonly #inner: [Bytes, OpenStreams][] = [];
  #isOver = false;

  get #isEmpty(): boolean {
    return this.#readers.length + this.#inner.length === 0;
  }

  /** Returns a stream with the same bytes, which can be ended even while a middleware has locked it. */
  add(body: Bytes): Bytes {
    const reader = body.getReader();
    this.#readers.push(reader);
    if (this.#isOver) this.end();
    return relay(reader, (isComplete) => {
      // A cache must not take a stream that was cut off for a complete body.
      if (isComplete && this.#isOver) throw new Error("The response has ended before this stream");
    });
  }

  /** Ends the streams of the application's own request together with these, unless somebody reads its response by then. */
  endIfUnread(inner: OpenStreams, response: Response | undefined): void {
    if (!inner.#isEmpty && response?.body) this.#inner.push([response.body, inner]);
  }

  /** Returns the application's response, at whose end all streams end. */
  until(response: Response): Response {
    if (this.#isEmpty) {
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
