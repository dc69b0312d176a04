/**
 * Ends muon's response streams if a middleware has discarded their response. Their calls would otherwise run forever.
 *
 * @module
 */

type ByteStream = ReadableStream<Uint8Array>;

/** Tracks the streams with which an entry point has responded during one request. */
export class OpenStreams {
  readonly #readers: ReadableStreamDefaultReader<Uint8Array>[] = [];
  /** The streams of the requests that the application has made itself, each with the body of its response. */
  readonly #innerRequests: [ByteStream, OpenStreams][] = [];
  #isOver = false;

  get #isEmpty(): boolean {
    return this.#readers.length + this.#innerRequests.length === 0;
  }

  /** Registers a stream. Returns a stream with the same bytes, which can be ended even while a middleware has locked it. */
  add(body: ByteStream): ByteStream {
    const reader = body.getReader();
    this.#readers.push(reader);
    if (this.#isOver) this.end();
    return relayStream(reader, (isComplete) => {
      // Fail a stream that was cut off, so that a cache does not mistake it for a complete body.
      if (isComplete && this.#isOver) throw new Error("The response has ended before this stream");
    });
  }

  /**
   * Registers the streams of a request that the application has made itself. They end together with these streams,
   * unless their response is being read by then.
   */
  endIfUnread(inner: OpenStreams, response: Response | undefined): void {
    if (!inner.#isEmpty && response?.body) this.#innerRequests.push([response.body, inner]);
  }

  /** Wraps the application's response so that all streams end when its body ends. */
  endWithResponse(response: Response): Response {
    if (this.#isEmpty) {
      // After an error response, end any stream that is added later. After a timeout, a slow middleware may still pass
      // the request on.
      this.#isOver = response.status >= 400;
      return response;
    }
    if (response.body === null) {
      this.end();
      return response;
    }
    return new Response(relayStream(response.body.getReader(), () => this.end()), response);
  }

  /** Cancels the streams that are still open. */
  end(): void {
    this.#isOver = true;
    for (const reader of this.#readers) reader.cancel().catch(() => {});
    for (const [body, inner] of this.#innerRequests) if (!body.locked) inner.end();
  }
}

/** Returns a stream of a reader's bytes, and calls `onEnd` when they end, fail or are canceled. */
function relayStream(
  reader: ReadableStreamDefaultReader<Uint8Array>,
  onEnd: (isComplete: boolean) => void,
): ByteStream {
  return new ReadableStream<Uint8Array>({
    async pull(controller): Promise<void> {
      const { done, value } = await reader.read().catch((error) => {
        onEnd(false);
        throw error;
      });
      if (!done) return controller.enqueue(value);
      onEnd(true);
      controller.close();
    },
    cancel(reason): void {
      reader.cancel(reason).catch(() => {});
      onEnd(false);
    },
  }, { highWaterMark: 0 });
}
