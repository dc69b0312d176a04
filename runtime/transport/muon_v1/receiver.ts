/**
 * Reads the frames of one muon.v1 connection, and passes each to its call or to the connection.
 *
 * @module
 */

import { MuonError, withReceivedReason } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import { readTrace, TRACE_BYTES, TRACEPARENT } from "../../base/model/trace.ts";
import { tooMuchMetadata } from "../internal/metadata_limit.ts";
import type { Outgoing } from "./client_calls.ts";
import type { Outbound } from "./client_stream.ts";
import { tooLarge, tooMany, unrun } from "./errors.ts";
import * as frames from "./frames.ts";
import { KeysIn, RoutesIn } from "./header_table.ts";
import type { Keepalive } from "./keepalive.ts";
import { SLACK } from "./limits.ts";
import type { Progress } from "./progress.ts";
import { ProtocolError, type Reader } from "./reader.ts";
import type { Serving } from "./server_calls.ts";
import { InboundCall, type ServingSession } from "./server_stream.ts";

/** The connection, as its {@link Receiver} uses it. */
export interface ReceivingSession extends ServingSession {
  /** The calls that this side made. */
  readonly outgoing: Outgoing;
  /** Sends PROGRESS queries, and responds to those of the peer. */
  readonly progress: Progress;
  /** Whether the peer's HELLO has arrived. */
  readonly greeted: boolean;
  /** Whether this side accepts no more calls. */
  readonly leaving: boolean;
  /** Whether an id belongs to a call that this side made. */
  owns(id: number): boolean;
  /** Handles HELLO. */
  onHello(id: number, reader: Reader): void;
  /** Handles GOAWAY. */
  onGoaway(reader: Reader): void;
}

/** Reads the frames of a connection. */
export class Receiver {
  /** Id of the last CALL received. */
  lastCall = 0;
  readonly #session: ReceivingSession;
  readonly #serving: Serving;
  readonly #keepalive: Keepalive;
  // The tables of routes and metadata keys are created on first use, because a process may have thousands of idle
  // connections.
  #routes: RoutesIn | undefined;
  #keys: KeysIn | undefined;

  constructor(
    session: ReceivingSession,
    dependencies: { readonly served: Serving; readonly keepalive: Keepalive },
  ) {
    this.#session = session;
    this.#serving = dependencies.served;
    this.#keepalive = dependencies.keepalive;
  }

