/**
 * The envelopes of Connect's streams and of gRPC-Web: one byte of flags, four bytes of length (big-endian), then the
 * message.
 * Source: {@link https://connectrpc.com/docs/protocol#streaming-request | Connect, streaming RPCs}.
 *
 * @module
 */

import { concat, fromBase64, looseText } from "../../base/util/bytes.ts";
import { ChunkReader } from "../../base/util/chunk_reader.ts";
import { gunzip } from "../../base/util/compression.ts";
import { Reassembly } from "../../base/util/reassembly.ts";
import { MuonError, withReason } from "../../base/model/errors.ts";

/** Flag: the message is compressed. */
export const COMPRESSED = 1;
/** Flag of muon in Connect's streams: ignore the envelope. */
export const NOTHING = 0x80;
const HEAD = 5;

/** Puts a message into an envelope. */
export function envelope(body: Uint8Array, flags = 0): Uint8Array<ArrayBuffer> {
  const whole = new Uint8Array(HEAD + body.length);
  whole[0] = flags;
  new DataView(whole.buffer).setUint32(1, body.length);
  whole.set(body, HEAD);
  return whole;
}

/** Writes envelopes into the body of a request or response. */
export class EnvelopeWriter {
  /** The body. */
  readonly readable: ReadableStream<Uint8Array<ArrayBuffer>>;
  #controller!: ReadableStreamDefaultController<Uint8Array<ArrayBuffer>>;
  #open = true;
  #room: PromiseWithResolvers<void> | undefined;

  /**
   * @param options `window`: how many bytes may wait to be sent before the writer has to wait. `gone`: called when the
   * reader cancels the stream.
   */
  constructor(options: { readonly window: number; readonly gone: (reason: unknown) => void }) {
    this.readable = new ReadableStream({
      start: (controller) => {
        this.#controller = controller;
      },
      pull: () => this.#hasRoom(),
      cancel: (reason) => {
        this.#open = false;
        this.#hasRoom();
        options.gone(reason);
      },
    }, { highWaterMark: options.window, size: (chunk) => chunk.byteLength });
  }

  /**
   * Writes a message. If it returns a promise, wait for it before you write more. Does nothing after the stream is
   * closed.
   */
  write(body: Uint8Array, flags = 0): Promise<void> | undefined {
    return this.writeBare(envelope(body, flags));
  }

