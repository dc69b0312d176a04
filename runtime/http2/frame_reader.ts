/**
 * Splits received bytes into frames, and checks everything that does not depend on the state of a stream.
 *
 * @module
 */

import { concat, looseText } from "../util/bytes.ts";
import { ConnectionError, ErrorCode, protocolError } from "./errors.ts";
import type { DecodedField } from "./fields.ts";
import {
  Flag,
  Frame,
  FRAME_HEADER,
  MAX_PAYLOAD,
  MAX_STREAM_ID,
  MAX_WINDOW,
  PREFACE,
  readUint32,
  Setting,
} from "./frames.ts";
import { HpackDecoder } from "./hpack.ts";

/** Most frames of a header block that are not full. */
const MAX_SHORT_FRAGMENTS = 16;
/** Longest debug text of a GOAWAY that is kept, in bytes. */
const MAX_DEBUG = 256;

/** Receives well-formed frames. `id` is the id of the stream. */
export interface FrameHandler {
  /** `padding`: further bytes that count for flow control. */
  onData(id: number, bytes: Uint8Array, end: boolean, padding: number): void;
  /** `fields` is `undefined` if the list exceeds the limits. */
  onHeaders(id: number, fields: readonly DecodedField[] | undefined, end: boolean): void;
  /** RST_STREAM with its error code. */
  onReset(id: number, code: number): void;
  /** Values by the id of their setting. */
  onSettings(settings: ReadonlyMap<number, number>): void;
  /** A ping, or with `ack` the response to one. */
  onPing(payload: Uint8Array, ack: boolean): void;
  /** The peer processes no stream above `lastId`. */
  onGoAway(lastId: number, code: number, debug: string): void;
  /** `id` is 0 for the window of the connection. */
  onWindowUpdate(id: number, increment: number): void;
  /** A frame without effect: a priority, an acknowledgement of settings, an unknown type. */
  onIgnored(): void;
}

/** A header block that continues in further frames. */
interface OpenBlock {
  readonly id: number;
  readonly end: boolean;
  readonly fragments: Uint8Array[];
  size: number;
}

/** Reads the frames of one connection. */
export class FrameReader {
  readonly #handler: FrameHandler;
  readonly #decoder: HpackDecoder;
  readonly #maxBlock: number;
  /** Bytes of the preface that have arrived. */
  #preface: number;
  #first = true;
  /** An incomplete frame, or an incomplete frame header. */
  #partial: Uint8Array | undefined;
  #filled = 0;
  #block: OpenBlock | undefined;
  // The current frame.
  #id = 0;
  #flags = 0;

  constructor(handler: FrameHandler, options: { readonly server: boolean; readonly maxHeaders: number }) {
    this.#handler = handler;
    this.#decoder = new HpackDecoder(options.maxHeaders);
    // A list that is somewhat too large fails only its own stream.
    this.#maxBlock = 2 * options.maxHeaders;
    this.#preface = options.server ? 0 : PREFACE.length;
  }

