/**
 * Splits received bytes into frames, and checks everything that does not depend on the state of a stream.
 *
 * @module
 */

import { concat, looseText } from "../../util/bytes.ts";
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

/**
 * Maximum number of frames in a header block beyond the number that its size requires. It stops a peer that splits a
 * block into many tiny frames.
 */
const MAX_SHORT_FRAGMENTS = 16;
/** Maximum number of bytes that are read from the debug text of a GOAWAY. */
const MAX_GOAWAY_DEBUG_BYTES = 256;

/** Receives well-formed frames. `id` is the id of the stream. */
export interface FrameHandler {
  /** Called for a DATA frame. `padding` is the number of additional bytes that count for flow control. */
  onData(id: number, bytes: Uint8Array, end: boolean, padding: number): void;
  /** Called for a complete header list. `fields` is `undefined` if the list exceeds the limits. */
  onHeaders(id: number, fields: readonly DecodedField[] | undefined, end: boolean): void;
  /** Called for an RST_STREAM frame, with its error code. */
  onReset(id: number, code: number): void;
  /** Called for a SETTINGS frame, with its values by setting id. */
  onSettings(settings: ReadonlyMap<number, number>): void;
  /** Called for a PING frame. With `ack`, the frame is the response to a ping. */
  onPing(payload: Uint8Array, ack: boolean): void;
  /** Called for a GOAWAY frame. The peer processes no stream above `lastId`. */
  onGoAway(lastId: number, code: number, debug: string): void;
  /** Called for a WINDOW_UPDATE frame. `id` is 0 for the window of the connection. */
  onWindowUpdate(id: number, increment: number): void;
  /** Called for a frame that has no effect: a priority, an acknowledgement of settings, or an unknown type. */
  onIgnored(): void;
}

/** The largest header block that a client reads without closing the connection, in bytes. */
const MAX_RESPONSE_BLOCK = 4_194_304;

/** An incomplete header block, which continues in CONTINUATION frames. */
interface PartialHeaderBlock {
  readonly id: number;
  readonly end: boolean;
  readonly fragments: Uint8Array[];
  size: number;
}

/** Reads the frames of one connection. */
export class FrameReader {
  readonly #handler: FrameHandler;
  readonly #decoder: HpackDecoder;
  readonly #maxHeaderBlockSize: number;
  /** Number of bytes of the connection preface that have arrived. */
  #prefaceBytesRead: number;
  #isFirstFrame = true;
  /** An incomplete frame, or an incomplete frame header. */
  #partialFrame: Uint8Array | undefined;
  #partialFrameLength = 0;
  #partialBlock: PartialHeaderBlock | undefined;
  // The stream id and flags of the frame that is being read.
  #streamId = 0;
  #flags = 0;

  constructor(handler: FrameHandler, options: { readonly server: boolean; readonly maxHeaders: number }) {
    this.#handler = handler;
    this.#decoder = new HpackDecoder(options.maxHeaders);
    // Read blocks above the limit too, so that an oversized header list fails only its own stream. A client reads much
    // larger blocks, because gRPC's servers put an error's whole text into the trailers.
    this.#maxHeaderBlockSize = Math.max(2 * options.maxHeaders, options.server ? 0 : MAX_RESPONSE_BLOCK);
    this.#prefaceBytesRead = options.server ? 0 : PREFACE.length;
  }

