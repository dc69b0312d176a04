/**
 * Settles the length and the chunks of a response, so that the writers for HTTP/1.1 and HTTP/2 only frame its bytes.
 *
 * @module
 */

import { EMPTY, utf8 } from "../util/bytes.ts";
import { type Clock, waitAtMost } from "./clock.ts";
import type { BareAnswer } from "./host.ts";
import { headerList } from "./response.ts";

/** An answer that may have been a `Response`. */
export interface WebAnswer extends BareAnswer {
  /** The reason phrase. @default {the usual phrase of the status, also for `""`} */
  readonly statusText?: string;
}

/** A response whose headers agree with its body. */
export interface SettledAnswer {
  /** HTTP status. */
  readonly status: number;
  /** The reason phrase; `""` for the usual one. */
  readonly statusText: string;
  /** All headers, with each cookie by itself. `content-length` is the last one. */
  readonly headers: readonly (readonly [string, string])[];
  /** What to send. It is empty if the method or the status allows no body. */
  readonly body: Uint8Array | BodyReader;
  /** Whether there is a body without `content-length`, which HTTP/1.1 sends in chunks. */
  readonly isChunked: boolean;
}

/**
 * How long the last expected chunk waits for the end of its stream: so many steps of so many ms. A blocked event loop uses up
 * only one step.
 */
const END_WAIT = { steps: 8, ms: 25 };

type Read = Promise<ReadableStreamReadResult<unknown>>;

/** Settles the answer to a request with this HTTP method. */
export function settle(answer: WebAnswer & { readonly body: Uint8Array }, method: string): SettledAnswer;
/**
 * Only a stream needs a promise. It rejects if the first chunk is there and is neither bytes nor a text, so that the client can
 * still get an error.
 */
export function settle(answer: WebAnswer, method: string): SettledAnswer | Promise<SettledAnswer>;
export function settle(answer: WebAnswer, method: string): SettledAnswer | Promise<SettledAnswer> {
  const { body } = answer;
  if (typeof body === "string") return settleWith(answer, utf8(body), method);
  if (!(body instanceof ReadableStream)) return settleWith(answer, body, method);
  if (method === "HEAD" || !allowsBody(answer.status)) {
    body.cancel().catch(() => {});
    return settleWith(answer, null, method);
  }
  const reader = new BodyReader(body);
  return reader.whole().then((whole) => settleWith(answer, whole ?? reader, method));
}

function settleWith(answer: WebAnswer, body: SettledAnswer["body"] | null, method: string): SettledAnswer {
  const { status, statusText = "" } = answer;
  const headers: [string, string][] = [];
  let length: number | undefined;
  let encoding: string | undefined;
  for (const header of headerList(answer)) {
    const name = header[0].toLowerCase();
    if (name === "content-length") length = /^\s*\d+\s*$/.test(header[1]) ? Number(header[1]) : undefined;
    else if (name === "transfer-encoding") encoding = header[1];
    else headers.push(header);
  }
  const hasBody = method !== "HEAD" && allowsBody(status);
  // Hono copies the headers of a response into the one that replaces it, so a declared length may be wrong.
  if (!allowsBody(status)) {
    // Clients of HTTP/2 refuse a 204 with any other length.
    if (status === 204 && length !== 0) length = undefined;
  } else if (encoding !== undefined) {
    length = undefined;
    headers.push(["transfer-encoding", /\bchunked\b/i.test(encoding) ? encoding : `${encoding}, chunked`]);
  } else if (body instanceof BodyReader) {
    // With the length 0, the head alone would look like a complete response.
    if (length === 0) length = undefined;
    body.expect(length);
  } else if (hasBody || body !== null) length = body?.length ?? 0;
  // The `node:http` of Node and Bun damages a `content-disposition` that is not ASCII if it follows the length.
  if (length !== undefined) headers.push(["content-length", String(length)]);
  const isChunked = hasBody && length === undefined;
  return { status, statusText, headers, body: hasBody ? body ?? EMPTY : EMPTY, isChunked };
}

