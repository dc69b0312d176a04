/**
 * The server's side of an HTTP/2 connection.
 *
 * @module
 */

import type { Timer } from "../system/clock.ts";
import { mayHaveWaitingCalls, RENEWAL_PAUSE } from "../system/connection_times.ts";
import type { ByteSocket } from "../system/host.ts";
import { hasAt, utf8 } from "../util/bytes.ts";
import { GOAWAY_DATA, Http2Connection, type Http2Options } from "./connection.ts";
import { ErrorCode, protocolError } from "./errors.ts";
import { contentLength, type DecodedField, kindOfList } from "./fields.ts";
import { MAX_STREAM_ID } from "./frames.ts";
import { Http2Stream } from "./stream.ts";

/** How long a connection without streams is kept, in ms. muon's clients close theirs earlier. */
const IDLE = 900_000;
/** The same for a connection that has not sent its settings, in ms. */
const HANDSHAKE = 10_000;
/** How long a client has to confirm that it has seen GOAWAY, in ms. */
const CONFIRMATION = 1_000;
/** The same if the connection is only renewed, so that nothing waits for it. */
const RENEWAL_CONFIRMATION = 30_000;
/** How much of a request is ignored after its response, and for how long. Then its stream is reset. */
const DISCARD = { bytes: 8_388_608, ms: 10_000 };
const SHUTDOWN_PING = utf8("shutdown");

/** Options of {@link ServerConnection}. */
export interface ServerConnectionOptions extends Http2Options {
  /** Handles a request. */
  readonly serve: (stream: Http2Stream) => void;
  /** Age at which the client is sent to a new connection, in ms. @default {none} */
  readonly age?: number | undefined;
  /** Called once, when the connection is closed. */
  readonly closed: () => void;
}

/** Accepts the streams that a client opens. */
export class ServerConnection extends Http2Connection {
  readonly #options: ServerConnectionOptions;
  /** Streams of the current chunk. They are served after it, when most have their whole body. */
  #opened: Http2Stream[] = [];
  /** Time until the connection is closed if it has no streams, in ms. */
  #patience = HANDSHAKE;
  #greeted = false;
  #shutdown: PromiseWithResolvers<void> | undefined;
  #confirmation: Timer | undefined;
  #renewal: Timer | undefined;
  /** The debug data of GOAWAY. */
  #reason = "";

  constructor(socket: ByteSocket, options: ServerConnectionOptions) {
    super(socket, options, "server");
    this.#options = options;
    if (options.age !== undefined) this.#renewAfter(options.age);
  }

  onHeaders(id: number, fields: readonly DecodedField[] | undefined, end: boolean): void {
    const isNew = id > this.lastId && id % 2 === 1;
    const open = isNew ? undefined : this.find(id);
    if (isNew) this.lastId = id;
    else if (open === undefined) {
      if (id > this.lastReset) throw protocolError(`stream ${id} is closed`);
      return this.onIgnored();
    }
    if (fields === undefined) {
      return this.reject(id, ErrorCode.ENHANCE_YOUR_CALM, "the headers are too large");
    }
    if (open !== undefined) return this.onTrailers(open, fields, end);
    if (kindOfList(fields) !== "request") {
      return this.reject(id, ErrorCode.PROTOCOL_ERROR, "the headers are malformed");
    }
    if (!this.accepting || this.streams.size >= this.limits.maxStreams) {
      return this.reject(id, ErrorCode.REFUSED_STREAM, "no further streams are accepted");
    }
    const stream = new Http2Stream(this, id);
    stream.headers = fields;
    stream.expected = contentLength(fields);
    this.streams.set(this.lastAccepted = id, stream);
    this.#opened.push(stream);
    this.#patience = IDLE;
    this.deliver(stream, end);
  }

  protected onChunk(): void {
    const opened = this.#opened;
    if (opened.length === 0) return;
    this.#opened = [];
    for (const stream of opened) if (!stream.closed) this.#options.serve(stream);
  }

