/**
 * The server of a transport over requests: hands them to the service, and drains.
 *
 * @module
 */

import { givenReason, MuonError, withReason } from "../../model/errors.ts";
import { Metadata } from "../../model/metadata.ts";
import type { Limits } from "../../model/policy.ts";
import type { Clock } from "../../system/clock.ts";
import type { Peer } from "../../system/host.ts";
import { tooLarge } from "../../util/body.ts";
import { isBytes } from "../../util/bytes.ts";
import { headersRefusal } from "../metadata_limit.ts";
import type { CallHandler, Listener } from "../transport.ts";
import { InboundCall } from "./inbound.ts";
import type { RequestListener, TransportRequest, TransportResponse } from "./request_transport.ts";

/** What a {@link RequestServer} is made of. */
export interface RequestServerOptions {
  /** Name of the transport. */
  readonly name: string;
  /** Time. */
  readonly clock: Clock;
  /** Largest messages and metadata. */
  readonly limits: Limits;
  /** Takes the calls. */
  readonly accept: CallHandler;
}

/** Takes requests. */
export class RequestServer {
  readonly #options: RequestServerOptions;
  readonly #calls = new Set<InboundCall>();
  #draining = false;
  /** Resolves when no call is left. */
  #idle: PromiseWithResolvers<void> | undefined;

  constructor(options: RequestServerOptions) {
    this.#options = options;
  }

  /**
   * Runs a request.
   *
   * @throws {MuonError} The call's error.
   */
  async handle(request: TransportRequest, peer?: Peer): Promise<Required<TransportResponse>> {
    const { name, clock, limits, accept } = this.#options;
    const from = peer ?? { address: name };
    const { service = "", endpoint = "" } = request;
    try {
      const metadata = this.#check(request);
      const call = new InboundCall(request, {
        clock,
        limits,
        peer: from,
        metadata,
        finished: (over) => this.#leave(over),
      });
      if (!call.over) {
        this.#calls.add(call);
        accept(call);
      }
      return await call.response;
    } catch (thrown) {
      const error = MuonError.from(thrown);
      if (error.id === "muon.transport" && error.notProcessed) {
        accept.refused?.({ service, endpoint, peer: from, error });
      }
      const { status, detail, id, code, details, notProcessed } = error;
      // The caller's error: this node has answered.
      const answer = new MuonError(status, detail, {
        id,
        code,
        notProcessed,
        answered: true,
        cause: error,
        ...(details === undefined ? {} : { details }),
      });
      throw withReason(answer, givenReason(error));
    }
  }

  /** The listener of the service: drains the calls, then closes that of the transport. */
  listener(listener: RequestListener): Listener {
    return {
      address: listener.address,
      drain: (signal) => this.#drain(signal),
      [Symbol.asyncDispose]: async () => {
        this.#draining = true;
        const error = new MuonError("unavailable", "The service stops", { id: "muon.transport" });
        for (const call of [...this.#calls]) call.stop(error);
        await listener.close();
      },
    };
  }

  /** @throws {MuonError} If the request is refused. */
  #check({ headers, body }: TransportRequest): Metadata {
    const { limits } = this.#options;
    const id = "muon.transport";
    if (this.#draining) {
      throw withReason(
        new MuonError("unavailable", "The service stops", { id, notProcessed: true }),
        "stopping",
      );
    }
    if (isBytes(body) && body.length > limits.maxMessage) {
      throw tooLarge(body.length, { limit: limits.maxMessage, what: "input", id });
    }
    let metadata: Metadata;
    try {
      metadata = Metadata.from(headers);
    } catch (error) {
      throw MuonError.from(error, { status: "invalid_argument", id, notProcessed: true });
    }
    const refusal = headersRefusal(metadata, { limit: limits.maxMetadata, id, notProcessed: true });
    if (refusal !== undefined) throw refusal;
    return metadata;
  }

  #leave(call: InboundCall): void {
    this.#calls.delete(call);
    if (this.#calls.size === 0) this.#idle?.resolve();
  }

  async #drain(signal: AbortSignal): Promise<void> {
    this.#draining = true;
    if (this.#calls.size === 0 || signal.aborted) return;
    const { promise, resolve } = this.#idle ??= Promise.withResolvers<void>();
    const abort = () => resolve();
    signal.addEventListener("abort", abort, { once: true });
    await promise;
    signal.removeEventListener("abort", abort);
  }
}
