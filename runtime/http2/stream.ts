/**
 * One stream of an HTTP/2 connection: its state, its buffers and its flow control.
 *
 * @module
 */

import type { Clock } from "../system/clock.ts";
import type { HeaderField, HttpStream, HttpStreamEvents } from "../system/host.ts";
import type { Holder } from "../util/backlog.ts";
import { EMPTY } from "../util/bytes.ts";
import { ErrorCode } from "./errors.ts";
import type { FlowControl, WaitingStream } from "./flow_control.ts";
import type { FrameWriter } from "./frame_writer.ts";
import type { FloodGuard, Http2Limits } from "./limits.ts";

/** Bytes that a stream sends before the next one has its turn. */
const QUANTUM = 262_144;
const NO_FIELDS: readonly HeaderField[] = [];

/** What a stream needs of its connection. */
export interface StreamOwner {
  /** Whether this side responds. */
  readonly isServer: boolean;
  /** The clock. */
  readonly clock: Clock;
  /** What the connection may cost. */
  readonly limits: Http2Limits;
  /** Writes the frames. */
  readonly writer: FrameWriter;
  /** Windows and memory that the streams share. */
  readonly flow: FlowControl;
  /** Counts frames without progress. */
  readonly floods: FloodGuard;
  /** Forgets a closed stream. With a code, sends RST_STREAM first. */
  remove(id: number, code: number | undefined): void;
}

/** Headers or data that wait to be sent. */
interface Queued {
  readonly fields: readonly HeaderField[] | undefined;
  bytes: Uint8Array;
  readonly end: boolean;
  next: Queued | undefined;
}

/** A stream. Its users see it as an {@link HttpStream}. The other members are for the connection. */
export class Http2Stream implements HttpStream, WaitingStream {
  readonly id: number;
  headers: readonly HeaderField[] = NO_FIELDS;
  trailers: readonly HeaderField[] | undefined = undefined;
  events: HttpStreamEvents | undefined = undefined;
  ended = false;
  closed = false;
  /** Bytes that the peer accepts. A new setting can make it negative. */
  sendWindow: number;
  /** Bytes that the peer may send. */
  receiveWindow: number;
  /** Bytes that `content-length` has announced and that have not arrived. */
  expected: number | undefined = undefined;
  /** Whether the client may go on sending after the response is complete. Otherwise the stream is reset at once. */
  discardsRest = false;
  readonly #owner: StreamOwner;
  /** Unread data is between `#from` and `#to`. Readers keep views, so no part is written twice. */
  #buffer = EMPTY;
  #from = 0;
  #to = 0;
  /** Unread bytes that the reader needs to go on; 0 if it does not wait. */
  #wanted = 0;
  #admitted = false;
  /** When data was last read, or arrived in an empty buffer. */
  #readAt = 0;
  /** When queued data was last sent, or began an empty queue. */
  #sentAt = 0;
  #first: Queued | undefined = undefined;
  #last: Queued | undefined = undefined;
  /** Whether the end was written. It may still be queued. */
  #wroteEnd = false;
  #sentEnd = false;

  constructor(owner: StreamOwner, id: number) {
    this.#owner = owner;
    this.id = id;
    this.sendWindow = owner.flow.initialWindow;
    this.receiveWindow = owner.limits.window;
  }

  get available(): number {
    return this.#to - this.#from;
  }

  /** Returns the stream as the holder of its unread data. */
  unreadHolder(): Holder {
    // A reader that waits for the rest of a message has not stalled. A complete response can no longer be aborted.
    const spared = this.#wanted > 0 || (this.ended && !this.#owner.isServer);
    return {
      stalledSince: this.available === 0 || spared ? Infinity : this.#readAt,
      shed: () => this.#shed("the stream is not read"),
    };
  }

  /** Returns the stream as the holder of its queued data. */
  unsentHolder(): Holder {
    return {
      stalledSince: this.#first !== undefined && this.sendWindow <= 0 ? this.#sentAt : Infinity,
      shed: () => this.#shed("the client does not read the stream"),
    };
  }

