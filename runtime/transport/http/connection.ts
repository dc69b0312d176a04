/**
 * Connections of the `http` transport. Each call is an HTTP request; the runtime's `fetch` manages the TCP connections.
 *
 * @module
 */

import { readBody, tooLarge } from "../../base/http/body.ts";
import type { Clock } from "../../base/system/clock.ts";
import { errorReason, MuonError, type Where, withReason } from "../../base/model/errors.ts";
import { neverConnected, whyFetchFailed } from "../../base/http/fetch.ts";
import type { Peer } from "../../base/http/host.ts";
import type { Limits } from "../../base/model/policy.ts";
import { headersRefusal } from "../internal/metadata_limit.ts";
import { type RequestRoom, SocketlessConnection } from "../internal/open_requests.ts";
import type { CallHandle, ClientStream, Connection, ReplySink, RequestHeader } from "../transport.ts";
import { SilentTimeouts } from "../internal/silent_timeouts.ts";
import { ERROR_BODY, errorOfBody, unprocessed } from "./errors.ts";
import { NAMESPACES, writeMetadata } from "./headers.ts";
import type { Outbound, OutboundHost } from "./outbound.ts";
import { HttpStream } from "./outbound_stream.ts";
import { UnaryCall } from "./outbound_unary.ts";
import { GREETING, pathOf } from "./paths.ts";
import { envelopedType } from "./media_type.ts";
import type { HttpRequest } from "./request.ts";
import { CONNECT_STREAM, GRPC_WEB, type StreamProtocol } from "./stream_protocol.ts";
import { MAX_MESSAGE, MAX_METADATA } from "./server.ts";

/** What the connections of a transport share. */
export interface HttpConnectionContext {
  /** Makes the requests. */
  readonly fetch: typeof globalThis.fetch;
  /** Counts the open requests of `fetch`. @default {they are not counted} */
  readonly room?: RequestRoom;
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** Limits of this process. */
  readonly limits: Limits;
  /** Whether `fetch` may retry a request by itself. */
  readonly resends: boolean;
  /** Makes `fetch` open new connections to a URL's origin. @default {it cannot be told to} */
  readonly dropIdleConnections?: ((url: string) => void) | undefined;
}

/** After this time without calls, the node has to be dialled again, in ms. */
const IDLE = 30_000;

/** A {@link Connection} over HTTP requests. Only the side that dialled can make calls. */
export class HttpConnection extends SocketlessConnection<Outbound> implements Connection, OutboundHost {
  readonly peer: Peer;
  readonly contentType?: string;
  readonly protocol: StreamProtocol;
  readonly hasSidecar: boolean;
  readonly #context: HttpConnectionContext;
  readonly #base: string;
  readonly #timeouts = new SilentTimeouts();
  /** Largest message that the server accepts, in bytes; `undefined` if it did not say. */
  readonly #maxMessage: number | undefined;
  /** Most metadata that the server accepts, in bytes. If it did not say, the limit of this process applies. */
  readonly #maxMetadata: number;
  /** When the last call ended, on the wall clock, which continues while the machine sleeps. */
  #used: number;

  /** @param other What the server said about itself. Only muon's servers tell their limits. */
  constructor(
    context: HttpConnectionContext,
    other: {
      readonly peer: Peer;
      readonly base: string;
      readonly protocol: StreamProtocol;
      readonly hasSidecar?: boolean | undefined;
      readonly maxMessage?: number | undefined;
      readonly maxMetadata?: number | undefined;
    },
  ) {
    super(context.room);
    this.#context = context;
    this.#used = context.clock.wall();
    this.peer = other.peer;
    this.protocol = other.protocol;
    this.hasSidecar = other.hasSidecar ?? false;
    this.#base = other.base;
    this.#maxMessage = other.maxMessage;
    this.#maxMetadata = other.maxMetadata ?? context.limits.maxMetadata;
    if (other.maxMessage === undefined) this.contentType = "application/json";
  }

  /**
   * Asks a node whether it accepts calls.
   *
   * @throws {MuonError} `unavailable` if it does not respond, or accepts no more calls.
   */
  static async dial(
    context: HttpConnectionContext,
    { peer, base, hasSidecar, signal }: {
      readonly peer: Peer;
      readonly base: string;
      readonly hasSidecar?: boolean;
      readonly signal: AbortSignal | undefined;
    },
  ): Promise<HttpConnection> {
    signal?.throwIfAborted();
    const where: Where = { address: peer.address };
    let response: Response;
    try {
      response = await context.fetch(base + GREETING, {
        method: "OPTIONS",
        redirect: "manual",
        ...(signal === undefined ? {} : { signal }),
      });
    } catch (error) {
      if (!signal?.aborted) throw unreachable(error, { where, notProcessed: true });
      // The request may have waited on a lost connection, and the next attempt would take another of them.
      context.dropIdleConnections?.(base);
      throw signal.reason;
    }
    if (response.status === 503) {
      const body = await readBody(response, ERROR_BODY);
      const said = errorOfBody(body, response, where);
      const error = new MuonError("unavailable", said.detail, { id: said.id, where, notProcessed: true });
      throw withReason(error, errorReason(said));
    }
    await response.body?.cancel();
    const limit = (name: string) => {
      const said = response.headers.get(name);
      return said === null ? undefined : Number(said);
    };
    return new HttpConnection(context, {
      peer,
      base,
      hasSidecar,
      protocol: CONNECT_STREAM,
      maxMessage: limit(MAX_MESSAGE),
      maxMetadata: limit(MAX_METADATA),
    });
  }

