/**
 * One stream of an HTTP/2 connection: its state, its buffers and its flow control.
 *
 * @module
 */

import type { Clock } from "../../system/clock.ts";
import type { HeaderField, HttpStream, HttpStreamEvents } from "../host.ts";
import type { Holder } from "../../util/backlog.ts";
import { EMPTY } from "../../util/bytes.ts";
import { ErrorCode } from "./errors.ts";
import type { FlowControl, WaitingStream } from "./flow_control.ts";
import type { FrameWriter } from "./frame_writer.ts";
import type { FloodGuard, Http2Limits } from "./limits.ts";

/** Maximum number of bytes that a stream sends before the next waiting stream may send. */
const MAX_BYTES_PER_ROUND = 262_144;
const NO_FIELDS: readonly HeaderField[] = [];

/** What a stream needs of its connection. */
export interface StreamOwner {
  /** Whether this side of the connection is the server. */
  readonly isServer: boolean;
  /** The clock. */
  readonly clock: Clock;
  /** Limits on the connection's streams and memory. */
  readonly limits: Http2Limits;
  /** Writes the frames. */
  readonly writer: FrameWriter;
  /** Windows and memory that the streams share. */
  readonly flow: FlowControl;
  /** Limits the rate of frames that make no progress. */
  readonly floodGuard: FloodGuard;
  /** Removes a closed stream from the connection. If `code` is given, also sends RST_STREAM with that code. */
  remove(id: number, code: number | undefined): void;
}

/** Headers or data that wait to be sent. */
interface QueuedWrite {
  readonly fields: readonly HeaderField[] | undefined;
  bytes: Uint8Array;
  readonly end: boolean;
  next: QueuedWrite | undefined;
}

/** One HTTP/2 stream. Protocols use it as an {@link HttpStream}. Its other members are only for the connection. */
export class Http2Stream implements HttpStream, WaitingStream {
  readonly id: number;
  headers: readonly HeaderField[] = NO_FIELDS;
  trailers: readonly HeaderField[] | undefined = undefined;
  events: HttpStreamEvents | undefined = undefined;
  ended = false;
  closed = false;
  /** Number of bytes that the peer still accepts on this stream. A new setting can make it negative. */
  sendWindow: number;
  /** Number of bytes that the peer may still send on this stream. */
  receiveWindow: number;
  /** Bytes that `content-length` has announced and that have not arrived. */
  remainingContentLength: number | undefined = undefined;
  /** Whether the client may go on sending after the response is complete. Otherwise the stream is reset at once. */
  discardsRest = false;
  readonly #owner: StreamOwner;
  /**
   * Holds the unread data, between `#readOffset` and `#writeOffset`. No part of it is ever overwritten, because readers
   * keep views of it.
   */
  #buffer = EMPTY;
  #readOffset = 0;
  #writeOffset = 0;
  /** Number of unread bytes that the reader needs in order to continue; 0 if the reader does not wait. */
  #wantedBytes = 0;
  #hasReservedMemory = false;
  /** When data was last read, or when data arrived in an empty buffer. */
  #lastReadAt = 0;
  /** When queued data was last sent, or when data was added to an empty queue. */
  #lastSentAt = 0;
  #queueHead: QueuedWrite | undefined = undefined;
  #queueTail: QueuedWrite | undefined = undefined;
  /** Whether the end of the stream was written. The end may still be in the queue. */
  #wroteEnd = false;
  #sentEnd = false;

  constructor(owner: StreamOwner, id: number) {
    this.#owner = owner;
    this.id = id;
    this.sendWindow = owner.flow.initialWindow;
    this.receiveWindow = owner.limits.window;
  }

  get available(): number {
    return this.#writeOffset - this.#readOffset;
  }

  /**
   * Describes the stream's unread data to the memory limit: since when its reader has stalled, and how to drop the
   * data.
   */
  unreadHolder(): Holder {
    // Two streams never count as stalled: a stream whose reader waits for the rest of a message, and a complete
    // response, which can no longer be aborted.
    const isExempt = this.#wantedBytes > 0 || (this.ended && !this.#owner.isServer);
    return {
      stalledSince: this.available === 0 || isExempt ? Infinity : this.#lastReadAt,
      shed: () => this.#resetToFreeMemory("the stream is not read"),
    };
  }

  /**
   * Describes the stream's unsent data to the memory limit: since when the peer has accepted none, and how to drop the
   * data.
   */
  unsentHolder(): Holder {
    return {
      stalledSince: this.#queueHead !== undefined && this.sendWindow <= 0 ? this.#lastSentAt : Infinity,
      shed: () => this.#resetToFreeMemory("the client does not read the stream"),
    };
  }

