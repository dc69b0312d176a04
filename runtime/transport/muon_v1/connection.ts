/**
 * A muon.v1 connection over a socket.
 *
 * @module
 */

import type { PackingLimits } from "../../codec/codec.ts";
import type { MuonError } from "../../base/model/errors.ts";
import type { MessageSocket, MessageSocketEvents, Peer } from "../../base/http/host.ts";
import type { System } from "../../base/system/platform.ts";
import type { Backlog } from "../../base/util/backlog.ts";
import { type TimerWheel, WheelTimer } from "../../base/util/timer_wheel.ts";
import type {
  CallHandle,
  ClientStream,
  Connection,
  ReplySink,
  RequestHeader,
  Silence,
} from "../transport.ts";
import { Outbound } from "./client_stream.ts";
import { statusNumber } from "./frames.ts";
import { Idle, type IdleContext } from "./idle.ts";
import { untilAborted } from "../../base/util/async.ts";
import { LazyPromise } from "../../base/util/lazy_promise.ts";
import { packingForPeer } from "./packing.ts";
import type { Wire } from "./sender.ts";
import { Session, type SessionOptions } from "./session.ts";
import type { SilenceWatch } from "./silence_watch.ts";

/** What the connections of one transport share. */
export interface ConnectionContext extends Pick<SessionOptions, "wheel" | "options" | "agent" | "node"> {
  /** Clock, event loop, and the source of random trace ids. */
  readonly system: Pick<System, "clock" | "platform" | "entropy">;
}

/** Options of one {@link MuonConnection}. */
export interface MuonConnectionOptions
  extends Pick<SessionOptions, "dialler" | "peer" | "accept" | "backlog" | "find"> {
  /** Called when the socket is closed. @default {none} */
  readonly gone?: ((connection: MuonConnection) => void) | undefined;
  /**
   * Lets the process exit while no call is open. Only for connections that accept no calls.
   *
   * @default {the connection keeps the process alive}
   */
  readonly idling?: IdleContext | undefined;
  /** Runs the timer that watches for silence. @default {it is not watched} */
  readonly watching?: TimerWheel | undefined;
}

/** A {@link Connection} that speaks muon.v1 over a socket. */
export class MuonConnection implements Connection {
  readonly #session: Session;
  readonly #wire: SocketWire;
  readonly #gone: ((connection: MuonConnection) => void) | undefined;
  readonly #idle: Idle | undefined;
  /** The first 8 bytes of the trace ids, if this side opened the connection. They name it in PROGRESS. */
  readonly #trace: Uint8Array | undefined;
  readonly #watching: TimerWheel | undefined;
  #watch: SilenceWatch | undefined;
  #packing: PackingLimits | undefined;

