/**
 * The state machine of one muon.v1 connection. It does no I/O: it receives messages and the time, and passes batches to
 * a {@link Wire}. See `contributing/protocol.md`.
 *
 * @module
 */

import { toHex } from "../../base/util/bytes.ts";
import type { MuonError, Where } from "../../base/model/errors.ts";
import type { Peer } from "../../base/http/host.ts";
import { LIMITS, limitsCaller } from "../../base/model/policy.ts";
import { renewalError } from "../../base/model/renewal.ts";
import type { Backlog, Holder } from "../../base/util/backlog.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { TimerWheel } from "../../base/util/timer_wheel.ts";
import { callTraceparent } from "../../base/model/trace.ts";
import type {
  CallHandle,
  CallHandler,
  ClientStream,
  RefusedCall,
  ReplySink,
  RequestHeader,
} from "../transport.ts";
import { STOPPED, unavailable } from "./errors.ts";
import * as frames from "./frames.ts";
import { InboundCall } from "./server_stream.ts";
import { Holdings, type InboxContext } from "./receive_stream.ts";
import { Keepalive, type KeepaliveContext } from "./keepalive.ts";
import { LazyPromise } from "../../base/util/lazy_promise.ts";
import type { WireOptions } from "./limits.ts";
import type { Outbound } from "./client_stream.ts";
import { Outgoing } from "./client_calls.ts";
import { packingFeatures } from "./packing.ts";
import { type FindConnection, Progress } from "./progress.ts";
import { ProtocolError, Reader } from "./reader.ts";
import { Receiver } from "./receiver.ts";
import { Sender, type Traffic, type Wire } from "./sender.ts";
import { Serving } from "./server_calls.ts";
import { SilenceWatch, type SilenceWatchOptions } from "./silence_watch.ts";

/** WebSocket close code: normal closure. */
const NORMAL = 1000;
/** WebSocket close code: going away. */
const AWAY = 1001;
/** WebSocket close code: protocol error. */
const BROKEN = 1002;
/** Longest close reason that is sent, in bytes. WebSocket allows 123. */
const MAX_CLOSE = 120;
/** As the last id in a GOAWAY, it refuses no call: the connection is renewed, and its node does not stop. */
const EVERY_CALL = Number.MAX_SAFE_INTEGER;
const INTERNAL = frames.statusNumber("internal");
const UNAVAILABLE = frames.statusNumber("unavailable");

/** Options of a {@link Session}. */
export interface SessionOptions {
  /** Whether this side opened the connection. */
  readonly dialler: boolean;
  /** The socket. */
  readonly wire: Wire;
  /** Limits of this side, and settings for sending. */
  readonly options: WireOptions;
  /** The clock. */
  readonly clock: Clock;
  /**
   * Whether a call is sent immediately if no other call is open. Otherwise it is sent at the end of the event-loop
   * turn.
   */
  readonly prompt: boolean;
  /** Timers for the deadlines. */
  readonly wheel: TimerWheel;
  /** The other side of the connection. */
  readonly peer: Peer;
  /** Handles the peer's calls. */
  readonly accept: CallHandler;
  /** Name of this program, for people to read. */
  readonly agent: string;
  /** Id of this side's node; may be empty. */
  readonly node: string;
  /**
   * 8 random bytes that start the trace ids of all calls on the connection. Only the side that opened the connection
   * sets them.
   */
  readonly trace?: Uint8Array | undefined;
  /** Counts the unread bytes of other connections to the peer, with which this one shares the limit `held`. */
  readonly backlog?: Backlog | undefined;
  /** Finds another connection of the same listener, for PROGRESS. @default {there is none} */
  readonly find?: FindConnection | undefined;
}

