/**
 * Serves gRPC calls.
 *
 * @module
 */

import { ErrorCode } from "../../../runtime/base/http/http2/errors.ts";
import { sameFields } from "../../../runtime/base/http/http2/fields.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { HttpStream, Peer } from "../../../runtime/base/http/host.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import { STOPPED } from "../../../runtime/transport/driver.ts";
import type { CallHandler } from "../../../runtime/transport/transport.ts";
import { AbandonedHandlers } from "./abandoned.ts";
import { GRPC_ERROR_ID, type GrpcContext } from "../context.ts";
import { appendPairs } from "./headers.ts";
import { type CallOwner, InboundCall } from "../inbound.ts";
import { MessageReader } from "../messages.ts";
import { isTunnel, TunnelServer } from "../../go_micro/mucp/grpc_tunnel.ts";
import { GrpcRequest } from "./request.ts";

const METHOD_NOT_ALLOWED_HEADERS = appendPairs([], [":status", "405", "allow", "POST"]);

/** Turns HTTP/2 streams into calls. */
export class GrpcServer implements CallOwner {
  readonly context: GrpcContext;
  readonly reader: MessageReader;
  readonly accept: CallHandler;
  readonly streamingCalls: Set<InboundCall> = new Set();
  /** The abandoned handlers of each connection. All streams of a connection have the same peer object. */
  readonly #abandoned = new WeakMap<Peer, AbandonedHandlers>();
  #runningCalls = 0;
  /** The parsed headers of the last request. They are cached because consecutive calls often have the same headers. */
  #lastRequest: GrpcRequest | undefined;
  #tunnelServer: TunnelServer | undefined;
  /** Resolves when no call is running. It is created when the server begins to drain. */
  #whenIdle: PromiseWithResolvers<void> | undefined;

  constructor(context: GrpcContext, accept: CallHandler) {
    this.context = context;
    this.accept = accept;
    this.reader = new MessageReader("input", context.limits.maxMessage);
  }

  /** Serves a request whose content type is gRPC's. */
  serve(stream: HttpStream, peer: Peer): void {
    // Refuse the stream while draining. Clients retry a refused stream on another node, even if the call is not
    // idempotent.
    if (this.#whenIdle !== undefined) return stream.reset(ErrorCode.REFUSED_STREAM);
    const head = this.#lastRequest !== undefined && sameFields(this.#lastRequest.fields, stream.headers)
      ? this.#lastRequest
      : this.#lastRequest = new GrpcRequest(stream.headers, this.context.limits.maxMetadata);
    if (head.method !== "POST") return stream.writeHeaders(METHOD_NOT_ALLOWED_HEADERS, true);
    const owner = isTunnel(head) ? this.#tunnelServer ??= new TunnelServer(this) : this;
    if (owner === this) this.#runningCalls++;
    let abandoned = this.#abandoned.get(peer);
    if (abandoned === undefined) this.#abandoned.set(peer, abandoned = new AbandonedHandlers(this.context));
    new InboundCall(owner, stream, head, { peer, abandoned }).start();
  }

  finished(): void {
    if (--this.#runningCalls === 0) this.#whenIdle?.resolve();
  }

  /** Refuses new calls, and waits for running calls. When the signal is aborted, ends the streams that are still open. */
  async drain(signal: AbortSignal): Promise<void> {
    this.#whenIdle ??= Promise.withResolvers();
    if (this.#runningCalls === 0) this.#whenIdle.resolve();
    await Promise.all([
      untilAborted(this.#whenIdle.promise, signal).catch(() => {}),
      this.#tunnelServer?.drain(signal),
    ]);
    for (const call of this.streamingCalls) {
      call.stop(new MuonError("unavailable", STOPPED, { id: GRPC_ERROR_ID }));
    }
  }
}
