/**
 * An HTTP/2 connection as a state machine. The socket and the clock are passed in, so it runs the same on every
 * runtime and in simulations. This file has what clients and servers share.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113 | RFC 9113}.
 *
 * @module
 */

import type { Clock, Timer } from "../../system/clock.ts";
import type { ConnectionTimes } from "../connection_times.ts";
import type { ByteSocket } from "../host.ts";
import type { Platform } from "../../system/platform.ts";
import type { Backlog, Holder } from "../../util/backlog.ts";
import { ConnectionError, ErrorCode, nameOfCode, protocolError } from "./errors.ts";
import { type DecodedField, kindOfList } from "./fields.ts";
import { FlowControl } from "./flow_control.ts";
import { type FrameHandler, FrameReader } from "./frame_reader.ts";
import { FrameWriter } from "./frame_writer.ts";
import { MAX_WINDOW, Setting } from "./frames.ts";
import { FloodGuard, type Http2Limits } from "./limits.ts";
import type { Http2Stream, StreamOwner } from "./stream.ts";

/**
 * Interval at which a connection checks whether its peer is silent, in ms. Short keepalive settings shorten the
 * interval.
 */
export const KEEPALIVE_CHECK_INTERVAL = 5_000;
/**
 * How long a peer with open streams may be silent before it gets a ping, in ms, by the kind of peer. The time is long
 * for a server, because gRPC servers disconnect clients that ping more often.
 */
const KEEPALIVE_TIMES = { muon: 10_000, client: 60_000, server: 300_000 };
/** How long a peer has to respond to a ping, in ms. The same as in gRPC's libraries. */
const PING_TIMEOUT = 20_000;
/**
 * How long a peer has to close its side after we have closed ours, in ms: `buffered` if a graceful close leaves unsent
 * bytes in the socket, otherwise `sent`. Closing both sides at once could discard our last frames.
 */
const CLOSE_TIMEOUTS = { sent: 1_000, buffered: 30_000 };
/** Maximum number of frames that may queue up for a peer that does not read. */
const MAX_QUEUED_FRAMES = 100_000;
/**
 * Number of tokens that a SETTINGS frame costs in the flood guard, where other frames cost one. It costs more because
 * it affects every stream.
 */
const SETTINGS_FLOOD_COST = 50;

/**
 * The map of streams is replaced with a copy after about this many streams have closed. On V8, a long-lived map with
 * many deletions is expensive for the garbage collector. Replacing it saves a third of the CPU time of small calls.
 */
const STREAM_MAP_REBUILD_THRESHOLD = 256;

/** Debug data of GOAWAY, as gRPC's libraries send it: the connection has its maximum age, or its client pings too often. */
export const GOAWAY_DATA = { maxAge: "max_age", tooManyPings: "too_many_pings" } as const;

/** Options of a connection. */
export interface Http2Options {
  /** The clock for keepalive and flood detection. */
  readonly clock: Clock;
  /** Runs code at the end of the current tick of the event loop. */
  readonly platform: Pick<Platform, "endOfTurn">;
  /** Limits on the connection's streams and memory. */
  readonly limits: Http2Limits;
  /** Overrides the default keepalive times. @default {none is set} */
  readonly connectionTimes?: ConnectionTimes | undefined;
  /**
   * A counter of unread bytes that this connection shares with other connections, so that `maxHeld` limits them
   * together. @default {the connection has its own counter}
   */
  readonly backlog?: Backlog | undefined;
  /** Called if a stream's listener throws. The connection then ends with INTERNAL_ERROR. */
  readonly report: (error: unknown) => void;
}

