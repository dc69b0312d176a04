/**
 * The server's side of an HTTP/2 connection.
 *
 * @module
 */

import type { Timer } from "../../system/clock.ts";
import { mayHaveWaitingCalls, RENEWAL_PAUSE } from "../connection_times.ts";
import type { ByteSocket } from "../host.ts";
import { hasAt, utf8 } from "../../util/bytes.ts";
import { GOAWAY_DATA, Http2Connection, type Http2Options } from "./connection.ts";
import { ErrorCode, protocolError } from "./errors.ts";
import { contentLength, type DecodedField, kindOfList } from "./fields.ts";
import { MAX_STREAM_ID } from "./frames.ts";
import { Http2Stream } from "./stream.ts";

/** How long a connection without streams stays open, in ms. muon's clients close their idle connections earlier. */
const IDLE_TIMEOUT = 900_000;
/** How long a connection stays open if the client has not sent its settings, in ms. */
const HANDSHAKE_TIMEOUT = 10_000;
/** How long a client has to confirm that it has seen the GOAWAY of a shutdown, in ms. */
const GOAWAY_ACK_TIMEOUT = 1_000;
/**
 * How long a client has to confirm a GOAWAY that only renews the connection, in ms. The time is long because nothing
 * waits for a renewal.
 */
const RENEWAL_ACK_TIMEOUT = 30_000;
/**
 * How many bytes of a request are discarded after its response is complete, and for how long. Beyond either limit, the
 * stream is reset.
 */
const DISCARD_LIMITS = { bytes: 8_388_608, ms: 10_000 };
const SHUTDOWN_PING = utf8("shutdown");

/** Options of {@link ServerConnection}. */
export interface ServerConnectionOptions extends Http2Options {
  /** Handles a request. */
  readonly serve: (stream: Http2Stream) => void;
  /** Age of the connection at which the server asks the client to reconnect, in ms. @default {none} */
  readonly age?: number | undefined;
  /** Called once, when the connection is closed. */
  readonly closed: () => void;
}

/** Accepts the streams that a client opens. */
export class ServerConnection extends Http2Connection {
  readonly #options: ServerConnectionOptions;
  /**
   * The streams that were opened in the current chunk. They are served after the whole chunk is read, when most of them
   * have their complete body.
   */
  #newStreams: Http2Stream[] = [];
  /** Time until the connection is closed if it has no streams, in ms. */
  #idleTimeLeft = HANDSHAKE_TIMEOUT;
  #hasReceivedSettings = false;
  #shutdown: PromiseWithResolvers<void> | undefined;
  #confirmationTimer: Timer | undefined;
  #renewalTimer: Timer | undefined;
  /** The debug data of GOAWAY. */
  #goAwayReason = "";

  constructor(socket: ByteSocket, options: ServerConnectionOptions) {
    super(socket, options, "server");
    this.#options = options;
    if (options.age !== undefined) this.#renewAfter(options.age);
  }

  onHeaders(id: number, fields: readonly DecodedField[] | undefined, end: boolean): void {
    const isNew = id > this.lastId && id % 2 === 1;
    const existingStream = isNew ? undefined : this.find(id);
    if (isNew) this.lastId = id;
    else if (existingStream === undefined) {
      if (id > this.lastReset) throw protocolError(`stream ${id} is closed`);
      return this.onIgnored();
    }
    if (fields === undefined) {
      return this.reject(id, ErrorCode.ENHANCE_YOUR_CALM, "the headers are too large");
    }
    if (existingStream !== undefined) return this.onTrailers(existingStream, fields, end);
    if (kindOfList(fields) !== "request") {
      return this.reject(id, ErrorCode.PROTOCOL_ERROR, "the headers are malformed");
    }
    if (!this.accepting || this.streams.size >= this.limits.maxStreams) {
      return this.reject(id, ErrorCode.REFUSED_STREAM, "no further streams are accepted");
    }
    const stream = new Http2Stream(this, id);
    stream.headers = fields;
    stream.remainingContentLength = contentLength(fields);
    this.streams.set(this.lastAccepted = id, stream);
    this.#newStreams.push(stream);
    this.#idleTimeLeft = IDLE_TIMEOUT;
    this.deliver(stream, end);
  }

  protected onChunk(): void {
    const newStreams = this.#newStreams;
    if (newStreams.length === 0) return;
    this.#newStreams = [];
    for (const stream of newStreams) if (!stream.closed) this.#options.serve(stream);
  }

  override remove(id: number, code: number | undefined): void {
    const stream = code === ErrorCode.NO_ERROR ? this.streams.get(id) : undefined;
    if (stream?.discardsRest) this.#discardRest(stream);
    else super.remove(id, code);
  }