  override remove(id: number, code: number | undefined): void {
    const stream = code === ErrorCode.NO_ERROR ? this.streams.get(id) : undefined;
    if (stream?.discardsRest) this.#discardRest(stream);
    else super.remove(id, code);
  }

  /**
   * Ignores the rest of a request whose response is complete: curl and httpx lose the response if they are reset while
   * they send. Another stream takes the data, so that a reader of the first cannot take a part of the body for all of it.
   * That one expects no `content-length`, as clients that see an error end their request early.
   */
  #discardRest({ id, headers, receiveWindow }: Http2Stream): void {
    const rest = new Http2Stream(this, id);
    rest.headers = headers;
    rest.receiveWindow = receiveWindow;
    const giveUp = () => rest.fail(ErrorCode.NO_ERROR, "the response is complete");
    const timer = this.#options.clock.after(DISCARD.ms, giveUp);
    let length = 0;
    rest.events = {
      readable() {
        length += rest.read(rest.available).length;
        if (rest.ended) rest.abort(undefined, "the request is complete");
        else if (length > DISCARD.bytes) giveUp();
      },
      writable() {},
      aborted: () => timer.cancel(),
    };
    this.streams.set(id, rest);
    // Opens the window, which the unread part of the body may have used up.
    rest.read(0);
  }

  override onSettings(settings: ReadonlyMap<number, number>): void {
    super.onSettings(settings);
    if (!this.#greeted) this.#patience = IDLE;
    this.#greeted = true;
  }

  /** It concerns only pushed streams. The client closes the connection itself. */
  onGoAway(): void {
    this.onIgnored();
  }

  /**
   * Shuts down gracefully: tells the client to open no more streams, serves those that are in transit, and closes after
   * the last one. Resolves when no further stream is accepted.
   * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-6.8 | RFC 9113 §6.8}.
   */
  async goAway(): Promise<void> {
    // A shutdown does not wait as long as a renewal that has begun.
    const renews = this.#reason === GOAWAY_DATA.maxAge;
    this.#reason = "";
    if (this.accepting && (this.#shutdown === undefined || renews)) this.#announce(CONFIRMATION);
    await this.#shutdown?.promise;
  }

  #renewAfter(ms: number): void {
    this.#renewal = this.#options.clock.after(ms, () => {
      if (this.#shutdown !== undefined) return;
      if (mayHaveWaitingCalls(this.streams.size, this.limits.maxStreams)) {
        return this.#renewAfter(RENEWAL_PAUSE);
      }
      this.#reason = GOAWAY_DATA.maxAge;
      this.#announce(RENEWAL_CONFIRMATION);
    });
  }

  /** Sends the GOAWAY that refuses no stream. The client has so many ms to confirm it. */
  #announce(confirmation: number): void {
    this.#shutdown ??= Promise.withResolvers();
    this.writer.goAway(MAX_STREAM_ID, ErrorCode.NO_ERROR, this.#reason);
    this.writer.ping(SHUTDOWN_PING, false);
    this.#confirmation?.cancel();
    this.#confirmation = this.#options.clock.after(confirmation, () => this.#stopAccepting());
  }

  override onPing(payload: Uint8Array, ack: boolean): void {
    super.onPing(payload, ack);
    if (!ack || this.#shutdown === undefined || !hasAt(payload, 0, SHUTDOWN_PING, payload.length)) return;
    // Clients send acknowledgements before other queued frames, so requests may follow in the same chunk.
    this.#options.platform.endOfTurn(() => this.#stopAccepting());
  }

  #stopAccepting(): void {
    if (!this.accepting) return;
    this.writer.goAway(this.lastAccepted, ErrorCode.NO_ERROR, this.#reason);
    this.closeWhenIdle();
    this.#shutdown?.resolve();
  }

  protected override tick(): void {
    super.tick();
    if (this.streams.size === 0 && (this.#patience -= this.tickTime) <= 0) void this.goAway();
  }

  protected onClose(): void {
    this.#confirmation?.cancel();
    this.#renewal?.cancel();
    this.#shutdown?.resolve();
    this.#options.closed();
  }
}