  /**
   * Reads the frames in a chunk of bytes. The chunk must not change afterwards, because the handler gets views of it.
   *
   * @throws {ConnectionError} If the peer breaks the protocol.
   */
  read(chunk: Uint8Array): void {
    let offset = 0;
    while (this.#prefaceBytesRead < PREFACE.length && offset < chunk.length) {
      if (chunk[offset++] !== PREFACE[this.#prefaceBytesRead++]) {
        throw protocolError("the connection preface is invalid");
      }
    }
    while (offset < chunk.length) {
      if (this.#partialFrame === undefined) {
        const size = chunk.length - offset < FRAME_HEADER ? FRAME_HEADER : this.#frameSizeAt(chunk, offset);
        if (offset + size <= chunk.length) {
          this.#readFrame(chunk, offset, offset += size);
          continue;
        }
        this.#partialFrame = new Uint8Array(size);
        this.#partialFrameLength = 0;
      }
      offset += this.#appendToPartialFrame(
        this.#partialFrame,
        chunk.subarray(offset, offset + this.#partialFrame.length - this.#partialFrameLength),
      );
    }
  }

  /**
   * Adds bytes to the incomplete frame, and handles the frame if it is then complete. Returns the number of bytes
   * added.
   */
  #appendToPartialFrame(partial: Uint8Array, more: Uint8Array): number {
    partial.set(more, this.#partialFrameLength);
    if ((this.#partialFrameLength += more.length) < partial.length) return more.length;
    const size = this.#frameSizeAt(partial, 0);
    if (size > partial.length) (this.#partialFrame = new Uint8Array(size)).set(partial);
    else {
      this.#partialFrame = undefined;
      this.#readFrame(partial, 0, size);
    }
    return more.length;
  }

  #frameSizeAt(bytes: Uint8Array, at: number): number {
    if (this.#isFirstFrame && bytes[at + 3] !== Frame.SETTINGS) {
      throw protocolError("the peer does not speak HTTP/2");
    }
    this.#isFirstFrame = false;
    const length = readUint32(bytes, at) >>> 8;
    checkSize(length <= MAX_PAYLOAD);
    return FRAME_HEADER + length;
  }

  #readFrame(bytes: Uint8Array, start: number, to: number): void {
    const type = bytes[start + 3]!;
    this.#flags = bytes[start + 4]!;
    const id = this.#streamId = readUint32(bytes, start + 5) & MAX_STREAM_ID;
    const payloadStart = start + FRAME_HEADER;
    if (this.#partialBlock !== undefined) {
      if (type !== Frame.CONTINUATION || id !== this.#partialBlock.id) {
        throw protocolError("a header block is interrupted");
      }
      return this.#addFragment(this.#partialBlock, bytes.subarray(payloadStart, to));
    }
    if (type <= Frame.GOAWAY && (type <= Frame.RST_STREAM) === (id === 0)) {
      throw protocolError(`a frame of type ${type} is not allowed on stream ${id}`);
    }
    if (type > Frame.HEADERS) return this.#readControlFrame(type, bytes.subarray(payloadStart, to));
    const padLengthSize = this.#hasFlag(Flag.PADDED) ? 1 : 0;
    checkSize(to - payloadStart >= padLengthSize);
    const end = padLengthSize === 0 ? to : to - bytes[payloadStart]!;
    if (end < payloadStart + padLengthSize) throw protocolError("the padding is longer than its frame");
    if (type === Frame.HEADERS) return this.#readHeaders(bytes, payloadStart + padLengthSize, end);
    this.#handler.onData(
      id,
      bytes.subarray(payloadStart + padLengthSize, end),
      this.#hasFlag(Flag.END_STREAM),
      padLengthSize + to - end,
    );
  }

  #hasFlag(flag: number): boolean {
    return (this.#flags & flag) !== 0;
  }

  #readHeaders(bytes: Uint8Array, from: number, to: number): void {
    if (this.#hasFlag(Flag.PRIORITY)) this.#checkPriority(bytes.subarray(from, Math.min(to, from += 5)));
    const endsStream = this.#hasFlag(Flag.END_STREAM);
    if (this.#hasFlag(Flag.END_HEADERS)) {
      return this.#handler.onHeaders(this.#streamId, this.#decoder.decode(bytes, from, to), endsStream);
    }
    this.#partialBlock = { id: this.#streamId, end: endsStream, fragments: [], size: 0 };
    this.#addFragment(this.#partialBlock, bytes.subarray(from, to));
  }

  #addFragment(block: PartialHeaderBlock, fragment: Uint8Array): void {
    const size = block.size += fragment.length;
    if (
      size > this.#maxHeaderBlockSize ||
      block.fragments.push(fragment) > size / MAX_PAYLOAD + MAX_SHORT_FRAGMENTS
    ) {
      throw new ConnectionError(
        ErrorCode.ENHANCE_YOUR_CALM,
        "a header block is too large, or has too many frames",
      );
    }
    if (!this.#hasFlag(Flag.END_HEADERS)) return;
    this.#partialBlock = undefined;
    this.#handler.onHeaders(block.id, this.#decoder.decode(concat(block.fragments), 0, size), block.end);
  }

  #checkPriority(priority: Uint8Array): void {
    checkSize(priority.length === 5);
    if ((readUint32(priority, 0) & MAX_STREAM_ID) === this.#streamId) {
      throw protocolError("a stream depends on itself");
    }
  }

  #readControlFrame(type: number, payload: Uint8Array): void {
    const handler = this.#handler;
    const { length } = payload;
    switch (type) {
      case Frame.WINDOW_UPDATE:
        checkSize(length === 4);
        return handler.onWindowUpdate(this.#streamId, readUint32(payload, 0) & MAX_WINDOW);
      case Frame.RST_STREAM:
        checkSize(length === 4);
        return handler.onReset(this.#streamId, readUint32(payload, 0));
      case Frame.PING:
        checkSize(length === 8);
        return handler.onPing(payload, this.#hasFlag(Flag.ACK));
      case Frame.SETTINGS:
        checkSize(this.#hasFlag(Flag.ACK) ? length === 0 : length % 6 === 0);
        return this.#hasFlag(Flag.ACK) ? handler.onIgnored() : handler.onSettings(settingsOf(payload));
      case Frame.GOAWAY: {
        checkSize(length >= 8);
        const debugText = looseText(payload.subarray(8, 8 + MAX_GOAWAY_DEBUG_BYTES));
        return handler.onGoAway(readUint32(payload, 0) & MAX_STREAM_ID, readUint32(payload, 4), debugText);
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
  for (let offset = 0; offset < payload.length; offset += 6) {
    const id = readUint32(payload, offset) >>> 16;
    const value = readUint32(payload, offset + 2);
    if (id === Setting.INITIAL_WINDOW_SIZE && value > MAX_WINDOW) {
      throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, "the initial window is too large");
    }
    if (
      (id === Setting.ENABLE_PUSH && value > 1) ||
      (id === Setting.MAX_FRAME_SIZE && (value < MAX_PAYLOAD || value >= 2 ** 24))
    ) throw protocolError(`setting ${id} has the invalid value ${value}`);
    // If a frame has several table sizes, use the smallest, because that size decides which fields are evicted.
    settings.set(id, id === Setting.HEADER_TABLE_SIZE ? Math.min(value, settings.get(id) ?? value) : value);
  }
  return settings;
}
