/**
 * Writes frames, and sends many of them in one write.
 *
 * @module
 */

import type { ByteSocket, HeaderField } from "../host.ts";
import type { Platform } from "../../system/platform.ts";
import { EMPTY, utf8 } from "../../util/bytes.ts";
import { sizeOfList } from "./fields.ts";
import { Flag, Frame, FRAME_HEADER, MAX_PAYLOAD, PREFACE, writeUint32 } from "./frames.ts";
import { HpackEncoder } from "./hpack.ts";

/**
 * Maximum number of header lists in one socket write. With this limit, the peer can work on the first calls while this
 * side prepares the next calls.
 */
const MAX_HEADER_LISTS_PER_WRITE = 64;
/**
 * Streams must wait while the socket buffers this many bytes, or once this many bytes were sent in one tick of the
 * event loop.
 */
const HIGH_WATER_MARK = 1_048_576;
/** Size of the buffers for small frames, in bytes. */
const BUFFER_SIZE = 16_384;

/** Options of {@link FrameWriter}. */
export interface FrameWriterOptions {
  /** Runs code at the end of the current tick of the event loop. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** Called when the writer is no longer {@link FrameWriter.congested}. */
  readonly resume: () => void;
}

/** Writes the frames of one connection. They are sent at the latest at the end of the current tick of the event loop. */
export class FrameWriter {
  readonly encoder: HpackEncoder = new HpackEncoder();
  /** Whether streams must wait before they write, because too many bytes are buffered or were sent in this tick. */
  congested = false;
  /** Number of frames that were written while the writer was congested. */
  backlog = 0;
  /** Whether frames are held back. While this is set, they are sent only when the buffer is full. */
  corked = false;
  readonly #socket: ByteSocket;
  readonly #options: FrameWriterOptions;
  /** The buffer into which frames are written. No part of it is ever overwritten, because the socket gets views of it. */
  #buffer = EMPTY;
  #sentOffset = 0;
  #writeOffset = 0;
  #unsentHeaderLists = 0;
  #isFlushScheduled = false;
  #bytesSentThisTick = 0;

  constructor(socket: ByteSocket, options: FrameWriterOptions) {
    this.#socket = socket;
    this.#options = options;
  }

  /** Writes the client's connection preface. */
  preface(): void {
    this.#reserveBytes(PREFACE.length);
    this.#putBytes(PREFACE);
  }