/** The base class with the logic that client and server connections share. */
export abstract class Http2Connection implements FrameHandler, StreamOwner {
  readonly isServer: boolean;
  readonly clock: Clock;
  readonly limits: Http2Limits;
  readonly writer: FrameWriter;
  readonly flow: FlowControl;
  readonly floodGuard: FloodGuard;
  /** The open streams by id. */
  streams: Map<number, Http2Stream> = new Map();
  /** Whether the peer is muon, with no proxy in between that speaks HTTP/2 itself. */
  peerIsMuon = false;
  /** Highest stream id that the client has used. */
  protected lastId = 0;
  /** Highest id of the peer's streams that this side may have processed. */
  protected lastAccepted = 0;
  /**
   * Highest stream id that this side has reset. Frames for closed streams up to this id are tolerated, because they may
   * have been in transit during the reset.
   */
  protected lastReset = 0;
  /** Time between two calls of {@link Http2Connection.tick}, in ms. */
  protected readonly tickTime: number;
  readonly #socket: ByteSocket;
  readonly #options: Http2Options;
  readonly #reader: FrameReader;
  readonly #unreadHolders = (): Holder[] =>
    Array.from(this.streams.values(), (stream) => stream.unreadHolder());
  #state: "open" | "draining" | "closed" = "open";
  #timer: Timer;
  #removalsSinceRebuild = 0;
  /** How long the peer has been silent, in ms. Only time with open streams counts. */
  #silentTime = 0;
  #lastIdAtLastReceive = 0;
  #silentTimeAtPing: number | undefined;