  #resetToFreeMemory(cause: string): void {
    if (this.closed) return;
    const reason = `${cause}, and other streams need its room within ${this.#owner.limits.maxHeld} bytes`;
    this.#close(ErrorCode.ENHANCE_YOUR_CALM);
    // Drop the buffer explicitly. A closed stream can still be read, so closing alone would keep its data in memory.
    this.#buffer = EMPTY;
    this.#readOffset = this.#writeOffset = 0;
    this.events?.aborted(ErrorCode.ENHANCE_YOUR_CALM, reason);
  }

  peek(offset: number): number {
    return this.#buffer[this.#readOffset + offset]!;
  }

  read(count: number, skip = 0): Uint8Array {
    const bytes = this.#buffer.subarray(this.#readOffset + skip, this.#readOffset += skip + count);
    if (this.#readOffset === this.#writeOffset) {
      this.#buffer = EMPTY;
      this.#readOffset = this.#writeOffset = 0;
    }
    const { flow, clock } = this.#owner;
    this.#lastReadAt = flow.inbound.tight ? clock.now() : flow.now;
    if (!this.closed) flow.inbound.bytes -= skip + count;
    this.#openWindow();
    return bytes;
  }

  want(count: number): void {
    if (count === this.#wantedBytes || this.ended || this.closed) return;
    this.#stopWanting();
    this.#wantedBytes = count;
    if (count > this.#owner.limits.window) this.#owner.flow.reserve(this, count);
    else this.#openWindow();
  }

  admit(): void {
    this.#hasReservedMemory = true;
    this.#openWindow();
  }

  #stopWanting(): void {
    const wantedBytes = this.#wantedBytes;
    this.#wantedBytes = 0;
    this.#hasReservedMemory = false;
    if (wantedBytes > this.#owner.limits.window) this.#owner.flow.release(this, wantedBytes);
  }

  #openWindow(): void {
    if (this.ended || this.closed) return;
    const { limits: { window }, writer } = this.#owner;
    const grantedBytes = this.available + this.receiveWindow;
    const increment = (this.#hasReservedMemory ? this.#wantedBytes : window) - grantedBytes;
    if (increment <= 0 || (increment < window / 2 && grantedBytes >= this.#wantedBytes)) return;
    this.receiveWindow += increment;
    writer.windowUpdate(this.id, increment);
  }

  /** Adds the content of a DATA frame. */
  receive(bytes: Uint8Array, padding: number): void {
    this.receiveWindow -= bytes.length + padding;
    this.#owner.flow.inbound.bytes += bytes.length;
    if (this.#writeOffset === 0 || this.#wantedBytes > 0) this.#lastReadAt = this.#owner.flow.now;
    // Use the first frame without copying it, since most messages arrive in one frame. Copy further frames, because
    // each view would keep a whole received chunk in memory.
    if (this.#writeOffset === 0) this.#buffer = bytes;
    else {
      if (this.#writeOffset + bytes.length > this.#buffer.length) {
        this.#growBuffer(this.available + bytes.length);
      }
      this.#buffer.set(bytes, this.#writeOffset);
    }
    this.#writeOffset += bytes.length;
    if (this.#wantedBytes > 0 && this.available >= this.#wantedBytes) this.#stopWanting();
    if (padding > 0) this.#openWindow();
  }

  #growBuffer(needed: number): void {
    const buffer = new Uint8Array(this.#hasReservedMemory ? Math.max(needed, this.#wantedBytes) : 2 * needed);
    buffer.set(this.#buffer.subarray(this.#readOffset, this.#writeOffset));
    this.#buffer = buffer;
    this.#writeOffset -= this.#readOffset;
    this.#readOffset = 0;
  }

  /** Notifies the reader that a frame has arrived. `end` says whether the frame ends the peer's side of the stream. */
  received(end: boolean): void {
    if (end) {
      this.ended = true;
      this.#stopWanting();
      if (this.#sentEnd) this.#close(undefined);
    }
    this.events?.readable();
  }

  writeHeaders(fields: readonly HeaderField[], end: boolean): void {
    if (this.closed || this.#wroteEnd) return;
    this.#wroteEnd = end;
    const { writer } = this.#owner;
    if (this.#queueHead === undefined && !writer.congested) {
      writer.headers(this.id, fields, end);
      if (end) this.#onEndSent();
    } else {
      this.#enqueueWrite({ fields, bytes: EMPTY, end, next: undefined });
      this.schedule();
    }
  }

  write(bytes: Uint8Array, end: boolean, prefix: Uint8Array = EMPTY): boolean {
    if (this.closed || this.#wroteEnd) return true;
    this.#wroteEnd = end;
    const { writer, flow, limits, isServer } = this.#owner;
    if (
      this.#queueHead === undefined && !writer.congested &&
      prefix.length + bytes.length <= this.#sendCapacity()
    ) {
      this.#sendData(prefix, bytes, end);
      if (end) this.#onEndSent();
      return true;
    }
    const hasCapacity = !isServer || flow.outbound.makeRoom(0, flow.now);
    if (this.closed) return true;
    if (!hasCapacity) {
      this.fail(
        ErrorCode.ENHANCE_YOUR_CALM,
        `more than ${limits.maxHeld} bytes of responses wait for the client`,
      );
      return true;
    }
    if (prefix.length > 0) {
      this.#enqueueWrite({ fields: undefined, bytes: prefix.slice(), end: false, next: undefined });
    }
    this.#enqueueWrite({ fields: undefined, bytes, end, next: undefined });
    this.schedule();
    flow.resume();
    return this.#queueHead === undefined;
  }

  #sendCapacity(): number {
    return Math.max(0, Math.min(this.sendWindow, this.#owner.flow.sendWindow, MAX_BYTES_PER_ROUND));
  }

  #sendData(prefix: Uint8Array, bytes: Uint8Array, end: boolean): void {
    const { writer, flow, floodGuard } = this.#owner;
    const size = prefix.length + bytes.length;
    this.sendWindow -= size;
    flow.sendWindow -= size;
    this.#lastSentAt = flow.now;
    floodGuard.addToken();
    writer.data(this.id, prefix, bytes, end);
  }

  #enqueueWrite(item: QueuedWrite): void {
    this.#owner.flow.outbound.bytes += item.bytes.length;
    if (this.#queueTail === undefined) {
      this.#queueHead = item;
      this.#lastSentAt = this.#owner.flow.now;
    } else this.#queueTail.next = item;
    this.#queueTail = item;
  }

  /** Joins the connection's waiting senders, unless the stream has nothing to send or waits for its own window. */
  schedule(): void {
    if (this.#queueHead === undefined) return;
    if (this.sendWindow > 0 || this.#queueHead.bytes.length === 0) this.#owner.flow.senders.add(this);
  }

  resume(): void {
    const { writer, flow } = this.#owner;
    let capacity = this.#sendCapacity();
    for (let item = this.#queueHead; item !== undefined; item = this.#queueHead = item.next) {
      const { fields, bytes, end } = item;
      const size = Math.min(bytes.length, capacity);
      capacity -= size;
      flow.outbound.bytes -= size;
      item.bytes = bytes.subarray(size);
      if (size < bytes.length) {
        if (size > 0) this.#sendData(EMPTY, bytes.subarray(0, size), false);
        return this.schedule();
      }
      if (fields !== undefined) writer.headers(this.id, fields, end);
      else if (size > 0 || end) this.#sendData(EMPTY, bytes, end);
      if (end) {
        this.#onEndSent();
        break;
      }
    }
    this.#queueHead = this.#queueTail = undefined;
    this.events?.writable();
  }

  #onEndSent(): void {
    this.#sentEnd = true;
    if (this.ended) this.#close(undefined);
    // Reset the stream without an error: the response is complete, so the client can stop sending its request (RFC 9113
    // §8.1).
    else if (this.#owner.isServer) this.#close(ErrorCode.NO_ERROR);
  }

  reset(code: number): void {
    this.#close(code);
  }

  expectReset(): void {
    this.#owner.floodGuard.addToken();
  }

  /** Resets the stream, and notifies its listener. */
  fail(code: number, reason: string): void {
    this.#close(code);
    this.events?.aborted(code, reason);
  }

  /**
   * Closes the stream without sending a reset, and notifies its listener. Called when the peer has reset the stream, or
   * the connection is lost.
   */
  abort(code: number | undefined, reason: string): void {
    this.#close(undefined);
    this.events?.aborted(code, reason);
  }

  #close(code: number | undefined): void {
    if (this.closed) return;
    this.closed = true;
    const { flow } = this.#owner;
    flow.inbound.bytes -= this.available;
    this.#stopWanting();
    if (this.#queueHead !== undefined) flow.senders.delete(this);
    for (let item = this.#queueHead; item !== undefined; item = item.next) {
      flow.outbound.bytes -= item.bytes.length;
    }
    this.#queueHead = this.#queueTail = undefined;
    this.#owner.remove(this.id, code);
  }
}