/** The muon.v1 protocol on one connection. */
export class Session implements InboxContext, KeepaliveContext, Traffic {
  /** The other side of the connection. */
  readonly peer: Peer;
  /** Writes frames. */
  readonly sender: Sender;
  /** Limits of this side, and settings for sending. */
  readonly options: WireOptions;
  /** The clock. */
  readonly clock: Clock;
  /** Timers for the deadlines. */
  readonly wheel: TimerWheel;
  /** Id of this side's first call. The side that opened the connection uses odd ids, the other side even ids. */
  readonly first: 1 | 2;
  /** As {@link SessionOptions.prompt}. */
  readonly prompt: boolean;
  /** Whether this side accepts no more calls. */
  leaving = false;
  /** Whether the peer's HELLO has arrived. */
  greeted = false;
  /** Seed of the traces of the connection's calls, for `callTraceparent`; empty until it is known. */
  trace: string;
  readonly #wire: Wire;
  readonly #keepalive: Keepalive;
  readonly #served: Serving;
  readonly #receiver: Receiver;
  readonly #backlog: Backlog | undefined;
  readonly #find: FindConnection | undefined;
  // The following fields are created on first use, because a process may have thousands of idle connections.
  #outgoing: Outgoing | undefined;
  #holdings: Holdings | undefined;
  #progress: Progress | undefined;
  #watch: SilenceWatch | undefined;
  #greeting: LazyPromise<void> | undefined;
  #closed: LazyPromise<MuonError | undefined> | undefined;
  #drained: LazyPromise<void> | undefined;
  #over: MuonError | undefined;
  /** Whether the connection was closed on purpose: by this side, or by the peer in an orderly shutdown. */
  #asked = false;
  /** When the last message arrived, in ms on the steady clock. */
  now = 0;
  /** Number of messages received. */
  received = 0;
  /** Whether new calls wait until the peer sends something. */
  doubted = false;
  /**
   * Set when the peer has sent GOAWAY and accepts no more calls: its reason, and whether it shuts down in an orderly
   * way.
   */
  #farewell: { readonly text: string; readonly orderly: boolean; readonly renews: boolean } | undefined;

  constructor(from: SessionOptions) {
    const { options, wire } = from;
    this.peer = from.peer;
    this.options = options;
    this.clock = from.clock;
    this.wheel = from.wheel;
    this.first = from.dialler ? 1 : 2;
    this.prompt = from.prompt;
    this.sender = new Sender(wire, options, this);
    this.#wire = wire;
    this.#backlog = from.backlog;
    this.#find = from.find;
    this.#served = new Serving(from.accept, options.maxStreams, this);
    this.#keepalive = new Keepalive(this);
    this.#receiver = new Receiver(this, { served: this.#served, keepalive: this.#keepalive });
    this.trace = from.trace === undefined ? "" : toHex(from.trace);
    this.sender.hello(
      {
        ...options,
        agent: from.agent,
        node: from.node,
        namespace: from.accept.namespace,
        realm: from.accept.realm,
        features: packingFeatures(from.accept),
      },
      from.trace,
    );
  }

  /**
   * Returns the `traceparent` of a call that has none in its metadata. Both sides derive the same one from the call's
   * id. Returns `undefined` if the start of the trace ids is not known.
   */
  traceparent(id: number): string | undefined {
    return this.trace === "" ? undefined : callTraceparent(this.trace, id);
  }

  /** Counts the received bytes that are kept in memory. */
  get holdings(): Holdings {
    return this.#holdings ??= new Holdings(this.options, { connection: this, backlog: this.#backlog });
  }

  /** Asks and answers PROGRESS. */
  get progress(): Progress {
    return this.#progress ??= new Progress(this.sender, this.#find);
  }

  /** Begins to watch for silence. Tell the result of each call that is made. */
  watch(options: SilenceWatchOptions): SilenceWatch {
    this.#watch = new SilenceWatch(this, options);
    if (this.over) this.#watch.stop();
    return this.#watch;
  }

