/**
 * The receiving half of a stream. It joins the parts of messages, queues messages for the reader, and sends credit to
 * the peer.
 *
 * @module
 */

import type { MuonError } from "../../base/model/errors.ts";
import type { Clock } from "../../base/system/clock.ts";
import { Backlog, type Holder } from "../../base/util/backlog.ts";
import { NOTHING, TAKE, type Takeable } from "../../base/util/map_stream.ts";
import { exhausted } from "./errors.ts";
import { OVERHEAD, type WireOptions } from "./limits.ts";
import { Reassembly } from "../../base/util/reassembly.ts";
import type { Sender } from "./sender.ts";
import { DISTANT, WindowBudget, WindowGrowth } from "./stream_window.ts";

/**
 * Short stream messages are not copied, so each keeps a whole socket message in memory. When a connection keeps more
 * than this many bytes in that way, further short messages are copied.
 */
const KEPT = 1_048_576;

/** What {@link Holdings} need of their connection. */
export interface HoldingConnection {
  /** When the last message arrived, in ms on the steady clock. */
  readonly now: number;
  /** Returns the calls that may keep messages for their readers. */
  holders(): Iterable<Holder>;
}

/**
 * Counts the received bytes that a connection keeps in memory: incomplete messages, and messages that wait for their
 * readers.
 */
export class Holdings {
  /** Counts the messages that wait for their readers. */
  readonly backlog: Backlog;
  /** How much the windows of the streams may grow. */
  readonly windows: WindowBudget;
  #partial = 0;
  #kept = 0;
  readonly #limits: Pick<WireOptions, "reassembly" | "held">;
  readonly #connection: HoldingConnection | undefined;
  readonly #holders = (): Iterable<Holder> => this.#connection?.holders() ?? [];

