/**
 * Decides whether a call may run, and when: finds its endpoint, and applies the namespace, the queue and the limit on
 * concurrent calls.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { wrongNamespace } from "../model/peer_namespace.ts";
import type { IncomingCall } from "../transport/transport.ts";
import { callerOf, type CallOutcomes } from "./call_outcomes.ts";
import type { CallRunner } from "./call_runner.ts";
import type { EndpointLookup, FoundEndpoint } from "./endpoint_lookup.ts";
import { asksForOptions, replyWithOptions } from "./method_options.ts";
import type { ServerOptions } from "./server_options.ts";

/** The parts of a server that an {@link Admission} uses. */
export interface AdmissionParts {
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
  readonly #parts: AdmissionParts;
  readonly #maxConcurrentCalls: number;

  /** @throws {RangeError} If `maxConcurrentCalls` is less than 1. */
  constructor(options: ServerOptions, parts: AdmissionParts) {
    const maxConcurrentCalls = options.maxConcurrentCalls ?? Infinity;
    if (!(maxConcurrentCalls >= 1)) {
      throw new RangeError(`maxConcurrentCalls must be from 1: the current value is ${maxConcurrentCalls}`);
    }
    this.#options = options;
    this.#parts = parts;
    this.#maxConcurrentCalls = maxConcurrentCalls;
  }

  /** Handles a call that has arrived. */
  readonly accept = (call: IncomingCall): void => {
    if (asksForOptions(call)) return this.tellOptions(call);
    const { namespace, refusalOf, queue } = this.#options;
    const { endpoints } = this.#parts;
    const stray = wrongNamespace(call.head.namespaces, namespace);
    if (stray !== undefined) return this.#refuse(call, stray);
    let found: FoundEndpoint | undefined;
    try {
      found = endpoints.find(call);
    } catch (error) {
      return this.#refuse(call, error as MuonError);
    }
    if (found === undefined) {
      endpoints.loadProtobuf().then(
        () => this.accept(call),
        (error) => this.#refuse(call, MuonError.from(error)),
      );
      return;
    }
    const { internal, stats, service } = found.entry;
    const barred = refusalOf?.(call, service);
    if (barred !== undefined) return this.#refuse(call, barred);
    if (queue === undefined || internal) return this.#begin(call, found);
    queue.submit(
      call,
      stats,
      (refusal) => refusal === undefined ? this.#begin(call, found) : this.#refuse(call, refusal),
    );
  };

  /** Answers a client that asks only for the options of the methods. */
  tellOptions(call: IncomingCall): void {
    const { namespace, refusalOf } = this.#options;
    const service = this.#parts.endpoints.services.get(call.head.service)?.definition;
    const refusal = wrongNamespace(call.head.namespaces, namespace) ??
      (service && refusalOf?.(call, service));
    replyWithOptions(call, refusal === undefined ? service : undefined);
  }

  #begin(call: IncomingCall, found: FoundEndpoint): void {
    const { runner } = this.#parts;
    if (found.entry.internal || runner.running < this.#maxConcurrentCalls) runner.start(call, found);
    else this.#refuse(call, this.#busy());
  }

  /** Refuses a call before its handler runs. */
  #refuse(call: IncomingCall, error: MuonError): void {
    this.#parts.outcomes.refused({ ...callerOf(call), error });
    call.fail(error);
  }

  #busy(): MuonError {
    return new MuonError(
      "resource_exhausted",
      `This node has as many calls in progress as it accepts: ${this.#maxConcurrentCalls} (maxConcurrentCalls)`,
      { id: "muon.server", notProcessed: true },
    );
  }
}
