/**
 * The server of a request-based transport. It passes requests to the service, and drains them at shutdown.
 *
 * @module
 */

import { Wakeup } from "../../base/util/async.ts";
import { errorReason, MuonError, withReason } from "../../base/model/errors.ts";
import { Metadata } from "../../base/model/metadata.ts";
import type { Limits } from "../../base/model/policy.ts";
import type { Clock } from "../../base/system/clock.ts";
import type { Peer } from "../../base/http/host.ts";
import { tooLarge } from "../../base/http/body.ts";
import { isBytes } from "../../base/util/bytes.ts";
import { headersRefusal } from "../internal/metadata_limit.ts";
import type { CallHandler, Listener } from "../transport.ts";
import { InboundCall } from "./inbound.ts";
import type { RequestListener, TransportRequest, TransportResponse } from "./request_transport.ts";

/** Options of a {@link RequestServer}. */
export interface RequestServerOptions {
  /** Name of the transport. */
  readonly name: string;
  /** The clock for timeouts. */
  readonly clock: Clock;
  /** Size limits for messages and metadata. */
  readonly limits: Limits;
  /** Handles the incoming calls. */
  readonly accept: CallHandler;
}

/** Turns the requests of a transport into calls of the service. */
export class RequestServer {
  readonly #options: RequestServerOptions;
  readonly #calls = new Set<InboundCall>();
  #isDraining = false;
  /** Resolves when no call is left. */
  readonly #idle = new Wakeup();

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
    const caller = peer ?? { address: name };
    const { service = "", endpoint = "" } = request;
    try {
      const metadata = this.#validateRequest(request);
      const call = new InboundCall(request, {
        clock,
        limits,
        peer: caller,
        metadata,
        finished: (finishedCall) => this.#removeCall(finishedCall),
      });
      if (!call.over) {
        this.#calls.add(call);
        accept(call);
      }
      return await call.response;
    } catch (thrown) {
      const error = MuonError.from(thrown);
      if (error.id === "muon.transport" && error.notProcessed) {
        accept.refused?.({ service, endpoint, peer: caller, error });
      }
      const { status, detail, id, code, details, notProcessed } = error;
      // Copy the error for the caller with `answered` set, because this node has responded.
      const responseError = new MuonError(status, detail, {
        id,
        code,
        notProcessed,
        answered: true,
        cause: error,
        ...(details === undefined ? {} : { details }),
      });
      throw withReason(responseError, errorReason(error));
    }
  }

  /**
   * Wraps the transport's listener for the service. The result can drain the calls, and disposing it closes the
   * transport's listener.
   */
  listener(listener: RequestListener): Listener {
    return {
      address: listener.address,
      drain: (signal) => this.#drain(signal),
      [Symbol.asyncDispose]: async () => {
        this.#isDraining = true;
        const error = new MuonError("unavailable", "The service stops", { id: "muon.transport" });
        for (const call of [...this.#calls]) call.stop(error);
        await listener.close();
      },
    };
  }

  /** @throws {MuonError} If the request is refused. */
  #validateRequest({ headers, body }: TransportRequest): Metadata {
    const { limits } = this.#options;
    const id = "muon.transport";
    if (this.#isDraining) {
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

  #removeCall(call: InboundCall): void {
    this.#calls.delete(call);
    if (this.#calls.size === 0) this.#idle.wake();
  }

  async #drain(signal: AbortSignal): Promise<void> {
    this.#isDraining = true;
    if (this.#calls.size > 0) await this.#idle.wait(signal);
  }
}
