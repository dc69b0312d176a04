/**
 * What all calls that this process makes as HTTP requests have in common.
 *
 * @module
 */

import { readBody } from "../../base/http/body.ts";
import { type Clock, MAX_DELAY, type Timer } from "../../base/system/clock.ts";
import { MuonError, type Where, withMetadata } from "../../base/model/errors.ts";
import type { Limits } from "../../base/model/policy.ts";
import type { RequestHeader } from "../transport.ts";
import { ERROR_BODY, errorOfBody } from "./errors.ts";
import { headTooLong } from "../internal/metadata_limit.ts";
import { answerMetadata, isGzip } from "./headers.ts";
import { mediaType } from "./media_type.ts";
import type { HttpRequest, KnownServer } from "./request.ts";
import { GRPC_WEB } from "./stream_protocol.ts";

/** What a call needs from its connection. */
export interface OutboundHost extends KnownServer {
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** Limits of this process. */
  readonly limits: Limits;
  /** Whether the server is a program behind `muon sidecar`, whose handlers may respond in plain HTTP. */
  readonly hasSidecar: boolean;
  /** Sends the request of a call. Throws only what `fetch` throws. */
  send(head: RequestHeader, request: HttpRequest, signal: AbortSignal): Promise<Response>;
  /** Returns service, endpoint and address of a call, for its errors. */
  where(head: RequestHeader): Where;
  /** Returns an error if a message is larger than the server accepts. */
  refusedSize(size: number): MuonError | undefined;
  /** Returns the error for a request without a response, and stops using this connection. */
  lost(cause: unknown, head: RequestHeader): MuonError;
  /** Called when a response begins. */
  heard(): void;
  /** Called when a caller waits no longer. After several such calls without a response, this connection is not used. */
  timedOut(head: RequestHeader): void;
  /** Stops using this connection if the server's error says that it is shutting down. */
  failed(error: MuonError): void;
  /** Removes a call that is over. */
  leave(call: Outbound): void;
  /** Replaces a unary call with the stream that it has become. */
  replace(call: Outbound, by: Outbound): void;
}

/** A call that this process makes. */
export abstract class Outbound {
  readonly head: RequestHeader;
  over = false;
  protected readonly connection: OutboundHost;
  protected readonly abort: AbortController;
  protected timer: Timer | undefined;

  constructor(connection: OutboundHost, head: RequestHeader, abort = new AbortController()) {
    this.connection = connection;
    this.head = head;
    this.abort = abort;
  }

  /** Ends the call with an error and aborts its request. */
  abstract stop(error: MuonError): void;

  cancel(error: MuonError): void {
    if (!this.over && error.status === "deadline_exceeded") this.connection.timedOut(this.head);
    this.stop(error);
  }

  protected setTimer(): void {
    const { timeout } = this.head;
    if (timeout <= 0) return;
    this.timer = this.connection.clock.after(Math.min(timeout, MAX_DELAY), () =>
      this.cancel(
        new MuonError("deadline_exceeded", `no answer within ${timeout} ms`, {
          id: "muon.http",
          where: this.connection.where(this.head),
        }),
      ));
  }

  /** Returns whether the response is one value or a stream. Throws if it is an error, or has another content type. */
  protected async formOf(response: Response): Promise<"plain" | "enveloped"> {
    this.connection.heard();
    const { status, headers } = response;
    const { protocol, isMuon, hasSidecar } = this.connection;
    const given = headers.get("content-type") ?? "";
    const where = this.connection.where(this.head);
    if (status === 204 && hasSidecar) return "plain";
    if (status !== 200) {
      const body = await readBody(response, ERROR_BODY);
      if (status === 431 && isMuon) throw headTooLong({ id: "muon.http" });
      const error = errorOfBody(body, { status, headers, hasSidecar }, where);
      this.connection.failed(error);
      throw withMetadata(error, answerMetadata(headers));
    }
    // A response of gRPC-Web that has only trailers may leave out the codec.
    if (protocol === GRPC_WEB && headers.has("grpc-status")) return "enveloped";
    const type = mediaType(given);
    const isProtocol = type?.protocol === protocol ||
      (protocol !== GRPC_WEB && type?.protocol === undefined &&
        (given.startsWith("application/") || given === this.head.contentType));
    if (isProtocol && type?.contentType === this.head.contentType) {
      // This throws for other compressions. `fetch` decompresses gzip.
      isGzip(headers.get("content-encoding"), "output");
      return type.protocol === undefined ? "plain" : "enveloped";
    }
    await response.body?.cancel();
    throw new MuonError(
      isProtocol ? "internal" : "unknown",
      `the response has content type ${
        JSON.stringify(given.slice(0, 200))
      } in place of "${this.head.contentType}"`,
      { id: "muon.http", where },
    );
  }

  /** Converts what was thrown while waiting for the response or reading it. */
  protected errorOf(thrown: unknown): MuonError {
    return thrown instanceof MuonError
      ? thrown.at(this.connection.where(this.head))
      : this.connection.lost(thrown, this.head);
  }

  protected leave(): void {
    this.over = true;
    this.timer?.cancel();
    this.connection.leave(this);
  }
}
