/**
 * Writes frames, and sends many of them in one write.
 *
 * @module
 */

import type { ByteSocket, HeaderField } from "../system/host.ts";
import type { Platform } from "../system/platform.ts";
import { EMPTY, utf8 } from "../util/bytes.ts";
import { sizeOfList } from "./fields.ts";
import { Flag, Frame, FRAME_HEADER, MAX_PAYLOAD, PREFACE, writeUint32 } from "./frames.ts";
import { HpackEncoder } from "./hpack.ts";

/** Most header lists in one write. The peer can work on the first calls while this side prepares the next ones. */
const BATCH = 64;
/** Streams wait while the socket buffers this many bytes, or after this many in one turn of the event loop. */
const HIGH_WATER = 1_048_576;
/** Size of the buffers for small frames, in bytes. */
const BUFFER = 16_384;

/** Options of {@link FrameWriter}. */
export interface FrameWriterOptions {
  /** Runs code at the end of the event loop's turn. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** Called when the writer is no longer {@link FrameWriter.congested}. */
  readonly resume: () => void;
}

/** Writes the frames of one connection. They are sent at the end of the event loop's turn at the latest. */
export class FrameWriter {
  readonly encoder: HpackEncoder = new HpackEncoder();
  /** Whether streams must wait. */
  congested = false;
  /** Frames that were written although the writer is congested. */
  backlog = 0;
  /** While it is set, frames are only sent when the buffer is full. */
  corked = false;
  readonly #socket: ByteSocket;
  readonly #options: FrameWriterOptions;
  /** The socket gets views of it, so no part is written twice. */
  #buffer = EMPTY;
  #sent = 0;
  #at = 0;
  #headerLists = 0;
  #scheduled = false;
  #sentThisTurn = 0;

  constructor(socket: ByteSocket, options: FrameWriterOptions) {
    this.#socket = socket;
    this.#options = options;
  }

  /** Writes the client's connection preface. */
  preface(): void {
    this.#reserve(PREFACE.length);
    this.#put(PREFACE);
  }

  /** Writes a header list, in as many frames as it needs. */
  headers(id: number, fields: readonly HeaderField[], end: boolean): void {
    if (this.#headerLists >= BATCH) this.flush();
    this.#headerLists++;
    const most = sizeOfList(fields) + 3;
    const flags = end ? Flag.END_STREAM : 0;
    if (most <= MAX_PAYLOAD) {
      this.#begin(Frame.HEADERS, flags | Flag.END_HEADERS, id, most);
      const from = this.#at;
      this.#at = this.encoder.encode(fields, this.#buffer, from);
      return writeUint32(this.#buffer, from - FRAME_HEADER, (this.#at - from) << 8 | Frame.HEADERS);
    }
    const block = new Uint8Array(most);
    const size = this.encoder.encode(fields, block, 0);
    for (let at = 0; at < size; at += MAX_PAYLOAD) {
      const to = Math.min(size, at + MAX_PAYLOAD);
      const last = to === size ? Flag.END_HEADERS : 0;
      if (at === 0) this.#begin(Frame.HEADERS, flags | last, id, to);
      else this.#begin(Frame.CONTINUATION, last, id, to - at);
      this.#put(block.subarray(at, to));
    }
  }

  /** Copies a short prefix and data into as many frames as they need. */
  data(id: number, prefix: Uint8Array, bytes: Uint8Array, end: boolean): void {
    let left = prefix.length + bytes.length;
    if (left > MAX_PAYLOAD) this.#reserve(left + Math.ceil(left / MAX_PAYLOAD) * FRAME_HEADER);
    let at = 0;
    do {
      const length = Math.min(left, MAX_PAYLOAD);
      left -= length;
      this.#begin(Frame.DATA, end && left === 0 ? Flag.END_STREAM : 0, id, length);
      for (let i = 0; i < prefix.length; i++) this.#buffer[this.#at++] = prefix[i]!;
      this.#put(at === 0 && left === 0 ? bytes : bytes.subarray(at, at += length - prefix.length));
      prefix = EMPTY;
    } while (left > 0);
  }

  /** Writes SETTINGS, or without settings their acknowledgement. */
  settings(settings: readonly (readonly [id: number, value: number])[] = []): void {
    this.#begin(Frame.SETTINGS, settings.length === 0 ? Flag.ACK : 0, 0, settings.length * 6);
    for (const [id, value] of settings) {
      this.#put(Uint8Array.of(id >> 8, id));
      this.#uint32(value);
    }
  }

  ping(payload: Uint8Array, ack: boolean): void {
    this.#begin(Frame.PING, ack ? Flag.ACK : 0, 0, payload.length);
    this.#put(payload);
  }

  reset(id: number, code: number): void {
    this.#begin(Frame.RST_STREAM, 0, id, 4);
    this.#uint32(code);
  }

  windowUpdate(id: number, increment: number): void {
    this.#begin(Frame.WINDOW_UPDATE, 0, id, 4);
    this.#uint32(increment);
  }

  goAway(lastId: number, code: number, debug = ""): void {
    const text = utf8(debug);
    this.#begin(Frame.GOAWAY, 0, 0, 8 + text.length);
    this.#uint32(lastId);
    this.#uint32(code);
    this.#put(text);
  }

  /** Sends the frames that were written. */
  flush(): void {
    if (!this.corked) this.#send();
  }

  /** Call this when the socket has sent what it had buffered. */
  drained(): void {
    if (!this.congested || this.#isFull()) return;
    this.congested = false;
    this.backlog = 0;
    this.#options.resume();
  }

  #isFull(): boolean {
    return this.#sentThisTurn >= HIGH_WATER || this.#socket.buffered >= HIGH_WATER;
  }

  #send(): void {
    if (this.#at === this.#sent) return;
    const bytes = this.#buffer.subarray(this.#sent, this.#at);
    this.#sent = this.#at;
    this.#headerLists = 0;
    this.#sentThisTurn += bytes.length;
    this.#socket.send(bytes);
    this.congested ||= this.#isFull();
  }

  readonly #endOfTurn = (): void => {
    this.#scheduled = false;
    this.flush();
    this.#sentThisTurn = 0;
    this.drained();
  };

  #reserve(size: number): void {
    if (this.#buffer.length - this.#at >= size) return;
    this.#send();
    // The first buffer is small: many connections never need more.
    this.#buffer = new Uint8Array(size + (this.#buffer === EMPTY ? 512 : BUFFER));
    this.#sent = this.#at = 0;
  }

  #begin(type: number, flags: number, id: number, length: number): void {
    if (this.congested) this.backlog++;
    if (!this.#scheduled) {
      this.#scheduled = true;
      this.#options.platform.endOfTurn(this.#endOfTurn);
    }
    this.#reserve(FRAME_HEADER + length);
    this.#uint32(length << 8 | type);
    this.#buffer[this.#at++] = flags;
    this.#uint32(id);
  }

  #uint32(value: number): void {
    writeUint32(this.#buffer, this.#at, value);
    this.#at += 4;
  }

  #put(bytes: Uint8Array): void {
    this.#buffer.set(bytes, this.#at);
    this.#at += bytes.length;
  }
}
