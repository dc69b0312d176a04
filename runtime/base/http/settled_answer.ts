/**
 * Determines the length and the chunking of a response, so that the HTTP/1.1 and HTTP/2 writers only have to frame its
 * bytes.
 *
 * @module
 */

import { EMPTY, utf8 } from "../util/bytes.ts";
import { type Clock, waitAtMost } from "../system/clock.ts";
import type { BareAnswer, WebAnswer } from "./host.ts";
import { headerList } from "./response.ts";

/** A response that is ready to be written: its headers are consistent with its body. */
export interface SettledAnswer {
  /** HTTP status. */
  readonly status: number;
  /** The reason phrase; `""` means the usual phrase of the status. */
  readonly statusText: string;
  /** All headers, with a separate header for each cookie. `content-length` comes last. */
  readonly headers: readonly (readonly [string, string])[];
  /** The body to send. It is empty if the method or the status allows no body. */
  readonly body: Uint8Array | BodyReader;
  /** Whether there is a body without `content-length`, which HTTP/1.1 sends in chunks. */
  readonly isChunked: boolean;
}

/**
 * How long the last expected chunk is held back to wait for the end of its stream: `steps` waits of `ms` each. The wait
 * is split into steps so that a blocked event loop uses up only one step.
 */
const END_WAIT = { steps: 8, ms: 25 };

type PendingRead = Promise<ReadableStreamReadResult<unknown>>;

/**
 * Whether this runtime's `Response` sets a content type for a text body, as the standard requires. It is determined on
 * first use, because Node loads the `Response` class slowly.
 */
let runtimeSetsTextType: boolean | undefined;

/** Prepares the response to a request with this HTTP method, by making its headers consistent with its body. */
export function settle(answer: BareAnswer & { readonly body: Uint8Array }, method: string): SettledAnswer;
/**
 * Returns a promise only if the body is a stream. The promise rejects if the first chunk is already available and is
 * neither bytes nor text, so that the client can still get an error response.
 */