  #shed(why: string): void {
    if (this.closed) return;
    const reason = `${why}, and other streams need its room within ${this.#owner.limits.maxHeld} bytes`;
    this.#close(ErrorCode.ENHANCE_YOUR_CALM);
    // A closed stream can still be read, so it would keep its data.
    this.#buffer = EMPTY;
    this.#from = this.#to = 0;
    this.events?.aborted(ErrorCode.ENHANCE_YOUR_CALM, reason);
  }

  peek(offset: number): number {
    return this.#buffer[this.#from + offset]!;
  }

  read(count: number, skip = 0): Uint8Array {
    const bytes = this.#buffer.subarray(this.#from + skip, this.#from += skip + count);
    if (this.#from === this.#to) {
      this.#buffer = EMPTY;
      this.#from = this.#to = 0;
    }
    const { flow, clock } = this.#owner;
    this.#readAt = flow.inbound.tight ? clock.now() : flow.now;
    if (!this.closed) flow.inbound.bytes -= skip + count;
    this.#openWindow();
    return bytes;
  }

  want(count: number): void {
    if (count === this.#wanted || this.ended || this.closed) return;
    this.#stopWanting();
    this.#wanted = count;
    if (count > this.#owner.limits.window) this.#owner.flow.reserve(this, count);
    else this.#openWindow();
  }

  admit(): void {
    this.#admitted = true;
    this.#openWindow();
  }

  #stopWanting(): void {
    const wanted = this.#wanted;
    this.#wanted = 0;
    this.#admitted = false;
    if (wanted > this.#owner.limits.window) this.#owner.flow.release(this, wanted);
  }

  #openWindow(): void {
    if (this.ended || this.closed) return;
    const { limits: { window }, writer } = this.#owner;
    const granted = this.available + this.receiveWindow;
    const increment = (this.#admitted ? this.#wanted : window) - granted;
    if (increment <= 0 || (increment < window / 2 && granted >= this.#wanted)) return;
    this.receiveWindow += increment;
    writer.windowUpdate(this.id, increment);
  }

  /** Adds the content of a DATA frame. */
  receive(bytes: Uint8Array, padding: number): void {
    this.receiveWindow -= bytes.length + padding;
    this.#owner.flow.inbound.bytes += bytes.length;
    if (this.#to === 0 || this.#wanted > 0) this.#readAt = this.#owner.flow.now;
    // Most messages arrive in one frame, and are not copied. Further frames are: each view would keep a whole chunk.
    if (this.#to === 0) this.#buffer = bytes;
    else {
      if (this.#to + bytes.length > this.#buffer.length) this.#grow(this.available + bytes.length);
      this.#buffer.set(bytes, this.#to);
    }
    this.#to += bytes.length;
    if (this.#wanted > 0 && this.available >= this.#wanted) this.#stopWanting();
    if (padding > 0) this.#openWindow();
  }

  #grow(needed: number): void {
    const buffer = new Uint8Array(this.#admitted ? Math.max(needed, this.#wanted) : 2 * needed);
    buffer.set(this.#buffer.subarray(this.#from, this.#to));
    this.#buffer = buffer;
    this.#to -= this.#from;
    this.#from = 0;
  }

  /** Notifies the reader of a frame. */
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
    if (this.#first === undefined && !writer.congested) {
      writer.headers(this.id, fields, end);
      if (end) this.#endSent();
    } else {
      this.#enqueue({ fields, bytes: EMPTY, end, next: undefined });
      this.schedule();
    }
  }

  write(bytes: Uint8Array, end: boolean, prefix: Uint8Array = EMPTY): boolean {
    if (this.closed || this.#wroteEnd) return true;
    this.#wroteEnd = end;
    const { writer, flow, limits, isServer } = this.#owner;
    if (this.#first === undefined && !writer.congested && prefix.length + bytes.length <= this.#room()) {
      this.#sendData(prefix, bytes, end);
      if (end) this.#endSent();
      return true;
    }
    const fits = !isServer || flow.outbound.makeRoom(0, flow.now);
    if (this.closed) return true;
    if (!fits) {
      this.fail(
        ErrorCode.ENHANCE_YOUR_CALM,
        `more than ${limits.maxHeld} bytes of responses wait for the client`,
      );
      return true;
    }
    if (prefix.length > 0) {
      this.#enqueue({ fields: undefined, bytes: prefix.slice(), end: false, next: undefined });
    }
    this.#enqueue({ fields: undefined, bytes, end, next: undefined });
    this.schedule();
    flow.resume();
    return this.#first === undefined;
  }

  #room(): number {
    return Math.max(0, Math.min(this.sendWindow, this.#owner.flow.sendWindow, QUANTUM));
  }

  #sendData(prefix: Uint8Array, bytes: Uint8Array, end: boolean): void {
    const { writer, flow, floods } = this.#owner;
    const size = prefix.length + bytes.length;
    this.sendWindow -= size;
    flow.sendWindow -= size;
    this.#sentAt = flow.now;
    floods.earn();
    writer.data(this.id, prefix, bytes, end);
  }

  #enqueue(item: Queued): void {
    this.#owner.flow.outbound.bytes += item.bytes.length;
    if (this.#last === undefined) {
      this.#first = item;
      this.#sentAt = this.#owner.flow.now;
    } else this.#last.next = item;
    this.#last = item;
  }

  /** Joins the connection's waiting senders, unless the stream has nothing to send or waits for its own window. */
  schedule(): void {
    if (this.#first === undefined) return;
    if (this.sendWindow > 0 || this.#first.bytes.length === 0) this.#owner.flow.senders.add(this);
  }

  resume(): void {
    const { writer, flow } = this.#owner;
    let room = this.#room();
    for (let item = this.#first; item !== undefined; item = this.#first = item.next) {
      const { fields, bytes, end } = item;
      const size = Math.min(bytes.length, room);
      room -= size;
      flow.outbound.bytes -= size;
      item.bytes = bytes.subarray(size);
      if (size < bytes.length) {
        if (size > 0) this.#sendData(EMPTY, bytes.subarray(0, size), false);
        return this.schedule();
      }
      if (fields !== undefined) writer.headers(this.id, fields, end);
      else if (size > 0 || end) this.#sendData(EMPTY, bytes, end);
      if (end) {
        this.#endSent();
        break;
      }
    }
    this.#first = this.#last = undefined;
    this.events?.writable();
  }

  #endSent(): void {
    this.#sentEnd = true;
    if (this.ended) this.#close(undefined);
    // The response is complete, so the client can stop sending its request (RFC 9113 §8.1).
    else if (this.#owner.isServer) this.#close(ErrorCode.NO_ERROR);
  }

  reset(code: number): void {
    this.#close(code);
  }

  /** Resets the stream, and notifies its user. */
  fail(code: number, reason: string): void {
    this.#close(code);
    this.events?.aborted(code, reason);
  }

  /** The peer has reset the stream, or the connection is lost. */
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
    if (this.#first !== undefined) flow.senders.delete(this);
    for (let item = this.#first; item !== undefined; item = item.next) {
      flow.outbound.bytes -= item.bytes.length;
    }
    this.#first = this.#last = undefined;
    this.#owner.remove(this.id, code);
  }
}