  /**
   * False after a long time without calls. The client then dials again, so that no call is lost on a broken connection.
   */
  override get accepting(): boolean {
    if (this.inflight === 0 && this.#context.clock.wall() - this.#used > IDLE) this.stopAccepting();
    return super.accepting;
  }

  get clock(): Clock {
    return this.#context.clock;
  }

  get limits(): Limits {
    return this.#context.limits;
  }

  get isMuon(): boolean {
    return this.#maxMessage !== undefined;
  }

  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle {
    const call = new UnaryCall(this, { head, sink });
    this.addCall(call);
    const refusal = this.#refusal(head, this.protocol === GRPC_WEB) ?? this.refusedSize(body.length);
    if (refusal === undefined) call.start(body);
    else void Promise.resolve().then(() => call.stop(refusal.at(this.where(head))));
    return call;
  }

  open(head: RequestHeader, signal?: AbortSignal): ClientStream {
    const call = new HttpStream(this, head);
    this.addCall(call);
    const refusal = this.#refusal(head, true);
    if (refusal !== undefined) call.stop(refusal.at(this.where(head)));
    else call.start(signal);
    return call;
  }

  send(
    head: RequestHeader,
    { headers, query = "", body }: HttpRequest,
    signal: AbortSignal,
  ): Promise<Response> {
    const once = this.#context.resends && !head.idempotent && body instanceof Uint8Array;
    const init: RequestInit & { duplex: "half" } = {
      method: body === null ? "GET" : "POST",
      headers: head.namespaces === undefined ? headers : { ...headers, [NAMESPACES]: head.namespaces },
      body: once ? unrepeatable(body) : body as BodyInit | null,
      signal,
      redirect: "manual",
      duplex: "half",
    };
    return this.#context.fetch(this.#base + pathOf(head) + query, init);
  }

  where({ service, endpoint }: RequestHeader): Where {
    return { service, endpoint, address: this.peer.address };
  }

  refusedSize(size: number): MuonError | undefined {
    if (this.#maxMessage === undefined || size <= this.#maxMessage) return undefined;
    return tooLarge(size, { limit: this.#maxMessage, what: "input", id: "muon.http" });
  }

  lost(cause: unknown, head: RequestHeader): MuonError {
    const error = unreachable(cause, { where: this.where(head), notProcessed: neverConnected(cause) });
    this.stopAccepting(error);
    return error;
  }

  heard(): void {
    this.#timeouts.heard();
  }

  timedOut({ timeout }: RequestHeader): void {
    if (!this.accepting || !this.#timeouts.timedOut(timeout, this.clock.now())) return;
    this.#context.dropIdleConnections?.(this.#base);
    this.stopAccepting();
  }

  failed(error: MuonError): void {
    if (error.status === "unavailable" && error.notProcessed) this.stopAccepting(error);
  }

  leave(call: Outbound): void {
    this.#used = this.#context.clock.wall();
    this.removeCall(call);
  }

  replace(call: Outbound, by: Outbound): void {
    // Add first, because a draining connection closes as soon as it has no call.
    this.addCall(by);
    this.removeCall(call);
  }

  protected abortCall(call: Outbound): void {
    const detail = `the connection to ${this.peer.address} was closed by this end`;
    call.stop(new MuonError("unavailable", detail, { id: "muon.http" }).at(this.where(call.head)));
  }

  #refusal(head: RequestHeader, enveloped: boolean): MuonError | undefined {
    if (!this.accepting) {
      const why = this.closeReason?.detail ?? "it is closed";
      return unprocessed("unavailable", `no call is made to ${this.peer.address} any more: ${why}`);
    }
    const { metadata, contentType } = head;
    if (enveloped && envelopedType(contentType, this.protocol) === undefined) {
      const detail = `there are no streams of "${contentType}" over HTTP`;
      return unprocessed("invalid_argument", detail);
    }
    if (metadata.size === 0) return undefined;
    try {
      writeMetadata(metadata, {});
      return headersRefusal(metadata, { limit: this.#maxMetadata, id: "muon.http", notProcessed: true });
    } catch (error) {
      return MuonError.from(error);
    }
  }
}

/** Returns a body that Deno's `fetch` does not send twice. Unlike a stream, it has a `Content-Length`. */
export function unrepeatable(body: Uint8Array): Blob {
  return new Blob([body as Uint8Array<ArrayBuffer>]);
}

function unreachable(
  cause: unknown,
  { where, notProcessed }: { readonly where: Where; readonly notProcessed: boolean },
): MuonError {
  return new MuonError("unavailable", `no response from ${where.address}: ${whyFetchFailed(cause)}`, {
    id: "muon.http",
    where,
    notProcessed,
    cause,
  });
}