export function settle(
  answer: BareAnswer | WebAnswer,
  method: string,
): SettledAnswer | Promise<SettledAnswer>;
export function settle(
  answer: BareAnswer | WebAnswer,
  method: string,
): SettledAnswer | Promise<SettledAnswer> {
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

function settleWith(
  answer: BareAnswer | WebAnswer,
  body: SettledAnswer["body"] | null,
  method: string,
): SettledAnswer {
  const { status } = answer;
  const headers: [string, string][] = [];
  let length: number | undefined;
  let encoding: string | undefined;
  let hasType = false;
  const add = (value: string, name: string): void => {
    if (name === "content-length") length = /^\s*\d+\s*$/.test(value) ? Number(value) : undefined;
    else if (name === "transfer-encoding") encoding = value;
    else headers.push([name, value]);
    hasType ||= name === "content-type";
  };
  const isWeb = "statusText" in answer;
  // Use `forEach` instead of `for`, because Deno sorts all headers at each step of an iterator.
  if (isWeb) answer.headers.forEach(add);
  else for (const [name, value] of headerList(answer)) add(value, name.toLowerCase());
  // A browser would run a body without a type as a page. Bun adds the type of a text only in its own server, and does not
  // reveal whether a body was a text.
  if (
    isWeb && !hasType && answer.body !== null &&
    !(runtimeSetsTextType ??= new Response("").headers.has("content-type"))
  ) {
    add("text/plain;charset=utf-8", "content-type");
  }
  const hasBody = method !== "HEAD" && allowsBody(status);
  // Do not trust a declared length: Hono copies the headers of a response into the response that replaces it.
  if (!allowsBody(status)) {
    // Drop any length other than 0 from a 204 response, because HTTP/2 clients refuse it.
    if (status === 204 && length !== 0) length = undefined;
  } else if (encoding !== undefined) {
    length = undefined;
    headers.push(["transfer-encoding", /\bchunked\b/i.test(encoding) ? encoding : `${encoding}, chunked`]);
  } else if (body instanceof BodyReader) {
    // Drop a declared length of 0 for a stream, because the head alone would then look like a complete response.
    if (length === 0) length = undefined;
    body.expect(length);
  } else if (hasBody || body !== null) length = body?.length ?? 0;
  // Put `content-length` last: in Node and Bun, `node:http` corrupts a non-ASCII `content-disposition` that follows it.
  if (length !== undefined) headers.push(["content-length", String(length)]);
  const isChunked = hasBody && length === undefined;
  return {
    status,
    statusText: isWeb ? answer.statusText : "",
    headers,
    body: hasBody ? body ?? EMPTY : EMPTY,
    isChunked,
  };
}

function allowsBody(status: number): boolean {
  return status >= 200 && status !== 204 && status !== 304;
}

/** Reads the body stream of a response as bytes, and checks that it has the declared length. */
export class BodyReader {
  readonly #reader: ReadableStreamDefaultReader<unknown>;
  /** The reads that {@link BodyReader.whole} has started, and whose results have not been consumed yet. */
  readonly #startedReads: PendingRead[] = [];
  #expectedLength: number | undefined;
  #bytesRead = 0;
  /** The read that follows the last expected byte. */
  #readAfterLastByte: Promise<Uint8Array | undefined> | undefined;

  constructor(body: ReadableStream<unknown>) {
    this.#reader = body.getReader();
  }

  /**
   * Returns the whole body if the stream has at most one chunk and ends immediately; otherwise `undefined`. This probe
   * is needed because a `Response` does not reveal whether its body is already complete.
   */
  async whole(): Promise<Uint8Array | undefined> {
    const firstRead = await this.#readSoon();
    if (firstRead === undefined) return undefined;
    if (firstRead.done) return EMPTY;
    const bytes = this.#bytesOf(firstRead.value);
    return (await this.#readSoon())?.done ? bytes : undefined;
  }

  /** Sets the length that `content-length` declares, in bytes. */
  expect(length: number | undefined): void {
    this.#expectedLength = length;
  }

  /**
   * Returns the next non-empty chunk, or `undefined` at the end. If this method rejects, the writer must abort the
   * response.
   *
   * @throws {TypeError} If a chunk is neither bytes nor text, or the stream does not have the expected length.
   */
  async read(clock: Clock): Promise<Uint8Array | undefined> {
    const chunk = await (this.#readAfterLastByte ?? this.#readNextChunk());
    const length = this.#expectedLength;
    if (length === undefined) return chunk;
    if (chunk !== undefined && this.#bytesRead === length) await this.#waitForEnd(clock);
    if (this.#bytesRead > length) this.#fail(`is longer than its content-length of ${length}`);
    if (chunk === undefined && this.#bytesRead < length) {
      this.#fail(`is shorter than its content-length of ${length}`);
    }
    return chunk;
  }

  /** Cancels the stream because the client has disconnected. A pending read then ends. */
  cancel(): void {
    this.#reader.cancel(new TypeError("The client has disconnected")).catch(() => {});
  }

  /**
   * Holds back the chunk with the last expected byte, to see whether more data follows. A client would treat that byte
   * as the end of a complete response. The wait is brief, because a stream of the right length may stay open for other
   * work.
   */
  async #waitForEnd(clock: Clock): Promise<void> {
    let isSettled = false;
    this.#readAfterLastByte = this.#readNextChunk().finally(() => isSettled = true);
    for (let step = 0; step < END_WAIT.steps && !isSettled; step++) {
      await waitAtMost(clock, END_WAIT.ms, this.#readAfterLastByte);
    }
  }

  async #readNextChunk(): Promise<Uint8Array | undefined> {
    for (;;) {
      const { done, value } = await (this.#startedReads.shift() ?? this.#reader.read());
      if (done) return undefined;
      const bytes = this.#bytesOf(value);
      this.#bytesRead += bytes.length;
      if (bytes.length > 0) return bytes;
    }
  }

  /** Starts a read, and returns its result if the result arrives within a few microtasks. */
  async #readSoon(): Promise<Awaited<PendingRead> | undefined> {
    const pendingRead = this.#reader.read();
    this.#startedReads.push(pendingRead);
    let result: Awaited<PendingRead> | undefined;
    pendingRead.then((readResult) => result = readResult, () => {});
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
