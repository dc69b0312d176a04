/**
 * Reads the chunks of a body. Deno allocates 64 KiB for each chunk, however small the chunk is. Many small chunks would
 * leave over 100 MiB for the garbage collector, so they are read into one buffer instead.
 *
 * @module
 */

/** The size of Deno's buffers, and of the buffer that replaces them, in bytes. */
const BUFFER = 65_536;
/** The unused bytes in the buffers of chunks, after which the reader brings its own buffer. */
const MOST_WASTED = 16 * BUFFER;

/** The reader of one body. */
export class ChunkReader {
  readonly #body: ReadableStream<Uint8Array>;
  #reader: ReadableStreamDefaultReader<Uint8Array> | ReadableStreamBYOBReader;
  #buffer: ArrayBuffer | undefined;
  #wasted = 0;
  #isClosed = false;

  constructor(body: ReadableStream<Uint8Array>) {
    this.#body = body;
    this.#reader = body.getReader();
  }

  /** Returns the next chunk, or `undefined` at the end. */
  async read(): Promise<Uint8Array | undefined> {
    if (this.#buffer !== undefined) return await this.#readInto(this.#buffer);
    const { value } = await (this.#reader as ReadableStreamDefaultReader<Uint8Array>).read();
    if (value?.buffer.byteLength === BUFFER) this.#wasted += BUFFER - value.length;
    if (this.#wasted > MOST_WASTED) this.#bringBuffer();
    return value;
  }

  /** Stops reading. It never rejects. */
  cancel(reason?: unknown): Promise<void> {
    return this.#reader.cancel(reason).catch(() => {});
  }

  async #readInto(buffer: ArrayBuffer): Promise<Uint8Array | undefined> {
    try {
      const { done, value } = await (this.#reader as ReadableStreamBYOBReader).read(new Uint8Array(buffer));
      if (done) return undefined;
      this.#buffer = value.buffer;
      return value.slice();
    } catch (error) {
      if (this.#isClosed) return undefined;
      throw error;
    }
  }

  #bringBuffer(): void {
    this.#wasted = -Infinity;
    this.#reader.releaseLock();
    try {
      this.#reader = this.#body.getReader({ mode: "byob" });
    } catch {
      // Only a stream of the type "bytes" takes a buffer.
      this.#reader = this.#body.getReader();
      return;
    }
    this.#buffer = new ArrayBuffer(BUFFER);
    // A source that closes without returning the buffer would leave the last read open for ever.
    this.#reader.closed.then(() => {
      this.#isClosed = true;
      this.#reader.releaseLock();
    }).catch(() => {});
  }
}
