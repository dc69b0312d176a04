/**
 * The calls of one client to one node, made as requests.
 *
 * @module
 */

import { messageOf, MuonError, type Where } from "../../base/model/errors.ts";
import type { Limits } from "../../base/model/policy.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { Clock } from "../../base/system/clock.ts";
import { neverConnected } from "../../base/http/fetch.ts";
import type { Peer } from "../../base/http/host.ts";
import { headersRefusal } from "../internal/metadata_limit.ts";
import { SocketlessConnection } from "../internal/open_requests.ts";
import type { CallHandle, ClientStream, Connection, ReplySink, RequestHeader } from "../transport.ts";
import { OutboundCall, type OutboundHost } from "./outbound.ts";
import type { RequestTransport, TransportResponse } from "./request_transport.ts";

/** Options of a {@link RequestConnection}. */
export interface RequestConnectionOptions {
  /** Sends the requests. */
  readonly transport: RequestTransport;
  /** The node that receives the requests. */
  readonly node: Node;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Size limits for messages and metadata. */
  readonly limits: Limits;
}

/**
 * A {@link Connection} without a socket of its own. It closes when the node is unavailable. The next call then creates
 * a new connection, perhaps to another node.
 */
export class RequestConnection extends SocketlessConnection<OutboundCall>
  implements Connection, OutboundHost {
  readonly peer: Peer;
  readonly #options: RequestConnectionOptions;

  constructor(options: RequestConnectionOptions) {
    super();
    this.#options = options;
    this.peer = { address: options.node.address };
  }

  get clock(): Clock {
    return this.#options.clock;
  }

  get limits(): Limits {
    return this.#options.limits;
  }

  unary(head: RequestHeader, body: Uint8Array, sink: ReplySink): CallHandle {
    return this.#start(new OutboundCall(this, head, { sink, body }));
  }

  open(head: RequestHeader, signal?: AbortSignal): ClientStream {
    return this.#start(new OutboundCall(this, head, { signal }));
  }

  async send(call: OutboundCall): Promise<TransportResponse> {
    const { transport, node, limits } = this.#options;
    const refusal = this.accepting
      ? headersRefusal(call.head.metadata, {
        limit: limits.maxMetadata,
        id: "muon.transport",
        notProcessed: true,
      })
      : this.#closedError();
    if (refusal !== undefined) throw refusal;
    try {
      return await transport.send(call.request, node);
    } catch (error) {
      throw this.failure(error, call.head);
    }
  }

  failure(thrown: unknown, { service, endpoint }: RequestHeader): MuonError {
    const { address } = this.peer;
    const where: Where = { service, endpoint, address };
    if (thrown instanceof MuonError) return thrown.at(where);
    return new MuonError("unavailable", `The request to ${address} failed: ${messageOf(thrown)}`, {
      id: "muon.transport",
      where,
      notProcessed: neverConnected(thrown),
      cause: thrown,
    });
  }

  leave(call: OutboundCall, error: MuonError | undefined): void {
    if (error?.status === "unavailable") this.stopAccepting(error);
    this.removeCall(call);
  }

  protected abortCall(call: OutboundCall): void {
    const detail = `This side closed the connection to ${this.peer.address}`;
    call.cancel(new MuonError("unavailable", detail, { id: "muon.transport" }));
  }

  #start(call: OutboundCall): OutboundCall {
    this.addCall(call);
    void call.start();
    return call;
  }

  #closedError(): MuonError {
    const reason = this.closeReason === undefined ? "" : `: ${this.closeReason.detail}`;
    return new MuonError("unavailable", `The connection to ${this.peer.address} is closed${reason}`, {
      id: "muon.transport",
      notProcessed: true,
    });
  }
}
