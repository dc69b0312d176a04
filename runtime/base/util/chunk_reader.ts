/**
 * Reads the chunks of a body. Deno allocates 64 KiB for each chunk, however small the chunk is. Many small chunks would
 * leave over 100 MiB for the garbage collector, so they are read into one reused buffer instead.
 *
 * @module
 */

/** The size of Deno's chunk buffers, and of the reused buffer that replaces them, in bytes. */
const BUFFER_BYTES = 65_536;
/** When the buffers of the chunks have wasted this many bytes in total, the reader switches to a reused buffer. */
const MAX_WASTED_BYTES = 16 * BUFFER_BYTES;

/** Reads the chunks of one body, and switches to a reused buffer if the chunks waste too much memory. */
export class ChunkReader {
  readonly #body: ReadableStream<Uint8Array>;
  #reader: ReadableStreamDefaultReader<Uint8Array> | ReadableStreamBYOBReader;
  #buffer: ArrayBuffer | undefined;
  #wastedBytes = 0;
  #isClosed = false;

  constructor(body: ReadableStream<Uint8Array>) {
    this.#body = body;
    this.#reader = body.getReader();
  }

  /** Returns the next chunk, or `undefined` at the end. */
  async read(): Promise<Uint8Array | undefined> {
    if (this.#buffer !== undefined) return await this.#readInto(this.#buffer);
    const { value } = await (this.#reader as ReadableStreamDefaultReader<Uint8Array>).read();
    if (value?.buffer.byteLength === BUFFER_BYTES) this.#wastedBytes += BUFFER_BYTES - value.length;
    if (this.#wastedBytes > MAX_WASTED_BYTES) this.#switchToOwnBuffer();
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

  #switchToOwnBuffer(): void {
    this.#wastedBytes = -Infinity;
    this.#reader.releaseLock();
    try {
      this.#reader = this.#body.getReader({ mode: "byob" });
    } catch {
      // Keep using a default reader: only a stream of the type "bytes" accepts a buffer from its reader.
      this.#reader = this.#body.getReader();
      return;
    }
    this.#buffer = new ArrayBuffer(BUFFER_BYTES);
    // Release the lock when the stream closes. Otherwise a source that closes without returning the buffer would leave
    // the last read pending forever.
    this.#reader.closed.then(() => {
      this.#isClosed = true;
      this.#reader.releaseLock();
    }).catch(() => {});
  }
}