  /** Writes a header list, in as many frames as it needs. */
  headers(id: number, fields: readonly HeaderField[], end: boolean): void {
    if (this.#unsentHeaderLists >= MAX_HEADER_LISTS_PER_WRITE) this.flush();
    this.#unsentHeaderLists++;
    const maxBlockSize = sizeOfList(fields) + 3;
    const flags = end ? Flag.END_STREAM : 0;
    if (maxBlockSize <= MAX_PAYLOAD) {
      this.#beginFrame(Frame.HEADERS, flags | Flag.END_HEADERS, id, maxBlockSize);
      const from = this.#writeOffset;
      this.#writeOffset = this.encoder.encode(fields, this.#buffer, from);
      return writeUint32(this.#buffer, from - FRAME_HEADER, (this.#writeOffset - from) << 8 | Frame.HEADERS);
    }
    const block = new Uint8Array(maxBlockSize);
    const size = this.encoder.encode(fields, block, 0);
    for (let at = 0; at < size; at += MAX_PAYLOAD) {
      const to = Math.min(size, at + MAX_PAYLOAD);
      const endHeadersFlag = to === size ? Flag.END_HEADERS : 0;
      if (at === 0) this.#beginFrame(Frame.HEADERS, flags | endHeadersFlag, id, to);
      else this.#beginFrame(Frame.CONTINUATION, endHeadersFlag, id, to - at);
      this.#putBytes(block.subarray(at, to));
    }
  }

  /** Copies a short prefix and data into as many frames as they need. */
  data(id: number, prefix: Uint8Array, bytes: Uint8Array, end: boolean): void {
    let remainingBytes = prefix.length + bytes.length;
    if (remainingBytes > MAX_PAYLOAD) {
      this.#reserveBytes(remainingBytes + Math.ceil(remainingBytes / MAX_PAYLOAD) * FRAME_HEADER);
    }
    let at = 0;
    do {
      const length = Math.min(remainingBytes, MAX_PAYLOAD);
      remainingBytes -= length;
      this.#beginFrame(Frame.DATA, end && remainingBytes === 0 ? Flag.END_STREAM : 0, id, length);
      for (let i = 0; i < prefix.length; i++) this.#buffer[this.#writeOffset++] = prefix[i]!;
      this.#putBytes(
        at === 0 && remainingBytes === 0 ? bytes : bytes.subarray(at, at += length - prefix.length),
      );
      prefix = EMPTY;
    } while (remainingBytes > 0);
  }

  /** Writes a SETTINGS frame. If `settings` is empty, the frame acknowledges the peer's settings. */
  settings(settings: readonly (readonly [id: number, value: number])[] = []): void {
    this.#beginFrame(Frame.SETTINGS, settings.length === 0 ? Flag.ACK : 0, 0, settings.length * 6);
    for (const [id, value] of settings) {
      this.#putBytes(Uint8Array.of(id >> 8, id));
      this.#putUint32(value);
    }
  }

  ping(payload: Uint8Array, ack: boolean): void {
    this.#beginFrame(Frame.PING, ack ? Flag.ACK : 0, 0, payload.length);
    this.#putBytes(payload);
  }

  reset(id: number, code: number): void {
    this.#beginFrame(Frame.RST_STREAM, 0, id, 4);
    this.#putUint32(code);
  }

  windowUpdate(id: number, increment: number): void {
    this.#beginFrame(Frame.WINDOW_UPDATE, 0, id, 4);
    this.#putUint32(increment);
  }

  goAway(lastId: number, code: number, debug = ""): void {
    const text = utf8(debug);
    this.#beginFrame(Frame.GOAWAY, 0, 0, 8 + text.length);
    this.#putUint32(lastId);
    this.#putUint32(code);
    this.#putBytes(text);
  }

  /** Sends the frames that were written. */
  flush(): void {
    if (!this.corked) this.#sendBuffered();
  }

  /** Call this when the socket has sent what it had buffered. */
  drained(): void {
    if (!this.congested || this.#isFull()) return;
    this.congested = false;
    this.backlog = 0;
    this.#options.resume();
  }

  #isFull(): boolean {
    return this.#bytesSentThisTick >= HIGH_WATER_MARK || this.#socket.buffered >= HIGH_WATER_MARK;
  }

  #sendBuffered(): void {
    if (this.#writeOffset === this.#sentOffset) return;
    const bytes = this.#buffer.subarray(this.#sentOffset, this.#writeOffset);
    this.#sentOffset = this.#writeOffset;
    this.#unsentHeaderLists = 0;
    this.#bytesSentThisTick += bytes.length;
    this.#socket.send(bytes);
    this.congested ||= this.#isFull();
  }

  readonly #flushAtEndOfTick = (): void => {
    this.#isFlushScheduled = false;
    this.flush();
    this.#bytesSentThisTick = 0;
    this.drained();
  };

  #reserveBytes(size: number): void {
    if (this.#buffer.length - this.#writeOffset >= size) return;
    this.#sendBuffered();
    // The first buffer is small: many connections never need more.
    this.#buffer = new Uint8Array(size + (this.#buffer === EMPTY ? 512 : BUFFER_SIZE));
    this.#sentOffset = this.#writeOffset = 0;
  }

  #beginFrame(type: number, flags: number, id: number, length: number): void {
    if (this.congested) this.backlog++;
    if (!this.#isFlushScheduled) {
      this.#isFlushScheduled = true;
      this.#options.platform.endOfTurn(this.#flushAtEndOfTick);
    }
    this.#reserveBytes(FRAME_HEADER + length);
    this.#putUint32(length << 8 | type);
    this.#buffer[this.#writeOffset++] = flags;
    this.#putUint32(id);
  }

  #putUint32(value: number): void {
    writeUint32(this.#buffer, this.#writeOffset, value);
    this.#writeOffset += 4;
  }

  #putBytes(bytes: Uint8Array): void {
    this.#buffer.set(bytes, this.#writeOffset);
    this.#writeOffset += bytes.length;
  }
}