  /** Returns the calls that may keep messages for their readers. */
  holders(): readonly Holder[] {
    return [...this.#outgoing?.calls ?? [], ...this.#served.calls];
  }

  /** Resolves when the peer's HELLO has arrived, or the connection is over. */
  get greeting(): Promise<void> {
    this.#greeting ??= new LazyPromise();
    if (this.greeted || this.over) this.#greeting.resolve();
    return this.#greeting.promise;
  }

  /** The share of the peer's `maxStreams` that is taken; 0 if the peer wants further calls to wait. */
  get load(): number {
    const { maxStreams } = this.greeted ? this.sender.peer : LIMITS;
    return limitsCaller(maxStreams) ? 0 : this.inflight / maxStreams;
  }

  /** Resolves when the connection is over: with the error, or with `undefined` if it was closed on purpose. */
  get closed(): Promise<MuonError | undefined> {
    this.#closed ??= new LazyPromise();
    if (this.#over !== undefined) this.#closed.resolve(this.#asked ? undefined : this.#over);
    return this.#closed.promise;
  }

  /** Number of open calls that this side made. */
  get inflight(): number {
    return this.#outgoing === undefined ? 0 : this.#outgoing.size;
  }

  /** Number of those calls that are not sent yet. */
  get waiting(): number {
    return this.#outgoing === undefined ? 0 : this.#outgoing.waiting;
  }

  /** Smoothed round-trip time of PING, in ms; `undefined` before the first PONG. */
  get rtt(): number | undefined {
    return this.#keepalive.rtt;
  }

  /** As {@link Keepalive.fastest}. */
  get fastest(): number {
    return this.#keepalive.fastest;
  }

  /** Number of handlers that still run although their call has ended early. */
  get abandoned(): number {
    return this.#served.abandoned;
  }

  /** Whether calls of the peer wait for a handler. */
  get holdsCallsBack(): boolean {
    return this.#served.hasWaiting;
  }

  /** Number of open calls that the peer made. */
  get serving(): number {
    return this.#served.size;
  }

  /**
   * Whether a large frame delays no other call: at most one call is open on the connection, and the peer responds fast.
   */
  get free(): boolean {
    return this.inflight + this.#served.size <= 1 && this.#keepalive.near;
  }

  /** Whether new calls can be made. */
  get accepting(): boolean {
    return this.#farewell === undefined && !this.leaving && this.#over === undefined;
  }

  /** Whether the connection is over. */
  get over(): boolean {
    return this.#over !== undefined;
  }

  /** Whether the peer has announced an orderly shutdown. */
  get peerStops(): boolean {
    return this.#farewell?.orderly === true && !this.#farewell.renews;
  }

  /** Returns the error for new calls, if none can be made. */
  get refusing(): MuonError | undefined {
    if (this.accepting) return undefined;
    if (this.#over !== undefined) return this.#over;
    const why = this.leaving
      ? "this end stops"
      : this.#farewell?.orderly === false
      ? this.#farewell.text
      : "the peer stops";
    return unavailable(`the connection to ${this.peer.address} takes no more calls: ${why}`);
  }

  /**
   * Call this before you make a call. If the connection may be lost, it sends a PING, and new calls wait until the peer
   * sends something. Returns whether calls start to wait now.
   */
  doubt(): boolean {
    if (this.doubted || !this.greeted || !this.accepting || !this.#keepalive.doubtful) return false;
    this.doubted = true;
    this.#keepalive.probe();
    return true;
  }

  /** Makes a call with one input. */
  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle {
    return this.outgoing.unary(head, body, sink);
  }

  /** Makes a call with a stream of inputs. */
  open(head: RequestHeader, signal?: AbortSignal): ClientStream {
    return this.outgoing.open(head, signal);
  }

  /** Processes a message from the peer. */
  receive(message: Uint8Array): void {
    if (this.#over !== undefined) return;
    const { unread } = this.options;
    // Responses need no credit. A peer that makes calls and never reads the responses must not fill this side's memory.
    if (this.sender.congested && this.#wire.buffered > unread) {
      return this.dead(`the peer sends and does not read: more than ${unread} bytes wait for it`);
    }
    this.now = this.clock.now();
    this.received++;
    this.#keepalive.heard = true;
    this.#watch?.heard();
    const corked = frames.isLoneCall(message) && this.sender.cork();
    const reader = new Reader(message);
    let fault: { readonly thrown: unknown } | undefined;
    while (reader.at < message.length && this.#over === undefined) {
      try {
        this.#receiver.read(reader, message.length);
      } catch (thrown) {
        if (thrown instanceof ProtocolError) return this.#break(thrown.message);
        // A sink threw, which it must not do. The frames of other calls are still processed.
        fault ??= { thrown };
      }
      reader.at = reader.end;
    }
    if (this.doubted) {
      this.doubted = false;
      this.#outgoing?.advance({ greeted: true, doubted: true });
    }
    // Send now if no open call could add its response in this event-loop turn.
    if (corked) this.sender.uncork(this.#served.size === 0);
    this.#settle();
    if (fault !== undefined) throw fault.thrown;
  }

  /** Sends the written frames. Called at the end of the event-loop turn in which {@link Wire.wake} was called. */
  flush(): void {
    if (this.#over !== undefined) return;
    this.sender.flush();
    this.#settle();
  }

  /** Called when the socket has sent its buffered data. */
  drained(): void {
    if (this.#over !== undefined) return;
    this.sender.drained();
    this.#settle();
  }

  /** Called when the socket is closed. */
  lost(code: number, reason: string): void {
    const { address } = this.peer;
    const text = this.#farewell?.text ?? reason;
    const why = text === "" ? "" : `: ${text}`;
    const error = unavailable(
      this.#farewell === undefined
        ? `the connection to ${address} was lost (code ${code})${why}`
        : `the peer ${address} closed the connection${why}`,
    );
    this.#end(error, this.#farewell?.orderly === true);
  }

  /** Ends every call with `unavailable` and closes the connection. */
  close(): void {
    if (this.#over !== undefined) return;
    if (!this.leaving) this.sender.goaway(this.#receiver.lastCall, 0, "closes");
    this.#served.stop(unavailable(STOPPED));
    this.sender.flush();
    this.#end(unavailable(`the connection to ${this.peer.address} was closed by this end`), true);
    this.#wire.end(this.leaving ? AWAY : NORMAL, "");
  }

  /**
   * Starts a graceful shutdown: neither side can make new calls, and calls that are not sent yet fail. Resolves when
   * all open calls are over.
   *
   * @param why The reason for the peer: a status number, or 0 for an orderly shutdown, and a text.
   */
  drain(why = { status: 0, text: "stops" }): Promise<void> {
    const drained = this.#drained ??= new LazyPromise();
    if (this.#over !== undefined) drained.resolve();
    else if (!this.leaving) {
      this.sender.goaway(this.#receiver.lastCall, why.status, why.text);
      this.leaving = true;
      this.#outgoing?.refuse(this.refusing!, Infinity);
    }
    return drained.promise;
  }

  /** Waits, for a limited time, until the peer has read everything that was sent. */
  async confirm(): Promise<void> {
    if (this.#over === undefined) await this.#keepalive.confirm();
  }

  /** Whether an id belongs to a call that this side made. */
  owns(id: number): boolean {
    return (id & 1) === (this.first & 1);
  }

  /** Passes a call to its handler. The input is complete, or a stream. */
  accept(call: InboundCall): void {
    this.#served.hand(call);
  }

  /** Called when a call has ended early and its handler still runs. */
  abandon(call: InboundCall): void {
    this.#served.abandon(call);
  }

  /** Called when such a handler has finished. */
  settled(call: InboundCall): void {
    this.#served.settled(call);
  }

  /** Called when a call is over. */
  leave(call: Outbound | InboundCall): void {
    this.wheel.cancel(call);
    if (call instanceof InboundCall) this.#served.remove(call);
    else this.outgoing.remove(call);
  }

  /** Replaces the object of a call whose response has begun. The deadline no longer applies. */
  replace(call: Outbound, by: Outbound): void {
    this.wheel.cancel(call);
    this.outgoing.replace(call, by);
  }

  /**
   * Closes the connection because the peer does not respond or does not read. The peer may only have been asleep, and
   * may make calls before it reads this. GOAWAY tells it which of those calls never ran.
   */
  dead(detail: string): void {
    if (this.#over !== undefined) return;
    if (!this.leaving) this.sender.goaway(this.#receiver.lastCall, UNAVAILABLE, detail);
    this.sender.flush();
    this.#end(unavailable(`the connection to ${this.peer.address} is dead: ${detail}`), false);
    this.#wire.end(AWAY, "");
  }

  /**
   * Called when the peer does not respond after a long silence. Calls that are not sent yet fail, so that they can be
   * retried on another connection. The connection is closed when the open calls are over.
   */
  mute(detail: string): void {
    this.#outgoing?.refuse(
      unavailable(`the connection to ${this.peer.address} is silent: ${detail}`),
      Infinity,
    );
    void this.drain().then(() => this.close());
  }

  /** Returns where a call goes, for its errors. */
  where(head: { readonly service?: string; readonly endpoint?: string }): Where {
    return {
      ...(head.service === undefined ? {} : { service: head.service }),
      ...(head.endpoint === undefined ? {} : { endpoint: head.endpoint }),
      ...(this.sender.peer.node === "" ? {} : { node: this.sender.peer.node }),
      address: this.peer.address,
    };
  }

  /** The calls that this side made. */
  get outgoing(): Outgoing {
    return this.#outgoing ??= new Outgoing(this);
  }

  /** Handles the peer's HELLO. */
  onHello(id: number, reader: Reader): void {
    if (this.greeted) throw new ProtocolError("a second HELLO came");
    if (id !== 0) throw new ProtocolError(`HELLO came on stream ${id}`);
    const before = this.sender.peer.window;
    // Only the side that opened the connection sets the trace. A value from the other side is ignored.
    const trace = frames.readHelloTrace(reader);
    const hello = frames.readHello(reader);
    this.trace ||= trace;
    this.sender.greet(hello);
    this.greeted = true;
    this.#outgoing?.greet(this.sender.peer.window - before);
    this.#keepalive.greet();
    this.#greeting?.resolve();
  }

  /** Tells the peer to make its next calls on a new connection. Calls that still arrive are served. */
  announceRenewal(): void {
    if (this.#over === undefined && !this.leaving) this.sender.goaway(EVERY_CALL, 0, "renews the connection");
  }

  /** Handles the peer's GOAWAY. */
  onGoaway(reader: Reader): void {
    const last = reader.varint();
    const status = reader.byte();
    const text = reader.text(Infinity, "a reason");
    // The second GOAWAY of a renewal looks like that of a stop.
    const renews = last === EVERY_CALL || this.#farewell?.renews === true;
    this.#farewell = { text, orderly: status === 0, renews };
    const error = last === EVERY_CALL
      ? renewalError("muon.wire")
      : unavailable(`the peer ${this.peer.address} takes no more calls: ${text}`);
    this.#outgoing?.refuse(error, last);
  }

  /** Reports a call that ended before its handler got it. */
  refused(call: Omit<RefusedCall, "peer" | "error">, error: MuonError): void {
    this.#served.refused({ ...call, peer: this.peer, error });
  }

  /** Closes the connection after a protocol error of the peer. */
  #break(detail: string): void {
    this.sender.goaway(this.#receiver.lastCall, INTERNAL, detail);
    this.sender.flush();
    this.#end(unavailable(`the peer ${this.peer.address} broke muon.v1: ${detail}`), false);
    // A close reason must be short, and valid UTF-8.
    this.#wire.end(BROKEN, detail.replaceAll(/[^\x20-\x7e]/g, "?").slice(0, MAX_CLOSE));
  }

  #end(error: MuonError, asked: boolean): void {
    if (this.#over !== undefined) return;
    this.#over = error;
    this.#asked = asked;
    this.#keepalive.stop();
    this.#watch?.stop();
    this.#progress?.stop();
    this.#outgoing?.end(error);
    this.#served.end(error);
    this.#holdings?.close();
    this.#greeting?.resolve();
    this.#drained?.resolve();
    this.#closed?.resolve(asked ? undefined : error);
  }

  #settle(): void {
    this.#served.advance();
    if (!this.leaving || this.inflight > 0 || this.#served.size > 0 || !this.sender.idle) return;
    this.#drained?.resolve();
  }
}