  /**
   * Discards the rest of a request whose response is complete, because curl and httpx lose the response if the stream
   * is reset while they send.
   *
   * A new stream object receives the data, so that a reader of the original stream cannot mistake a part of the body
   * for all of it. The new stream does not check `content-length`, because clients that see an error end their request
   * early.
   */
  #discardRest({ id, headers, receiveWindow }: Http2Stream): void {
    const discardStream = new Http2Stream(this, id);
    discardStream.headers = headers;
    discardStream.receiveWindow = receiveWindow;
    const resetStream = () => discardStream.fail(ErrorCode.NO_ERROR, "the response is complete");
    const timer = this.#options.clock.after(DISCARD_LIMITS.ms, resetStream);
    let length = 0;
    discardStream.events = {
      readable() {
        length += discardStream.read(discardStream.available).length;
        if (discardStream.ended) discardStream.abort(undefined, "the request is complete");
        else if (length > DISCARD_LIMITS.bytes) resetStream();
      },
      writable() {},
      aborted: () => timer.cancel(),
    };
    this.streams.set(id, discardStream);
    // Opens the window, which the unread part of the body may have used up.
    discardStream.read(0);
  }

  override onSettings(settings: ReadonlyMap<number, number>): void {
    super.onSettings(settings);
    if (!this.#hasReceivedSettings) this.#idleTimeLeft = IDLE_TIMEOUT;
    this.#hasReceivedSettings = true;
  }

  /** Ignores the client's GOAWAY, which concerns only pushed streams. The client closes the connection itself. */
  onGoAway(): void {
    this.onIgnored();
  }

  /**
   * Shuts down gracefully: asks the client to open no more streams, serves the streams that are in transit, and closes
   * after the last stream. Resolves when no further stream is accepted. Source:
   * {@link https://www.rfc-editor.org/rfc/rfc9113#section-6.8 | RFC 9113 §6.8}.
   */
  async goAway(): Promise<void> {
    // If a renewal has already sent GOAWAY, send it again with the shorter timeout of a shutdown.
    const isRenewing = this.#goAwayReason === GOAWAY_DATA.maxAge;
    this.#goAwayReason = "";
    if (this.accepting && (this.#shutdown === undefined || isRenewing)) {
      this.#sendFirstGoAway(GOAWAY_ACK_TIMEOUT);
    }
    await this.#shutdown?.promise;
  }

  #renewAfter(ms: number): void {
    this.#renewalTimer = this.#options.clock.after(ms, () => {
      if (this.#shutdown !== undefined) return;
      if (mayHaveWaitingCalls(this.streams.size, this.limits.maxStreams)) {
        return this.#renewAfter(RENEWAL_PAUSE);
      }
      this.#goAwayReason = GOAWAY_DATA.maxAge;
      this.#sendFirstGoAway(RENEWAL_ACK_TIMEOUT);
    });
  }

  /**
   * Sends the first GOAWAY, which refuses no stream, and a ping. The client has `confirmationTimeout` ms to confirm by
   * responding to the ping.
   */
  #sendFirstGoAway(confirmationTimeout: number): void {
    this.#shutdown ??= Promise.withResolvers();
    this.writer.goAway(MAX_STREAM_ID, ErrorCode.NO_ERROR, this.#goAwayReason);
    this.writer.ping(SHUTDOWN_PING, false);
    this.#confirmationTimer?.cancel();
    this.#confirmationTimer = this.#options.clock.after(confirmationTimeout, () => this.#stopAccepting());
  }

  override onPing(payload: Uint8Array, ack: boolean): void {
    super.onPing(payload, ack);
    if (!ack || this.#shutdown === undefined || !hasAt(payload, 0, SHUTDOWN_PING, payload.length)) return;
    // Stop accepting only at the end of the tick. Clients send acknowledgements before other queued frames, so requests
    // may follow in the same chunk.
    this.#options.platform.endOfTurn(() => this.#stopAccepting());
  }

  #stopAccepting(): void {
    if (!this.accepting) return;
    this.writer.goAway(this.lastAccepted, ErrorCode.NO_ERROR, this.#goAwayReason);
    this.closeWhenIdle();
    this.#shutdown?.resolve();
  }

  protected override tick(): void {
    super.tick();
    if (this.streams.size === 0 && (this.#idleTimeLeft -= this.tickTime) <= 0) void this.goAway();
  }

  protected onClose(): void {
    this.#confirmationTimer?.cancel();
    this.#renewalTimer?.cancel();
    this.#shutdown?.resolve();
    this.#options.closed();
  }
}