  /** Writes bytes without an envelope. */
  writeBare(bytes: Uint8Array): Promise<void> | undefined {
    if (!this.#open || bytes.length === 0) return undefined;
    this.#controller.enqueue(bytes as Uint8Array<ArrayBuffer>);
    // On Deno, `enqueue` cancels the stream if the reader has left.
    if (!this.#open || (this.#controller.desiredSize ?? 1) > 0) return undefined;
    this.#room ??= Promise.withResolvers();
    return this.#room.promise;
  }

  /** Ends the stream. */
  close(): void {
    if (!this.#open) return;
    this.#open = false;
    this.#controller.close();
    this.#hasRoom();
  }

  /** Ends the stream with an error. Bytes that still wait to be sent are lost. */
  break(error: unknown): void {
    if (!this.#open) return;
    this.#open = false;
    this.#controller.error(error);
    this.#hasRoom();
  }

  #hasRoom(): void {
    this.#room?.resolve();
    this.#room = undefined;
  }
}

/** A message that {@link EnvelopeReader.next} returns. */
export interface Envelope {
  /** The message. */
  readonly body: Uint8Array;
  /** Whether it is the last message. */
  readonly end: boolean;
}

/** Options of {@link EnvelopeReader}. */
export interface EnvelopeReaderOptions {
  /** Largest message that is accepted, in bytes, both before and after decompression. */
  readonly maxMessage: number;
  /** Whether the body is that of a request or a response. */
  readonly what: "input" | "output";
  /** Flag of the last envelope. */
  readonly endFlag: number;
  /** Whether messages may be compressed with gzip. @default {false} */
  readonly gzip?: boolean;
}

/** Reads the messages of a body one by one. */
export class EnvelopeReader {
  readonly #reader: ChunkReader;
  readonly #options: EnvelopeReaderOptions;
  #chunk: Uint8Array = new Uint8Array(0);

  constructor(body: ReadableStream<Uint8Array>, options: EnvelopeReaderOptions) {
    this.#reader = new ChunkReader(body);
    this.#options = options;
  }

  /**
   * Returns the next message, or `undefined` at the end of the body.
   *
   * @throws {MuonError} If the body is malformed or a message is too large.
   */
  async next(): Promise<Envelope | undefined> {
    const { maxMessage, what, endFlag, gzip = false } = this.#options;
    for (;;) {
      const head = await this.#take(HEAD, true);
      if (head === undefined) return undefined;
      const flags = head[0]!;
      const length = new DataView(head.buffer, head.byteOffset).getUint32(1);
      const compressed = (flags & COMPRESSED) !== 0;
      if (compressed && !gzip) {
        throw new MuonError("internal", "a message is compressed, but no header names a compression", {
          id: "muon.http",
        });
      }
      if ((flags & ~(COMPRESSED | endFlag | NOTHING)) !== 0) {
        throw broken(`an envelope has the unknown flags ${flags}`, what);
      }
      if (length > maxMessage) {
        const error = new MuonError(
          "resource_exhausted",
          `a message has ${length} bytes: at most ${maxMessage} are taken (limit maxMessage)`,
          { id: "muon.http" },
        );
        throw withReason(error, "envelope_too_large");
      }
      const body = (await this.#take(length, false))!;
      const end = (flags & endFlag) !== 0;
      if (!end && (flags & NOTHING) !== 0) continue;
      return {
        body: compressed ? await gunzip(body, { limit: maxMessage, what, id: "muon.http" }) : body,
        end,
      };
    }
  }

  /** Stops reading. */
  cancel(reason?: unknown): void {
    void this.#reader.cancel(reason);
  }

  /**
   * Returns a copy of the next `count` bytes. Allocates memory only for bytes that have arrived, as an announced length
   * may be false.
   */
  async #take(count: number, mayEnd: boolean): Promise<Uint8Array | undefined> {
    let parts: Reassembly | undefined;
    let missing = count;
    while (missing > this.#chunk.length) {
      if (this.#chunk.length > 0) (parts ??= new Reassembly()).add(this.#chunk);
      missing -= this.#chunk.length;
      const value = await this.#reader.read();
      if (value === undefined) {
        if (mayEnd && parts === undefined) return undefined;
        throw broken("the stream ends amid an envelope", this.#options.what);
      }
      this.#chunk = value;
    }
    const last = this.#chunk.subarray(0, missing);
    this.#chunk = this.#chunk.subarray(missing);
    parts?.add(last);
    return parts?.take() ?? last.slice();
  }
}

/** Decodes a request of `application/grpc-web-text`: base64 in pieces, each of which may be padded. */
export function decodeBase64(body: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  let rest = "";
  const decode = (encoded: string): Uint8Array => {
    try {
      return concat(encoded.split(/=+/).map(fromBase64));
    } catch {
      throw broken("the body is not base64", "input");
    }
  };
  return body.pipeThrough(
    new TransformStream({
      transform(chunk, controller) {
        const encoded = rest + looseText(chunk).replace(/\s+/g, "");
        const whole = encoded.length - encoded.length % 4;
        rest = encoded.slice(whole);
        controller.enqueue(decode(encoded.slice(0, whole)));
      },
      flush: (controller) => controller.enqueue(decode(rest)),
    }),
  );
}

function broken(why: string, what: "input" | "output"): MuonError {
  return new MuonError(
    what === "input" ? "invalid_argument" : "internal",
    `cannot read the stream of envelopes: ${why}`,
    {
      id: "muon.http",
    },
  );
}