  /**
   * Reads a chunk. The handler gets views of it, so it must not change afterwards.
   *
   * @throws {ConnectionError} If the peer breaks the protocol.
   */
  read(chunk: Uint8Array): void {
    let at = 0;
    while (this.#preface < PREFACE.length && at < chunk.length) {
      if (chunk[at++] !== PREFACE[this.#preface++]) throw protocolError("the connection preface is invalid");
    }
    while (at < chunk.length) {
      if (this.#partial === undefined) {
        const size = chunk.length - at < FRAME_HEADER ? FRAME_HEADER : this.#sizeAt(chunk, at);
        if (at + size <= chunk.length) {
          this.#frame(chunk, at, at += size);
          continue;
        }
        this.#partial = new Uint8Array(size);
        this.#filled = 0;
      }
      at += this.#complete(this.#partial, chunk.subarray(at, at + this.#partial.length - this.#filled));
    }
  }

  /** Adds bytes to the incomplete frame. Returns their number. */
  #complete(partial: Uint8Array, more: Uint8Array): number {
    partial.set(more, this.#filled);
    if ((this.#filled += more.length) < partial.length) return more.length;
    const size = this.#sizeAt(partial, 0);
    if (size > partial.length) (this.#partial = new Uint8Array(size)).set(partial);
    else {
      this.#partial = undefined;
      this.#frame(partial, 0, size);
    }
    return more.length;
  }

  #sizeAt(bytes: Uint8Array, at: number): number {
    if (this.#first && bytes[at + 3] !== Frame.SETTINGS) {
      throw protocolError("the peer does not speak HTTP/2");
    }
    this.#first = false;
    const length = readUint32(bytes, at) >>> 8;
    checkSize(length <= MAX_PAYLOAD);
    return FRAME_HEADER + length;
  }

  #frame(bytes: Uint8Array, start: number, to: number): void {
    const type = bytes[start + 3]!;
    this.#flags = bytes[start + 4]!;
    const id = this.#id = readUint32(bytes, start + 5) & MAX_STREAM_ID;
    const from = start + FRAME_HEADER;
    if (this.#block !== undefined) {
      if (type !== Frame.CONTINUATION || id !== this.#block.id) {
        throw protocolError("a header block is interrupted");
      }
      return this.#fragment(this.#block, bytes.subarray(from, to));
    }
    if (type <= Frame.GOAWAY && (type <= Frame.RST_STREAM) === (id === 0)) {
      throw protocolError(`a frame of type ${type} is not allowed on stream ${id}`);
    }
    if (type > Frame.HEADERS) return this.#control(type, bytes.subarray(from, to));
    const skip = this.#has(Flag.PADDED) ? 1 : 0;
    checkSize(to - from >= skip);
    const end = skip === 0 ? to : to - bytes[from]!;
    if (end < from + skip) throw protocolError("the padding is longer than its frame");
    if (type === Frame.HEADERS) return this.#headers(bytes, from + skip, end);
    this.#handler.onData(id, bytes.subarray(from + skip, end), this.#has(Flag.END_STREAM), skip + to - end);
  }

  #has(flag: number): boolean {
    return (this.#flags & flag) !== 0;
  }

  #headers(bytes: Uint8Array, from: number, to: number): void {
    if (this.#has(Flag.PRIORITY)) this.#checkPriority(bytes.subarray(from, Math.min(to, from += 5)));
    const end = this.#has(Flag.END_STREAM);
    if (this.#has(Flag.END_HEADERS)) {
      return this.#handler.onHeaders(this.#id, this.#decoder.decode(bytes, from, to), end);
    }
    this.#block = { id: this.#id, end, fragments: [], size: 0 };
    this.#fragment(this.#block, bytes.subarray(from, to));
  }

  #fragment(block: OpenBlock, fragment: Uint8Array): void {
    const size = block.size += fragment.length;
    if (size > this.#maxBlock || block.fragments.push(fragment) > size / MAX_PAYLOAD + MAX_SHORT_FRAGMENTS) {
      throw new ConnectionError(
        ErrorCode.ENHANCE_YOUR_CALM,
        "a header block is too large, or has too many frames",
      );
    }
    if (!this.#has(Flag.END_HEADERS)) return;
    this.#block = undefined;
    this.#handler.onHeaders(block.id, this.#decoder.decode(concat(block.fragments), 0, size), block.end);
  }

  #checkPriority(priority: Uint8Array): void {
    checkSize(priority.length === 5);
    if ((readUint32(priority, 0) & MAX_STREAM_ID) === this.#id) {
      throw protocolError("a stream depends on itself");
    }
  }

  #control(type: number, payload: Uint8Array): void {
    const handler = this.#handler;
    const { length } = payload;
    switch (type) {
      case Frame.WINDOW_UPDATE:
        checkSize(length === 4);
        return handler.onWindowUpdate(this.#id, readUint32(payload, 0) & MAX_WINDOW);
      case Frame.RST_STREAM:
        checkSize(length === 4);
        return handler.onReset(this.#id, readUint32(payload, 0));
      case Frame.PING:
        checkSize(length === 8);
        return handler.onPing(payload, this.#has(Flag.ACK));
      case Frame.SETTINGS:
        checkSize(this.#has(Flag.ACK) ? length === 0 : length % 6 === 0);
        return this.#has(Flag.ACK) ? handler.onIgnored() : handler.onSettings(settingsOf(payload));
      case Frame.GOAWAY: {
        checkSize(length >= 8);
        const debug = looseText(payload.subarray(8, 8 + MAX_DEBUG));
        return handler.onGoAway(readUint32(payload, 0) & MAX_STREAM_ID, readUint32(payload, 4), debug);
      }
      case Frame.PRIORITY:
        this.#checkPriority(payload);
        return handler.onIgnored();
      case Frame.PUSH_PROMISE:
      case Frame.CONTINUATION:
        throw protocolError(`a frame of type ${type} is not expected`);
      default:
        return handler.onIgnored();
    }
  }
}

function checkSize(valid: boolean): void {
  if (!valid) throw new ConnectionError(ErrorCode.FRAME_SIZE_ERROR, "a frame has an invalid size");
}

function settingsOf(payload: Uint8Array): ReadonlyMap<number, number> {
  const settings = new Map<number, number>();
  for (let at = 0; at < payload.length; at += 6) {
    const id = readUint32(payload, at) >>> 16;
    const value = readUint32(payload, at + 2);
    if (id === Setting.INITIAL_WINDOW_SIZE && value > MAX_WINDOW) {
      throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, "the initial window is too large");
    }
    if (
      (id === Setting.ENABLE_PUSH && value > 1) ||
      (id === Setting.MAX_FRAME_SIZE && (value < MAX_PAYLOAD || value >= 2 ** 24))
    ) throw protocolError(`setting ${id} has the invalid value ${value}`);
    // Of several table sizes, the smallest one evicts fields.
    settings.set(id, id === Setting.HEADER_TABLE_SIZE ? Math.min(value, settings.get(id) ?? value) : value);
  }
  return settings;
}