  /**
   * Reads and handles the next frame of a message that has `size` bytes.
   *
   * @throws {ProtocolError} If the frame breaks the protocol.
   */
  read(reader: Reader, size: number): void {
    const { bytes, at } = reader;
    if (at + 5 > size) throw new ProtocolError("a frame's head is cut short");
    const frameKind = bytes[at]!;
    const length = (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!;
    const { fragment, maxMetadata } = this.#session.options;
    const maxLength = fragment + maxMetadata + SLACK;
    if (length > maxLength) throw new ProtocolError(`a frame has ${length} bytes, more than ${maxLength}`);
    if (at + 4 + length > size) throw new ProtocolError("a frame is cut short");
    reader.at = at + 4;
    reader.end = at + 4 + length;
    const id = reader.varint();
    const type = frameKind & 15;
    if (!this.#session.greeted && type !== frames.HELLO) {
      throw new ProtocolError("the first frame is no HELLO");
    }
    switch (type) {
      case frames.CALL:
        return this.#onCall(id, frameKind, reader);
      case frames.REPLY:
        return this.#onReply(id, frameKind, reader);
      case frames.DATA:
        return this.#findCall(id)?.onData(reader.rest(), (frameKind & frames.MORE) !== 0);
      case frames.CREDIT:
        return this.#findCall(id)?.onCredit(reader.varint());
      case frames.END: {
        const stream = this.#findCall(id);
        const trailer = this.#readMetadata(reader);
        return trailer instanceof MuonError ? stream?.refuse(trailer) : stream?.onEnd(trailer);
      }
      case frames.HEADER: {
        const metadata = this.#readMetadata(reader);
        const call = this.#session.outgoing.get(id);
        return metadata instanceof MuonError ? call?.refuse(metadata) : call?.onHeader(metadata);
      }
      case frames.ERROR:
        return this.#onError(id, frameKind, reader);
      case frames.CANCEL:
        return this.#onCancel(id, reader);
      case frames.HELLO:
        return this.#session.onHello(id, reader);
      case frames.PING:
        // Send no PONG to a peer that does not read, because the unsent PONGs would fill the memory.
        if (!this.#session.sender.congested) this.#session.sender.ping(frames.readPing(reader), true);
        return;
      case frames.PONG:
        return this.#keepalive.pong(frames.readPing(reader), this.#session.now);
      case frames.GOAWAY:
        return this.#session.onGoaway(reader);
      case frames.PROGRESS:
        return this.#session.progress.read(frameKind, reader);
    }
  }

  #onCall(id: number, kind: number, reader: Reader): void {
    if (id === 0 || this.#session.owns(id) || id <= this.lastCall) {
      throw new ProtocolError(`call ${id} came behind call ${this.lastCall}, or has this end's parity`);
    }
    this.lastCall = id;
    // Read the route and the metadata keys even if the call is refused, because later calls refer to them.
    const routes = this.#routes ??= new RoutesIn();
    const route = routes.read(reader, this.#session.options.routes);
    const timeout = reader.varint();
    const traceOffset = (kind & frames.TRACED) === 0 ? -1 : reader.skip(TRACE_BYTES);
    const metadata = this.#readMetadata(reader);
    if (this.#session.leaving) return;
    const body = (kind & frames.STREAM) === 0 ? reader.rest() : undefined;
    const refusal = metadata instanceof MuonError ? metadata : this.#refusal(body);
    if (metadata instanceof MuonError || refusal !== undefined) {
      this.#session.sender.error(id, unrun(refusal!), Metadata.EMPTY);
      const metadataTraceparent = metadata instanceof MuonError ? undefined : metadata.get(TRACEPARENT);
      const traceparent = metadataTraceparent ??
        (traceOffset < 0 ? this.#session.traceparent(id) : readTrace(reader.bytes, traceOffset));
      return this.#session.refused(
        { service: route.service, endpoint: route.endpoint, traceparent },
        refusal!,
      );
    }
    const hasMoreParts = body !== undefined && (kind & frames.MORE) !== 0;
    const call = new InboundCall(this.#session, id, {
      head: routes.head(route, { metadata, timeout, idempotent: (kind & frames.IDEMPOTENT) !== 0 }),
      arrived: this.#session.now,
      body: hasMoreParts ? undefined : body,
      more: hasMoreParts,
    });
    if (traceOffset >= 0) call.traced(reader.bytes, traceOffset);
    this.#serving.add(call);
    if (hasMoreParts) call.onData(body!, true);
    else this.#session.accept(call);
    // Set the deadline timer last, because most calls already have their response at this point and need none.
    if (!call.over && call.deadline !== undefined) this.#session.wheel.set(call, call.deadline);
  }

  #onReply(id: number, kind: number, reader: Reader): void {
    const trailer = (kind & frames.TRAILER) === 0 ? Metadata.EMPTY : this.#readMetadata(reader);
    const call = this.#session.outgoing.get(id);
    if (call === undefined) return;
    if (trailer instanceof MuonError) call.refuse(trailer);
    else call.onReply(reader.rest(), (kind & frames.MORE) !== 0, trailer);
  }

  #onError(id: number, kind: number, reader: Reader): void {
    const call = this.#session.outgoing.get(id);
    const callLocation = call === undefined ? {} : call.where;
    const error = frames.readError(reader, (kind & frames.NOT_RUN) !== 0, callLocation);
    const trailer = this.#readMetadata(reader);
    if ((kind & frames.REASON) !== 0) withReceivedReason(error, reader.text(Infinity, "an error's reason"));
    call?.onError(error, trailer instanceof MuonError ? Metadata.EMPTY : trailer);
  }

  #onCancel(id: number, reader: Reader): void {
    if (this.#session.owns(id)) throw new ProtocolError(`CANCEL came on call ${id}, which this end made`);
    const call = this.#findCall(id) as InboundCall | undefined;
    const status = frames.statusAt(reader.byte());
    const reason = reader.text(Infinity, "a reason");
    call?.abort(new MuonError(status, reason, { id: "muon.wire" }));
  }

  /** Reads metadata from a frame. Returns an error instead if the metadata is too large. */
  #readMetadata(reader: Reader): Metadata | MuonError {
    if (reader.skips(0)) return Metadata.EMPTY;
    const metadata = (this.#keys ??= new KeysIn()).read(reader, this.#session.options);
    if (typeof metadata !== "number") return metadata;
    return tooMuchMetadata(metadata, { limit: this.#session.options.maxMetadata, id: "muon.wire" });
  }

  /** Returns an error if the call must be refused. */
  #refusal(body: Uint8Array | undefined): MuonError | undefined {
    const { maxStreams, maxMessage } = this.#session.options;
    if (this.#serving.full) return tooMany(maxStreams);
    if (body === undefined || body.length <= maxMessage) return undefined;
    return tooLarge("input", body.length, maxMessage);
  }

  /** Returns the call with this stream id; `undefined` if the call is over. */
  #findCall(id: number): Outbound | InboundCall | undefined {
    if (this.#session.owns(id) && id !== 0) return this.#session.outgoing.get(id);
    if (id === 0 || id > this.lastCall) throw new ProtocolError(`a frame came on stream ${id}, never opened`);
    return this.#serving.get(id);
  }
}
