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
import type { CallHandle, ClientStream, Connection, ReplySink, RequestHeader } from "../transport.ts";
import { untilAborted } from "../../base/util/async.ts";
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
export class RequestConnection implements Connection, OutboundHost {
  readonly peer: Peer;
  readonly closed: Promise<MuonError | undefined>;
  readonly #options: RequestConnectionOptions;
  readonly #calls = new Set<OutboundCall>();
  readonly #resolveClosed: (reason: MuonError | undefined) => void;
  #isAccepting = true;
  #closeReason: MuonError | undefined;

  constructor(options: RequestConnectionOptions) {
    this.#options = options;
    this.peer = { address: options.node.address };
    const { promise, resolve } = Promise.withResolvers<MuonError | undefined>();
    this.closed = promise;
    this.#resolveClosed = resolve;
  }

  get inflight(): number {
    return this.#calls.size;
  }

  get accepting(): boolean {
    return this.#isAccepting;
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
    const refusal = this.#isAccepting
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
    this.#calls.delete(call);
    if (error?.status === "unavailable" && this.#isAccepting) this.#stopAccepting(error);
    else this.#closeIfIdle();
  }

  async drain(signal?: AbortSignal): Promise<void> {
    this.#stopAccepting(undefined);
    if (this.#calls.size === 0 || signal?.aborted) return;
    await untilAborted(this.closed, signal).catch(() => {});
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stopAccepting(undefined);
    const error = new MuonError("unavailable", `This side closed the connection to ${this.peer.address}`, {
      id: "muon.transport",
    });
    for (const call of [...this.#calls]) call.cancel(error);
    await this.closed;
  }

  #start(call: OutboundCall): OutboundCall {
    this.#calls.add(call);
    void call.start();
    return call;
  }

  #closedError(): MuonError {
    const reason = this.#closeReason === undefined ? "" : `: ${this.#closeReason.detail}`;
    return new MuonError("unavailable", `The connection to ${this.peer.address} is closed${reason}`, {
      id: "muon.transport",
      notProcessed: true,
    });
  }

  #stopAccepting(reason: MuonError | undefined): void {
    if (this.#isAccepting) this.#closeReason = reason;
    this.#isAccepting = false;
    this.#closeIfIdle();
  }

  #closeIfIdle(): void {
    if (!this.#isAccepting && this.#calls.size === 0) this.#resolveClosed(this.#closeReason);
  }
}