function allowsBody(status: number): boolean {
  return status >= 200 && status !== 204 && status !== 304;
}

/** Reads the stream of a response as bytes, and holds it to its declared length. */
export class BodyReader {
  readonly #reader: ReadableStreamDefaultReader<unknown>;
  /** The reads that {@link BodyReader.whole} has begun. */
  readonly #begun: Read[] = [];
  #length: number | undefined;
  #count = 0;
  /** The read that follows the last expected byte. */
  #afterLast: Promise<Uint8Array | undefined> | undefined;

  constructor(body: ReadableStream<unknown>) {
    this.#reader = body.getReader();
  }

  /** Returns the body if it has at most one chunk, and ends at once. A `Response` does not tell whether it is whole. */
  async whole(): Promise<Uint8Array | undefined> {
    const first = await this.#readSoon();
    if (first === undefined) return undefined;
    if (first.done) return EMPTY;
    const bytes = this.#bytesOf(first.value);
    return (await this.#readSoon())?.done ? bytes : undefined;
  }

  /** Sets the length that `content-length` declares, in bytes. */
  expect(length: number | undefined): void {
    this.#length = length;
  }

  /**
   * Returns the next chunk, which is not empty, or `undefined` at the end. If this rejects, the writer must cut the response.
   *
   * @throws {TypeError} If a chunk is neither bytes nor a text, or the stream has not the expected length.
   */
  async read(clock: Clock): Promise<Uint8Array | undefined> {
    const chunk = await (this.#afterLast ?? this.#next());
    const length = this.#length;
    if (length === undefined) return chunk;
    if (chunk !== undefined && this.#count === length) await this.#waitForEnd(clock);
    if (this.#count > length) this.#fail(`is longer than its content-length of ${length}`);
    if (chunk === undefined && this.#count < length) {
      this.#fail(`is shorter than its content-length of ${length}`);
    }
    return chunk;
  }

  /** Tells the stream that its client has left. A pending read then ends. */
  cancel(): void {
    this.#reader.cancel(new TypeError("The client has disconnected")).catch(() => {});
  }

  /**
   * A client takes the last expected byte for the end, so that chunk waits to see whether more follows. The wait is brief,
   * because a stream of the right length may stay open for other work.
   */
  async #waitForEnd(clock: Clock): Promise<void> {
    let isSettled = false;
    this.#afterLast = this.#next().finally(() => isSettled = true);
    for (let step = 0; step < END_WAIT.steps && !isSettled; step++) {
      await waitAtMost(clock, END_WAIT.ms, this.#afterLast);
    }
  }

  async #next(): Promise<Uint8Array | undefined> {
    for (;;) {
      const { done, value } = await (this.#begun.shift() ?? this.#reader.read());
      if (done) return undefined;
      const bytes = this.#bytesOf(value);
      this.#count += bytes.length;
      if (bytes.length > 0) return bytes;
    }
  }

  /** Begins a read, and returns its result if that comes within a few microtasks. */
  async #readSoon(): Promise<Awaited<Read> | undefined> {
    const read = this.#reader.read();
    this.#begun.push(read);
    let result: Awaited<Read> | undefined;
    read.then((given) => result = given, () => {});
    for (let i = 0; i < 8 && result === undefined; i++) await undefined;
    return result;
  }

  #bytesOf(chunk: unknown): Uint8Array {
    if (chunk instanceof Uint8Array) return chunk;
    if (typeof chunk === "string") return utf8(chunk);
    if (ArrayBuffer.isView(chunk)) return new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    return this.#fail("must yield Uint8Arrays");
  }

  #fail(problem: string): never {
    const error = new TypeError(`A response's body ${problem}`);
    this.#reader.cancel(error).catch(() => {});
    throw error;
  }
}
