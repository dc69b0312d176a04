/**
 * Reads and writes gRPC's messages: a flag for compression, four bytes of length, and the content.
 *
 * @module
 */

import { writeUint32 } from "../../http2/frames.ts";
import { MuonError } from "../../model/errors.ts";
import type { HeaderField, HttpStream } from "../../system/host.ts";
import { type Reading, tooLarge } from "../../util/body.ts";
import { EMPTY } from "../../util/bytes.ts";
import { gunzip, gzip } from "../../util/compression.ts";
import { LazyPromise } from "../../util/lazy_promise.ts";
import { ID } from "./context.ts";

/** Bytes of a message before its content. */
export const PREFIX = 5;
/** Shorter messages are not compressed: gzip would cost more than it saves. */
const MIN_COMPRESSED = 1_024;

/** A message, or a promise of it while it is decompressed. */
export type Message = Uint8Array | Promise<Uint8Array>;

/** Takes messages from streams. They stay in the stream until then, where flow control limits them. */
export class MessageReader {
  readonly #reading: Reading;
  /** One message is decompressed at a time, so that many small ones cannot all grow to the limit at once. */
  #decompressing: Promise<unknown> = Promise.resolve();

  /** @param limit Largest message, in bytes. */
  constructor(what: "input" | "output", limit: number) {
    this.#reading = { what, limit, id: ID };
  }

  /**
   * Returns the size of the next message with its prefix. If not even the prefix has arrived, the size of that.
   *
   * @throws {MuonError} If the message is too large, or the stream ends within it.
   */
  sizeOfNext(stream: HttpStream): number {
    const { available } = stream;
    let length = 0;
    if (available >= PREFIX) { for (let at = 1; at < PREFIX; at++) length = length * 256 + stream.peek(at); }
    if (length > this.#reading.limit) throw tooLarge(length, this.#reading);
    if (stream.ended && available > 0 && available < PREFIX + length) {
      throw this.#malformed("ends within a message");
    }
    return PREFIX + length;
  }

  /**
   * Returns the next message, or `undefined` if it is not complete.
   *
   * @param compressed Whether the headers have announced gzip.
   * @throws {MuonError} If the message is malformed or too large.
   */
  take(stream: HttpStream, compressed: boolean): Message | undefined {
    if (stream.available === 0) return undefined;
    const size = this.sizeOfNext(stream);
    if (stream.available < size) return void stream.want(size);
    const flag = stream.peek(0);
    const content = stream.read(size - PREFIX, PREFIX);
    if (flag === 0) return content;
    if (flag !== 1) throw this.#malformed(`has a message with the unknown flag ${flag}`);
    if (!compressed) throw this.#malformed("has a compressed message, but no grpc-encoding");
    const message = this.#decompressing.then(() => gunzip(content, this.#reading));
    this.#decompressing = message.then(() => {}, () => {});
    return message;
  }

  #malformed(problem: string): MuonError {
    return new MuonError("internal", `the ${this.#reading.what} ${problem}`, { id: ID });
  }
}

/** A call as {@link MessageIterator} reads it. */
export interface MessageSource {
  /** Returns the next message; `undefined` if it has not arrived; `null` at the end. Throws the call's error. */
  poll(): Message | undefined | null;
  /** Ends the call because reading failed. Returns the error for the reader. */
  readFailed(error: MuonError): MuonError;
  /** The reader has left its loop. */
  readerLeft?(): void;
}

/** The messages of a call. It is not a generator, which would cost three promises for each message. */
export class MessageIterator implements AsyncIterableIterator<Uint8Array, undefined> {
  readonly #source: MessageSource;
  #waiting: PromiseWithResolvers<void> | undefined;
  #done = false;

  constructor(source: MessageSource) {
    this.#source = source;
  }

  async next(): Promise<IteratorResult<Uint8Array, undefined>> {
    try {
      while (!this.#done) {
        const message = this.#source.poll();
        if (message === null) break;
        if (message !== undefined) {
          return { done: false, value: message instanceof Uint8Array ? message : await message };
        }
        await (this.#waiting ??= Promise.withResolvers()).promise;
      }
      return { done: true, value: undefined };
    } catch (error) {
      this.#done = true;
      throw this.#source.readFailed(MuonError.from(error));
    }
  }

  return(): Promise<IteratorResult<Uint8Array, undefined>> {
    this.#done = true;
    this.#source.readerLeft?.();
    this.wake();
    return this.next();
  }

  /** Call this when the source has changed. */
  wake(): void {
    this.#waiting?.resolve();
    this.#waiting = undefined;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

/** Shared by all writers: a stream copies the prefix at once. */
const prefix = new Uint8Array(PREFIX);

/** Writes the messages of one stream, in order. */
export class MessageWriter {
  readonly #stream: HttpStream;
  /** The last write, if messages are compressed. */
  #compressing: Promise<void> | undefined;
  #room: LazyPromise<void> | undefined;

  constructor(stream: HttpStream, compress: boolean) {
    this.#stream = stream;
    this.#compressing = compress ? Promise.resolve() : undefined;
  }

  /** Sends a message. If it returns a promise, the bytes are in use until that resolves. */
  send(message: Uint8Array, end = false): Promise<void> | undefined {
    if (this.#compressing === undefined) return this.#write(message, 0, end);
    const sent = this.#compressing.then(async () => {
      await (message.length < MIN_COMPRESSED
        ? this.#write(message, 0, end)
        : this.#write(await gzip(message), 1, end));
    });
    this.#compressing = sent.catch(() => {});
    return sent;
  }

  #write(content: Uint8Array, flag: number, end: boolean): Promise<void> | undefined {
    prefix[0] = flag;
    writeUint32(prefix, 1, content.length);
    return this.#stream.write(content, end, prefix) ? undefined : (this.#room ??= new LazyPromise()).promise;
  }

  /** Ends this side of the stream, after the messages. */
  end(trailers?: readonly HeaderField[]): void {
    if (this.#compressing === undefined) this.#end(trailers);
    else void this.#compressing.then(() => this.#end(trailers));
  }

  #end(trailers: readonly HeaderField[] | undefined): void {
    if (trailers === undefined) this.#stream.write(EMPTY, true);
    else this.#stream.writeHeaders(trailers, true);
  }

  /** Ends the wait of `send`: the stream has sent its queue, or the call is over. */
  release(error?: MuonError): void {
    if (error === undefined) this.#room?.resolve();
    else this.#room?.reject(error);
    this.#room = undefined;
  }
}
