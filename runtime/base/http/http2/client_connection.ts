/**
 * The client's side of an HTTP/2 connection.
 *
 * @module
 */

import type { ByteSocket, HeaderField, HttpStream } from "../host.ts";
import { GOAWAY_DATA, Http2Connection, type Http2Options } from "./connection.ts";
import { ErrorCode, nameOfCode } from "./errors.ts";
import { type DecodedField, kindOfList } from "./fields.ts";
import { MAX_STREAM_ID, Setting } from "./frames.ts";
import { Http2Stream } from "./stream.ts";

/** Options of {@link ClientConnection}. */
export interface ClientConnectionOptions extends Http2Options {
  /** Called after frames were received, because they may have changed `ready`, `hasRoom` and `accepting`. */
  readonly changed: () => void;
  /** Called once, when the connection is closed. `reason` is `undefined` after a graceful shutdown. */
  readonly closed: (reason: string | undefined) => void;
}

/** Opens streams to a server. */
export class ClientConnection extends Http2Connection {
  /** Whether the server's settings have arrived. */
  ready = false;
  /** Largest header list that the server accepts, in bytes. */
  maxHeaders = Infinity;
  /**
   * Whether the server has closed gracefully: it has sent a GOAWAY without an error, after accepting at least one
   * stream.
   */
  isClosedGracefully = false;
  /** Whether the server's graceful GOAWAY says that the connection has reached its maximum age. */
  hasReachedMaxAge = false;
  /** Whether the server has ended the connection because of too many pings. */
  pingedTooOften = false;
  readonly #options: ClientConnectionOptions;
  #maxStreams = Infinity;

  constructor(socket: ByteSocket, options: ClientConnectionOptions) {
    super(socket, options, "client");
    this.#options = options;
  }

  /** Whether a stream can be opened now. */
  get hasRoom(): boolean {
    return this.accepting && this.streams.size < this.#maxStreams;
  }

  /** Number of streams that the server allows at a time. */
  get maxStreams(): number {
    return this.#maxStreams;
  }

  /** Sends the headers of a request. Check {@link ClientConnection.hasRoom} first. */
  open(headers: readonly HeaderField[]): HttpStream {
    const id = this.lastId = (this.lastId + 1) | 1;
    const stream = new Http2Stream(this, id);
    this.streams.set(id, stream);
    // Write the headers at once and never queue them, because streams must begin in the order of their ids.
    this.writer.headers(id, headers, false);
    if (id === MAX_STREAM_ID) this.closeAfterLastStream();
    return stream;
  }

  /** Opens no more streams, and closes the connection after the last one. */
  closeAfterLastStream(): void {
    this.closeWhenIdle();
  }

  onHeaders(id: number, fields: readonly DecodedField[] | undefined, end: boolean): void {
    const stream = this.find(id);
    if (stream === undefined) return;
    if (fields === undefined) {
      const reason =
        `the headers or trailers are too many, or have more than ${this.limits.maxHeaders} bytes`;
      return this.reject(id, ErrorCode.ENHANCE_YOUR_CALM, reason);
    }
    if (stream.headers.length > 0) return this.onTrailers(stream, fields, end);
    if (kindOfList(fields) !== "response") {
      return this.reject(id, ErrorCode.PROTOCOL_ERROR, "the headers are malformed");
    }
    // Ignore an interim response, such as 100 Continue.
    if (fields[0]!.value[0] === "1" && !end) return this.onIgnored();
    stream.headers = fields;
    this.deliver(stream, end);
  }

  override onSettings(settings: ReadonlyMap<number, number>): void {
    super.onSettings(settings);
    this.#maxStreams = settings.get(Setting.MAX_CONCURRENT_STREAMS) ?? this.#maxStreams;
    this.maxHeaders = settings.get(Setting.MAX_HEADER_LIST_SIZE) ?? this.maxHeaders;
    this.ready = true;
  }

  onGoAway(lastId: number, code: number, debug: string): void {
    this.floodGuard.spend("GOAWAY frames");
    this.isClosedGracefully = code === ErrorCode.NO_ERROR && Math.min(lastId, this.lastId) > 0;
    this.hasReachedMaxAge = this.isClosedGracefully && debug === GOAWAY_DATA.maxAge;
    this.pingedTooOften = code === ErrorCode.ENHANCE_YOUR_CALM && debug === GOAWAY_DATA.tooManyPings;
    this.closeWhenIdle();
    for (const stream of this.streams.values()) {
      if (stream.id > lastId) stream.abort(ErrorCode.REFUSED_STREAM, "the server closes the connection");
    }
    if (code === ErrorCode.NO_ERROR) return;
    this.terminate(`the server sent ${nameOfCode(code)}${debug === "" ? "" : ` ${JSON.stringify(debug)}`}`);
  }

  protected onChunk(): void {
    this.#options.changed();
  }

  protected onClose(reason: string | undefined): void {
    this.#options.closed(reason);
  }
}