  /**
   * @param limits Most bytes of each kind.
   * @param options `backlog`: that of other connections, if this one shares their limit `held`.
   */
  constructor(
    limits: Pick<WireOptions, "reassembly" | "held"> & Partial<Pick<WireOptions, "window">>,
    options: { readonly connection?: HoldingConnection; readonly backlog?: Backlog | undefined } = {},
  ) {
    this.#limits = limits;
    this.#connection = options.connection;
    this.windows = new WindowBudget(limits);
    this.backlog = options.backlog ?? new Backlog(limits.held);
    this.backlog.sources.add(this.#holders);
  }

  /** Called when the connection is over. */
  close(): void {
    this.backlog.sources.delete(this.#holders);
  }

  /** Bytes of both kinds together. */
  get bytes(): number {
    return this.#partial + this.backlog.bytes;
  }

  /** Adds a part of an incomplete message. Returns an error if the limit is exceeded. */
  gather(bytes: number): MuonError | undefined {
    const { reassembly } = this.#limits;
    if (this.#partial + bytes > reassembly) {
      return exhausted(
        `the connection holds ${this.#partial} bytes of messages that are not whole, and may not hold ${bytes} more ` +
          `(limit reassembly ${reassembly})`,
      );
    }
    this.#partial += bytes;
    return undefined;
  }

  /** Removes an incomplete message, because it is now complete or was dropped. */
  gathered(bytes: number): void {
    this.#partial -= bytes;
  }

  /** Adds a message that waits for its reader. That may end stalled streams. Returns an error if it still does not fit. */
  hold(bytes: number): MuonError | undefined {
    const { backlog } = this;
    if (!backlog.makeRoom(bytes, this.#connection?.now ?? 0)) {
      return exhausted(
        `the connection holds ${backlog.bytes} bytes that are not read, and may not hold ${bytes} more ` +
          `(limit held ${backlog.limit})`,
      );
    }
    backlog.bytes += bytes;
    return undefined;
  }

  /** Removes messages that no longer wait. */
  release(bytes: number): void {
    this.backlog.bytes -= bytes;
  }

  /** Adds a socket message that is kept for the short messages in it. Returns `false` if the limit is exceeded. */
  keep(bytes: number): boolean {
    if (this.#kept + bytes > KEPT) return false;
    this.#kept += bytes;
    return true;
  }

  /** Removes socket messages that are no longer kept. */
  drop(bytes: number): void {
    this.#kept -= bytes;
  }
}

/** What the streams of a connection share. */
export interface InboxContext {
  /** Sends the credit. */
  readonly sender: Sender;
  /** Limits of this side. */
  readonly options: WireOptions;
  /** Counts the bytes in memory. */
  readonly holdings: Holdings;
  /** Number of socket messages received so far. */
  readonly received: number;
  /** The clock. */
  readonly clock: Clock;
  /** When the last message arrived, in ms on the steady clock. */
  readonly now: number;
  /** Shortest round trip to the peer so far, in ms. @default {0} */
  readonly fastest?: number;
}

/** Number of read messages after which they are removed from the queue's array. */
const COMPACT = 1_024;

interface Waiter {
  resolve(result: IteratorResult<Uint8Array, undefined>): void;
  reject(error: unknown): void;
}

/** The receiving half of a stream, for one reader. */
export class Inbox implements AsyncIterableIterator<Uint8Array, undefined>, Takeable<Uint8Array> {
  readonly #context: InboxContext;
  readonly #id: number;
  /** Called when the reader stops before the end. */
  readonly #owner: { left(): void } | undefined;
  /** Waiting messages, from index `#head` on. Empty when none waits. */
  #queue: (Uint8Array | undefined)[] = [];
  /** Credit that the peer gets back when each message is read. */
  #costs: number[] = [];
  #head = 0;
  #waiter: Waiter | undefined;
  #closed = false;
  #error: MuonError | undefined;
  #held = 0;
  /** When a message was last read or began an empty queue. */
  #movedAt = 0;
  /** The last socket message that is kept for the messages in it, and the bytes of all that are kept. */
  #message = -1;
  #kept = 0;
  /** Credit that the peer has used and not got back. */
  #spent = 0;
  /** Credit to give back that was not sent yet. */
  #owed = 0;
  /** Created with the first credit to a distant peer. */
  #growth: WindowGrowth | undefined;
  /** Parts of an incomplete message. */
  #parts: Reassembly | undefined;

  constructor(context: InboxContext, id: number, owner?: { left(): void }) {
    this.#context = context;
    this.#id = id;
    this.#owner = owner;
  }

  /** Whether the stream has ended. */
  get closed(): boolean {
    return this.#closed;
  }

  /** As {@link Holder.stalledSince}. */
  get stalledSince(): number {
    return this.#held > 0 ? this.#movedAt : Infinity;
  }

  /**
   * Receives a message or a part of one. A complete message goes to the reader, or into the queue.
   *
   * @returns An error if the call must end.
   */
  push(body: Uint8Array, more: boolean): MuonError | undefined {
    // The reader has stopped. Ignore messages that were still on their way.
    if (this.#closed) return undefined;
    if (this.#parts === undefined) {
      const window = this.#context.options.window + (this.#growth?.bytes ?? 0);
      if (this.#spent >= window) return exhausted(`the peer sent beyond its credit of ${window} bytes`);
      this.#spent += OVERHEAD;
    }
    this.#spent += body.length;
    const whole = this.gather(body, more);
    if (!(whole instanceof Uint8Array)) return whole;
    const cost = whole.length + OVERHEAD;
    const waiter = this.#waiter;
    if (waiter !== undefined) {
      this.#waiter = undefined;
      this.#give(cost);
      waiter.resolve({ done: false, value: whole });
      return undefined;
    }
    const refusal = this.#context.holdings.hold(whole.length);
    if (refusal !== undefined) return refusal;
    if (this.#held === 0) this.#movedAt = this.#context.now;
    this.#held += whole.length;
    // This stream was among those that were ended to make room.
    if (this.#closed) return void this.#release(whole.length);
    this.#queue.push(this.#lasting(whole));
    this.#costs.push(cost);
    return undefined;
  }

  /**
   * Receives a message or a part of one, and joins the parts.
   *
   * @returns The message when it is complete, or an error if the call must end.
   */
  gather(body: Uint8Array, more: boolean): Uint8Array | MuonError | undefined {
    const { options, holdings } = this.#context;
    const length = (this.#parts?.length ?? 0) + body.length;
    if (length > options.maxMessage) {
      return exhausted(`a message is larger than ${options.maxMessage} bytes, the most that is taken`);
    }
    if (!more && this.#parts === undefined) return body;
    if (more) {
      const refusal = holdings.gather(body.length);
      if (refusal !== undefined) return refusal;
      (this.#parts ??= new Reassembly()).add(body);
      return undefined;
    }
    const parts = this.#parts!;
    holdings.gathered(parts.length);
    this.#parts = undefined;
    parts.add(body);
    return parts.take();
  }

  /** Ends the stream. The reader still gets the waiting messages, and then the error, if there is one. */
  close(error?: MuonError): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#error = error;
    this.#growth?.close();
    if (this.#parts !== undefined) this.#context.holdings.gathered(this.#parts.length);
    this.#parts = undefined;
    if (this.#kept > 0) this.#copy();
    // The waiting messages no longer count for the connection: only the reader keeps them in memory.
    this.#release(this.#held);
    const waiter = this.#waiter;
    this.#waiter = undefined;
    if (waiter === undefined) return;
    if (error === undefined) waiter.resolve({ done: true, value: undefined });
    else waiter.reject(error);
  }

  /** Ends the stream and drops the waiting messages. */
  drop(error?: MuonError): void {
    this.#clear();
    if (this.#closed) this.#error = error;
    else this.close(error);
  }

  /** Returns the next message, if one waits. */
  [TAKE](): Uint8Array | typeof NOTHING {
    const head = this.#head;
    const value = this.#queue[head];
    if (value === undefined) {
      if (this.#growth !== undefined) this.#growth.readerWaited = true;
      return NOTHING;
    }
    const cost = this.#costs[head]!;
    this.#queue[head] = undefined;
    this.#head = head + 1;
    const context = this.#context;
    this.#movedAt = context.holdings.backlog.tight ? context.clock.now() : context.now;
    if (this.#head === this.#queue.length) this.#clear();
    else if (this.#head === COMPACT) this.#forget();
    this.#release(value.length);
    this.#give(cost);
    return value;
  }

  /** Returns the next message, or waits for it. */
  next(): Promise<IteratorResult<Uint8Array, undefined>> {
    const value = this[TAKE]();
    if (value !== NOTHING) return Promise.resolve({ done: false, value });
    if (this.#error !== undefined) return Promise.reject(this.#error);
    if (this.#closed) return Promise.resolve({ done: true, value: undefined });
    if (this.#waiter !== undefined) {
      return Promise.reject(new TypeError("A stream has one reader: a message is awaited already"));
    }
    return new Promise((resolve, reject) => {
      this.#waiter = { resolve, reject };
    });
  }

  /** Called when the reader stops. */
  return(): Promise<IteratorResult<Uint8Array, undefined>> {
    const early = !this.#closed;
    this.drop();
    if (early) this.#owner?.left();
    return Promise.resolve({ done: true, value: undefined });
  }

  /** Returns itself. */
  [Symbol.asyncIterator](): this {
    return this;
  }

  /**
   * Returns the message, or a copy of it, for the queue. A few short messages must not keep a much longer socket
   * message in memory.
   */
  #lasting(item: Uint8Array): Uint8Array {
    const { received, holdings } = this.#context;
    // Checked first, because reading `buffer` is slow on Bun.
    if (received === this.#message) return item;
    const { byteLength } = item.buffer;
    if (item.length * 2 >= byteLength) return item;
    if (!holdings.keep(byteLength)) return item.slice();
    this.#message = received;
    this.#kept += byteLength;
    return item;
  }

  /** Copies the waiting messages into one new buffer, because they may wait for a long time. */
  #copy(): void {
    const queue = this.#queue;
    let length = 0;
    for (let i = this.#head; i < queue.length; i++) length += queue[i]!.length;
    const own = new Uint8Array(length);
    let at = 0;
    for (let i = this.#head; i < queue.length; i++) {
      const item = queue[i]!;
      own.set(item, at);
      queue[i] = own.subarray(at, at += item.length);
    }
    this.#forgo();
  }

  #forgo(): void {
    if (this.#kept === 0) return;
    this.#context.holdings.drop(this.#kept);
    this.#message = -1;
    this.#kept = 0;
  }

  /** Removes read messages from the arrays, which would grow forever if the reader never catches up. */
  #forget(): void {
    this.#queue = this.#queue.slice(COMPACT);
    this.#costs = this.#costs.slice(COMPACT);
    this.#head = 0;
  }

  #clear(): void {
    this.#queue = [];
    this.#costs = [];
    this.#head = 0;
    this.#forgo();
  }

  #give(cost: number): void {
    if (this.#closed) return;
    this.#owed += cost;
    const { sender, options } = this.#context;
    if (this.#owed * 2 < options.window) return;
    const credit = this.#creditFor(this.#owed);
    this.#spent -= this.#owed;
    if (credit > 0) sender.credit(this.#id, credit);
    this.#owed = 0;
  }

  #creditFor(read: number): number {
    const { holdings: { windows }, clock, fastest: rtt = 0 } = this.#context;
    if (rtt < DISTANT) return read;
    const now = clock.now();
    return (this.#growth ??= new WindowGrowth(windows, now)).creditFor(read, { now, rtt });
  }

  #release(bytes: number): void {
    const released = Math.min(bytes, this.#held);
    this.#held -= released;
    this.#context.holdings.release(released);
  }
}