  /** @param socket Sends and receives the messages. Nothing listens to it yet. */
  constructor(socket: MessageSocket, context: ConnectionContext, from: MuonConnectionOptions) {
    this.#gone = from.gone;
    this.#watching = from.watching;
    this.#trace = from.dialler ? context.system.entropy.fill(new Uint8Array(8)) : undefined;
    const wire = this.#wire = new SocketWire(socket, context);
    this.#session = new Session({
      ...context,
      ...from,
      clock: context.system.clock,
      prompt: context.system.platform.prompt ?? false,
      trace: this.#trace,
      wire,
    });
    if (from.idling !== undefined && socket.hold !== undefined) {
      this.#idle = new Idle(socket, this, from.idling);
    }
    wire.listen(this, this.#session);
  }

  get peer(): Peer {
    return this.#session.peer;
  }

  get isMuon(): boolean {
    return true;
  }

  get reachesOneProcess(): boolean {
    return true;
  }

  get inflight(): number {
    return this.#session.inflight;
  }

  get load(): number {
    return this.#session.load;
  }

  get greeting(): Promise<void> {
    return this.#session.greeting;
  }

  /** Counts the received bytes that wait for their readers. */
  get backlog(): Backlog {
    return this.#session.holdings.backlog;
  }

  /** Number of open calls that the peer made. */
  get serving(): number {
    return this.#session.serving;
  }

  get derivesTrace(): boolean {
    return this.#session.trace !== "";
  }

  get packing(): PackingLimits | undefined {
    return this.#packing ??= packingForPeer(this.#session);
  }

  get accepting(): boolean {
    return this.#session.accepting;
  }

  get peerStops(): boolean {
    return this.#session.peerStops;
  }

  get closed(): Promise<MuonError | undefined> {
    return this.#session.closed;
  }

  /** Number of messages received. */
  get received(): number {
    return this.#session.received;
  }

  /** Whether the trace ids of the connection's calls begin with these hex digits. */
  hasTrace(trace: string): boolean {
    return this.#session.trace.startsWith(trace);
  }

  get silent(): boolean {
    return this.#watch?.isSilent === true;
  }

  /** A PING follows a call that gets no response, so a peer that is not silent has read the call. */
  hasAccepted(call: CallHandle | ClientStream): boolean {
    return call instanceof Outbound && call.isSent && !call.unsent && !this.silent;
  }

  onSilence(listener: (silence: Silence) => void): void {
    const wheel = this.#watching;
    if (wheel === undefined) return;
    this.#watch ??= this.#session.watch({ wheel, listener, askProgress: (over) => this.#askProgress(over) });
  }

  #askProgress(over: Connection): Promise<number | undefined> {
    if (!(#session in over) || over.#session.over || this.#trace === undefined) {
      return Promise.resolve(undefined);
    }
    over.#idle?.use();
    return over.#session.progress.ask(this.#trace);
  }

  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle {
    this.#idle?.use();
    this.#watch?.called();
    return this.#session.unary(head, body, sink);
  }

  open(head: RequestHeader, signal?: AbortSignal): ClientStream {
    this.#idle?.use();
    this.#watch?.called();
    return this.#session.open(head, signal);
  }

  /** As {@link Session.announceRenewal}. */
  announceRenewal(): void {
    this.#session.announceRenewal();
  }

  /** Refuses a new connection. The peer gets the reason. */
  async turnAway(reason: string): Promise<void> {
    await this.#session.drain({ status: statusNumber("resource_exhausted"), text: reason });
    await this[Symbol.asyncDispose]();
  }

  async drain(signal?: AbortSignal): Promise<void> {
    let drained = this.#session.drain();
    // A busy caller must read GOAWAY and its last responses before the connection can be reset.
    if (this.#wire.closesEarly) drained = drained.then(() => this.#session.confirm());
    await untilAborted(drained, signal).catch((error) => {
      if (!signal?.aborted) throw error;
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#idle?.closing();
    this.#session.close();
    await this.#wire.gone;
  }

  /** Called when the socket is closed. */
  lost(code: number, reason: string): void {
    this.#idle?.closed();
    this.#gone?.(this);
    this.#session.lost(code, reason);
  }
}

/** Terminates the socket if the peer does not close its side in time. */
class Patience extends WheelTimer {
  readonly #socket: MessageSocket;

  constructor(socket: MessageSocket) {
    super();
    this.#socket = socket;
  }

  fire(): void {
    this.#socket.terminate();
  }
}

/** Connects the session with the socket, in both directions. */
class SocketWire implements Wire, MessageSocketEvents {
  readonly #socket: MessageSocket;
  readonly #context: ConnectionContext;
  #connection: MuonConnection | undefined;
  /** `undefined` before `listen`, and after the socket is closed. */
  #session: Session | undefined;
  #gone: LazyPromise<void> | undefined;
  /** Started when this side closes the socket. */
  #patience: Patience | undefined;

  constructor(socket: MessageSocket, context: ConnectionContext) {
    this.#socket = socket;
    this.#context = context;
  }

  static #flush(wire: SocketWire): void {
    wire.#session?.flush();
  }

  /** Starts to pass the socket's events to the connection and its session. */
  listen(connection: MuonConnection, session: Session): void {
    this.#connection = connection;
    this.#session = session;
    this.#socket.listen(this);
  }

  /** Resolves when the socket is closed. */
  get gone(): Promise<void> {
    this.#gone ??= new LazyPromise();
    if (this.#session === undefined) this.#gone.resolve();
    return this.#gone.promise;
  }

  get buffered(): number {
    return this.#socket.buffered;
  }

  get closesEarly(): boolean {
    return this.#socket.closesEarly === true;
  }

  get copies(): boolean {
    return this.#socket.copies;
  }

  send(batch: Uint8Array): void {
    this.#socket.send(batch);
  }

  wake(): void {
    this.#context.system.platform.endOfTurn(SocketWire.#flush, this);
  }

  end(code: number, reason: string): void {
    const { wheel, system, options } = this.#context;
    this.#patience ??= new Patience(this.#socket);
    wheel.set(this.#patience, system.clock.now() + options.patience);
    this.#socket.close(code, reason);
  }

  message(data: Uint8Array): void {
    this.#session?.receive(data);
  }

  drain(): void {
    this.#session?.drained();
  }

  close(code: number, reason: string): void {
    if (this.#patience !== undefined) this.#context.wheel.cancel(this.#patience);
    this.#session = undefined;
    this.#connection?.lost(code, reason);
    this.#gone?.resolve();
  }
}
