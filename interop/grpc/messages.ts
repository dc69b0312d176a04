/**
 * Reads and writes gRPC's messages: a flag for compression, four bytes of length, and the content.
 *
 * @module
 */

import { writeUint32 } from "../../runtime/base/http/http2/frames.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import type { HeaderField, HttpStream } from "../../runtime/base/http/host.ts";
import { type Reading, tooLarge } from "../../runtime/base/http/body.ts";
import { EMPTY } from "../../runtime/base/util/bytes.ts";
import { gunzip, gzip } from "../../runtime/base/util/compression.ts";
import { LazyPromise } from "../../runtime/base/util/lazy_promise.ts";
import { GRPC_ERROR_ID } from "./context.ts";

/** Size of the prefix that precedes the content of each message, in bytes. */
export const MESSAGE_PREFIX_SIZE = 5;
/** Minimum size of a message that is compressed, in bytes. For shorter messages, gzip would cost more than it saves. */
const MIN_SIZE_TO_COMPRESS = 1_024;

/** A message, or a promise of it while it is decompressed. */
export type Message = Uint8Array | Promise<Uint8Array>;

/**
 * Reads messages from streams. A message stays in the stream's buffer until it is read, so that flow control limits the
 * unread messages.
 */
export class MessageReader {
  readonly #readOptions: Reading;
  /**
   * The last decompression. Messages are decompressed one at a time, so that many small messages cannot all expand to
   * the size limit at once.
   */
  #lastDecompression: Promise<unknown> = Promise.resolve();

  /** @param limit Maximum size of a message, in bytes. */
  constructor(direction: "input" | "output", limit: number) {
    this.#readOptions = { what: direction, limit, id: GRPC_ERROR_ID };
  }

  /**
   * Returns the size of the next message, including its prefix. If the prefix has not arrived completely, returns the
   * size of the prefix.
   *
   * @throws {MuonError} If the message is too large, or the stream ends within it.
   */
  sizeOfNext(stream: HttpStream): number {
    const { available } = stream;
    let length = 0;
    if (available >= MESSAGE_PREFIX_SIZE) {
      for (let at = 1; at < MESSAGE_PREFIX_SIZE; at++) length = length * 256 + stream.peek(at);
    }
    if (length > this.#readOptions.limit) throw tooLarge(length, this.#readOptions);
    if (stream.ended && available > 0 && available < MESSAGE_PREFIX_SIZE + length) {
      throw this.#malformedMessageError("ends within a message");
    }
    return MESSAGE_PREFIX_SIZE + length;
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
    const compressionFlag = stream.peek(0);
    const content = stream.read(size - MESSAGE_PREFIX_SIZE, MESSAGE_PREFIX_SIZE);
    if (compressionFlag === 0) return content;
    if (compressionFlag !== 1) {
      throw this.#malformedMessageError(`has a message with the unknown flag ${compressionFlag}`);
    }
    if (!compressed) throw this.#malformedMessageError("has a compressed message, but no grpc-encoding");
    const message = this.#lastDecompression.then(() => gunzip(content, this.#readOptions));
    this.#lastDecompression = message.then(() => {}, () => {});
    return message;
  }

  #malformedMessageError(problem: string): MuonError {
    return new MuonError("internal", `the ${this.#readOptions.what} ${problem}`, { id: GRPC_ERROR_ID });
  }
}

/** The call from which a {@link MessageIterator} reads its messages. */
export interface MessageSource {
  /** Returns the next message; `undefined` if it has not arrived; `null` at the end. Throws the call's error. */
  poll(): Message | undefined | null;
  /** Ends the call because reading failed. Returns the error for the reader. */
  readFailed(error: MuonError): MuonError;
  /** Called when the reader has left its loop before the end of the messages. */
  readerLeft?(): void;
}

/**
 * Iterates over the messages of a call. It is not a generator, because a generator would cost three promises for each
 * message.
 */
export class MessageIterator implements AsyncIterableIterator<Uint8Array, undefined> {
  readonly #source: MessageSource;
  #wakeUp: PromiseWithResolvers<void> | undefined;
  #isDone = false;

  constructor(source: MessageSource) {
    this.#source = source;
  }

  async next(): Promise<IteratorResult<Uint8Array, undefined>> {
    try {
      while (!this.#isDone) {
        const message = this.#source.poll();
        if (message === null) break;
        if (message !== undefined) {
          return { done: false, value: message instanceof Uint8Array ? message : await message };
        }
        await (this.#wakeUp ??= Promise.withResolvers()).promise;
      }
      return { done: true, value: undefined };
    } catch (error) {
      this.#isDone = true;
      throw this.#source.readFailed(MuonError.from(error));
    }
  }

  return(): Promise<IteratorResult<Uint8Array, undefined>> {
    this.#isDone = true;
    this.#source.readerLeft?.();
    this.wake();
    return this.next();
  }

  /** Wakes a waiting reader. Call this when the source has a new message, has ended or has failed. */
  wake(): void {
    this.#wakeUp?.resolve();
    this.#wakeUp = undefined;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }
}

/** The buffer for the prefix of a message. All writers can share it, because a stream copies the prefix at once. */
const prefixBuffer = new Uint8Array(MESSAGE_PREFIX_SIZE);

/** Writes the messages of one stream, in order. */
export class MessageWriter {
  readonly #stream: HttpStream;
  /** The last write, which the next write must wait for; `undefined` if messages are not compressed. */
  #lastWrite: Promise<void> | undefined;
  #whenWritable: LazyPromise<void> | undefined;

  constructor(stream: HttpStream, compress: boolean) {
    this.#stream = stream;
    this.#lastWrite = compress ? Promise.resolve() : undefined;
  }

  /** Sends a message. If a promise is returned, the message's bytes must not change until it resolves. */
  send(message: Uint8Array, end = false): Promise<void> | undefined {
    if (this.#lastWrite === undefined) return this.#writeMessage(message, 0, end);
    const whenSent = this.#lastWrite.then(async () => {
      await (message.length < MIN_SIZE_TO_COMPRESS
        ? this.#writeMessage(message, 0, end)
        : this.#writeMessage(await gzip(message), 1, end));
    });
    this.#lastWrite = whenSent.catch(() => {});
    return whenSent;
  }

  #writeMessage(content: Uint8Array, flag: number, end: boolean): Promise<void> | undefined {
    prefixBuffer[0] = flag;
    writeUint32(prefixBuffer, 1, content.length);
    return this.#stream.write(content, end, prefixBuffer)
      ? undefined
      : (this.#whenWritable ??= new LazyPromise()).promise;
  }

  /** Ends this side of the stream, after the messages. */
  end(trailers?: readonly HeaderField[]): void {
    if (this.#lastWrite === undefined) this.#endStream(trailers);
    else void this.#lastWrite.then(() => this.#endStream(trailers));
  }

  #endStream(trailers: readonly HeaderField[] | undefined): void {
    if (trailers === undefined) this.#stream.write(EMPTY, true);
    else this.#stream.writeHeaders(trailers, true);
  }

  /**
   * Settles the promise that `send` has returned. Call it when the stream has sent its queued data, or when the call is
   * over.
   */
  release(error?: MuonError): void {
    if (error === undefined) this.#whenWritable?.resolve();
    else this.#whenWritable?.reject(error);
    this.#whenWritable = undefined;
  }
}