  constructor(socket: ByteSocket, options: Http2Options, role: "client" | "server") {
    const { clock, platform, limits } = this.#options = options;
    const isServer = this.isServer = role === "server";
    this.#socket = socket;
    this.clock = clock;
    this.limits = limits;
    this.floodGuard = new FloodGuard(clock, limits);
    this.#reader = new FrameReader(this, { server: isServer, maxHeaders: limits.maxHeaders });
    this.writer = new FrameWriter(socket, { platform, resume: () => this.flow.resume() });
    if (!isServer) this.writer.preface();
    this.writer.settings([
      isServer ? [Setting.MAX_CONCURRENT_STREAMS, limits.maxStreams] : [Setting.ENABLE_PUSH, 0],
      [Setting.INITIAL_WINDOW_SIZE, limits.window],
      [Setting.MAX_HEADER_LIST_SIZE, limits.maxHeaders],
      [Setting.MUON, 2],
    ]);
    this.flow = new FlowControl(this.writer, limits, options.backlog);
    this.flow.inbound.sources.add(this.#unreadHolders);
    this.flow.outbound.sources.add(() =>
      Array.from(this.streams.values(), (stream) => stream.unsentHolder())
    );
    const { keepaliveTime = Infinity, keepaliveTimeout = Infinity } = options.connectionTimes ?? {};
    this.tickTime = Math.min(KEEPALIVE_CHECK_INTERVAL, keepaliveTime / 4, keepaliveTimeout / 4);
    this.#timer = clock.after(this.tickTime, () => this.tick());
    socket.listen({
      data: (chunk) => this.receive(chunk),
      drain: () => this.writer.drained(),
      close: (reason) => this.terminate(reason),
    });
  }

  abstract onHeaders(id: number, fields: readonly DecodedField[] | undefined, end: boolean): void;
  abstract onGoAway(lastId: number, code: number, debug: string): void;
  /** Called after all frames of a received chunk have been handled. */
  protected abstract onChunk(): void;
  /** Called once, after all streams have ended. `reason` is `undefined` after a graceful shutdown. */
  protected abstract onClose(reason: string | undefined): void;

  /** Whether new streams may be opened. */
  get accepting(): boolean {
    return this.#state === "open";
  }

  /** Processes received bytes. They must not change afterwards. */
  receive(chunk: Uint8Array): void {
    if (this.#state === "closed") return;
    this.#silentTime = 0;
    this.#silentTimeAtPing = undefined;
    this.flow.now = this.clock.now();
    try {
      this.#reader.read(chunk);
      this.#lastIdAtLastReceive = this.lastId;
      this.flow.resume();
      this.onChunk();
      if (this.writer.backlog > MAX_QUEUED_FRAMES) {
        throw new ConnectionError(ErrorCode.ENHANCE_YOUR_CALM, "the peer sends frames but reads none");
      }
      this.writer.flush();
    } catch (error) {
      if (error instanceof ConnectionError) return this.close(error.code, error.message);
      this.close(ErrorCode.INTERNAL_ERROR, "internal error");
      this.#options.report(error);
    }
  }

  onData(id: number, bytes: Uint8Array, end: boolean, padding: number): void {
    const { length } = bytes;
    this.flow.received(length + padding);
    if (length === 0 && !end) this.floodGuard.spend("empty DATA frames");
    const stream = this.find(id);
    if (stream === undefined) {
      if (id > this.lastReset) this.reject(id, ErrorCode.STREAM_CLOSED, "DATA follows the end of the stream");
      return;
    }
    if (stream.ended) return this.reject(id, ErrorCode.STREAM_CLOSED, "DATA follows the end of the stream");
    if (stream.headers.length === 0) {
      return this.reject(id, ErrorCode.PROTOCOL_ERROR, "DATA precedes the headers");
    }
    if (length + padding > stream.receiveWindow) {
      return this.reject(id, ErrorCode.FLOW_CONTROL_ERROR, "DATA exceeds the window");
    }
    const hasCapacity = this.flow.inbound.makeRoom(length, this.flow.now);
    if (stream.closed) return;
    if (!hasCapacity) {
      const reason = `more than ${this.limits.maxHeld} bytes on the connection are not read`;
      return this.reject(id, ErrorCode.ENHANCE_YOUR_CALM, reason);
    }
    if (stream.remainingContentLength !== undefined) stream.remainingContentLength -= length;
    stream.receive(bytes, padding);
    this.deliver(stream, end);
  }

  /** Handles a header list that arrives on a stream that already has its headers. Such a list must be the trailers. */
  protected onTrailers(stream: Http2Stream, fields: readonly DecodedField[], end: boolean): void {
    if (stream.ended) {
      return this.reject(stream.id, ErrorCode.STREAM_CLOSED, "HEADERS follows the end of the stream");
    }
    if (!end || kindOfList(fields) !== "trailers") {
      return this.reject(stream.id, ErrorCode.PROTOCOL_ERROR, "the trailers are malformed");
    }
    stream.trailers = fields;
    this.deliver(stream, end);
  }

  /**
   * Notifies the stream's reader that a frame has arrived. Resets the stream instead if the body contradicts its
   * `content-length`.
   */
  protected deliver(stream: Http2Stream, end: boolean): void {
    const { remainingContentLength = 0 } = stream;
    if (remainingContentLength === 0 || (remainingContentLength > 0 && !end)) stream.received(end);
    else this.reject(stream.id, ErrorCode.PROTOCOL_ERROR, "the body does not match its content-length");
  }

  onReset(id: number, code: number): void {
    const stream = this.find(id);
    if (this.isServer) this.floodGuard.spend("resets");
    stream?.abort(code, `the peer reset the stream with ${nameOfCode(code)}`);
  }

  onSettings(settings: ReadonlyMap<number, number>): void {
    this.floodGuard.spend("SETTINGS frames", SETTINGS_FLOOD_COST);
    const { flow, writer } = this;
    this.peerIsMuon ||= settings.has(Setting.MUON);
    writer.encoder.limitTable(settings.get(Setting.HEADER_TABLE_SIZE) ?? Infinity);
    const windowChange = (settings.get(Setting.INITIAL_WINDOW_SIZE) ?? flow.initialWindow) -
      flow.initialWindow;
    flow.initialWindow += windowChange;
    for (const stream of this.streams.values()) {
      checkWindow(stream.sendWindow += windowChange);
      stream.schedule();
    }
    writer.settings();
  }

  onPing(payload: Uint8Array, ack: boolean): void {
    this.floodGuard.spend("pings");
    if (!ack) this.writer.ping(payload, true);
  }

  onWindowUpdate(id: number, increment: number): void {
    if (increment === 0) throw protocolError("a window update is 0");
    if (id === 0) return checkWindow(this.flow.sendWindow += increment);
    const stream = this.find(id);
    if (stream === undefined) return;
    if ((stream.sendWindow += increment) <= MAX_WINDOW) stream.schedule();
    else this.reject(id, ErrorCode.FLOW_CONTROL_ERROR, "the window is too large");
  }

  onIgnored(): void {
    this.floodGuard.spend("frames without effect");
  }

  /**
   * Returns a stream, or `undefined` if it is closed.
   *
   * @throws {ConnectionError} If the stream was never opened.
   */
  protected find(id: number): Http2Stream | undefined {
    if (id > this.lastId || id % 2 === 0) throw protocolError(`stream ${id} was not opened`);
    return this.streams.get(id);
  }

  /**
   * Resets a stream because of something that the peer has sent. The flood guard counts this like a reset by the peer,
   * because a client could provoke such resets instead of sending its own.
   */
  protected reject(id: number, code: number, reason: string): void {
    this.floodGuard.spend("invalid or refused streams");
    const stream = this.streams.get(id);
    if (stream === undefined) this.remove(id, code);
    else stream.fail(code, reason);
  }

  remove(id: number, code: number | undefined): void {
    this.streams.delete(id);
    if (++this.#removalsSinceRebuild > STREAM_MAP_REBUILD_THRESHOLD + this.streams.size) {
      this.streams = new Map(this.streams);
      this.#removalsSinceRebuild = 0;
    }
    if (code !== undefined) {
      this.lastReset = Math.max(this.lastReset, id);
      this.writer.reset(id, code);
    }
    if (this.#state === "draining") this.closeWhenIdle();
  }

  /** Allows no new streams, and closes the connection after the last stream has ended. */
  protected closeWhenIdle(): void {
    if (this.#state === "closed") return;
    this.#state = "draining";
    // Close at the end of the tick instead of at once, because the listener of the last stream has not been notified
    // yet.
    if (this.streams.size === 0) this.#options.platform.endOfTurn(() => this.close(ErrorCode.NO_ERROR));
  }

  /** Called every {@link Http2Connection.tickTime} ms until the connection is closed. */
  protected tick(): void {
    const defaultKeepaliveTime = this.peerIsMuon
      ? KEEPALIVE_TIMES.muon
      : this.isServer
      ? KEEPALIVE_TIMES.client
      : KEEPALIVE_TIMES.server;
    const { keepaliveTime = defaultKeepaliveTime, keepaliveTimeout = PING_TIMEOUT } =
      this.#options.connectionTimes ?? {};
    this.#timer = this.#options.clock.after(this.tickTime, () => this.tick());
    // Count silence only if streams are open, or were opened since the peer last sent something. The second case covers
    // a call that timed out between two ticks.
    if (this.streams.size === 0 && this.lastId === this.#lastIdAtLastReceive) return;
    this.#silentTime += this.tickTime;
    if (this.#silentTime > keepaliveTime && this.#silentTimeAtPing === undefined) {
      this.#silentTimeAtPing = this.#silentTime;
      this.writer.ping(new Uint8Array(8), false);
    } else if (this.#silentTime - (this.#silentTimeAtPing ?? Infinity) >= keepaliveTimeout) {
      this.terminate(`the peer did not respond to a ping within ${keepaliveTimeout} ms`);
    }
  }

  /** Sends GOAWAY and closes the connection. Open streams are aborted. */
  close(code: number, reason?: string): void {
    if (this.#state === "closed") return;
    const socket = this.#socket;
    this.writer.goAway(this.lastAccepted, code, reason);
    this.writer.flush();
    this.#timer.cancel();
    const closeTimeout = reason === undefined && socket.buffered > 0
      ? CLOSE_TIMEOUTS.buffered
      : CLOSE_TIMEOUTS.sent;
    this.#timer = this.#options.clock.after(closeTimeout, () => socket.terminate());
    socket.close();
    this.#end(reason);
  }

  /** Closes the socket at once. Open streams are aborted. */
  terminate(reason: string): void {
    this.#timer.cancel();
    this.#socket.terminate();
    if (this.#state !== "closed") this.#end(reason);
  }

  #end(reason: string | undefined): void {
    this.#state = "closed";
    this.flow.inbound.sources.delete(this.#unreadHolders);
    for (const stream of this.streams.values()) stream.abort(undefined, reason ?? "the connection is closed");
    this.onClose(reason);
  }
}

function checkWindow(size: number): void {
  if (size > MAX_WINDOW) throw new ConnectionError(ErrorCode.FLOW_CONTROL_ERROR, "the window is too large");
}
