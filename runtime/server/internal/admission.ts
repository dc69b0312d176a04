/**
 * Decides whether a call may run, and when: finds its endpoint, and applies the namespace, the queue and the limit on
 * concurrent calls.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import { wrongNamespace } from "../../base/model/peer_namespace.ts";
import type { IncomingCall } from "../../transport/transport.ts";
import { callerOf, type CallOutcomes } from "./call_outcomes.ts";
import type { CallRunner } from "./call_runner.ts";
import type { EndpointLookup, FoundEndpoint } from "./endpoint_lookup.ts";
import { asksForOptions, replyWithOptions } from "./method_options.ts";
import type { ServerOptions } from "./server_options.ts";

/** The components of a server that an {@link Admission} depends on. */
export interface ServerAdmissionDependencies {
  /** Finds the endpoint of a call. */
  readonly endpoints: EndpointLookup;
  /** Counts and logs the refused calls. */
  readonly outcomes: CallOutcomes;
  /** Runs the admitted calls. */
  readonly runner: CallRunner;
}

/** Passes each call of a server to its handler, or refuses the call. */
export class Admission {
  readonly #options: ServerOptions;
  readonly #dependencies: ServerAdmissionDependencies;
  readonly #maxConcurrentCalls: number;

  /** @throws {RangeError} If `maxConcurrentCalls` is less than 1. */
  constructor(options: ServerOptions, dependencies: ServerAdmissionDependencies) {
    const maxConcurrentCalls = options.maxConcurrentCalls ?? Infinity;
    if (!(maxConcurrentCalls >= 1)) {
      throw new RangeError(`maxConcurrentCalls must be from 1: the current value is ${maxConcurrentCalls}`);
    }
    this.#options = options;
    this.#dependencies = dependencies;
    this.#maxConcurrentCalls = maxConcurrentCalls;
  }

  /** Handles a call that has arrived. */
  readonly accept = (call: IncomingCall): void => {
    if (asksForOptions(call)) return this.tellOptions(call);
    const { queue } = this.#options;
    const { endpoints } = this.#dependencies;
    const namespaceError = wrongNamespace(call.head.namespaces, this.#options);
    if (namespaceError !== undefined) return this.#refuseCall(call, namespaceError);
    let foundEndpoint: FoundEndpoint | undefined;
    try {
      foundEndpoint = endpoints.find(call);
    } catch (error) {
      return this.#refuseCall(call, error as MuonError);
    }
    if (foundEndpoint === undefined) {
      endpoints.loadProtobuf().then(
        () => this.accept(call),
        (error) => this.#refuseCall(call, MuonError.from(error)),
      );
      return;
    }
    const { internal, stats } = foundEndpoint.entry;
    if (queue === undefined || internal) return this.#startOrRefuse(call, foundEndpoint);
    queue.submit(
      call,
      stats,
      (refusal) =>
        refusal === undefined ? this.#startOrRefuse(call, foundEndpoint) : this.#refuseCall(call, refusal),
    );
  };

  /** Responds to a client that requests only the options of the service's methods. */
  tellOptions(call: IncomingCall): void {
    const service = this.#dependencies.endpoints.services.get(call.head.service)?.definition;
    const refusal = wrongNamespace(call.head.namespaces, this.#options);
    replyWithOptions(call, refusal === undefined ? service : undefined);
  }

  #startOrRefuse(call: IncomingCall, found: FoundEndpoint): void {
    const { runner } = this.#dependencies;
    if (found.entry.internal || runner.running < this.#maxConcurrentCalls) runner.start(call, found);
    else this.#refuseCall(call, this.#createBusyError());
  }

  /** Refuses a call before its handler runs. */
  #refuseCall(call: IncomingCall, error: MuonError): void {
    this.#dependencies.outcomes.refused({ ...callerOf(call), error });
    call.fail(error);
  }

  #createBusyError(): MuonError {
    return new MuonError(
      "resource_exhausted",
      `This node has as many calls in progress as it accepts: ${this.#maxConcurrentCalls} (maxConcurrentCalls)`,
      { id: "muon.server", notProcessed: true },
    );
  }
}
