/**
 * Server: receives calls from transports. `admission.ts` decides whether and when a call runs, and `call_runner.ts` runs
 * its handler and sends the response.
 *
 * @module
 */

import { captureContext, importApart } from "../base/system/async_context.ts";
import type { CallStats } from "../base/model/call_stats.ts";
import type { ServiceDefinition } from "../base/model/definition.ts";
import type { CallHandler, IncomingCall, RefusedCall } from "../transport/transport.ts";
import { Admission } from "./internal/admission.ts";
import { CallOutcomes } from "./internal/call_outcomes.ts";
import { CallRunner } from "./internal/call_runner.ts";
import type { DebugInfo } from "./debug.ts";
import { EndpointLookup } from "./internal/endpoint_lookup.ts";
import { asksForOptions } from "./internal/method_options.ts";
import type { ServerOptions } from "./internal/server_options.ts";
import { type ServiceEntry, serviceEntry } from "./internal/table.ts";

export { CallLog, notFoundLogger } from "./internal/call_log.ts";
export { joinSpan } from "./internal/call_span.ts";
export { completeInvocationOf, interceptOnServer } from "./internal/copied_calls.ts";
export { declared, declaredError } from "./internal/declared_error.ts";
export { HANDLER_STARTED } from "./internal/handler_start.ts";
export { asReply } from "./internal/reply_error.ts";
export type { LoadProtobuf } from "./internal/server_options.ts";
export { memberOf, type ServiceEntry } from "./internal/table.ts";

/** Handles the calls of transports. */
export interface Server {
  /** Handles a call. Pass this function to transports. */
  readonly accept: CallHandler;
  /** Services that are served. */
  readonly services: readonly ServiceEntry[];
  /** Counts the calls of services that are not served. */
  readonly unknown: CallStats;
  /** What the `Debug` endpoints report about the process. */
  readonly debug: DebugInfo;
  /** Number of calls whose handler has not ended, without those of `Debug` endpoints. */
  readonly inflight: number;
  /**
   * Adds a service.
   *
   * @throws {TypeError} If a service with this name and handler was already added, or the implementation lacks a member.
   */
  handle(definition: ServiceDefinition, implementation: object): void;
  /** Logs the failures that were counted but not logged yet. Call it when the service stops. */
  flushLog(): void;
}

/**
 * Creates a server. It does not listen on a port: transports pass calls to it.
 *
 * @throws {RangeError} If `maxConcurrentCalls` is less than 1.
 *
 * @example
 * ```ts
 * const server = createServer({ clock, codecs, outgoing, log, debug });
 * server.handle(definition, { hello: ({ name }) => ({ greeting: `Hello ${name}` }) });
 * host.mount(transport.protocol(server.accept));
 * ```
 */
export function createServer(options: ServerOptions): Server {
  const { clock, platform = {}, inScope } = options;
  const endpoints = new EndpointLookup(options, () => importApart(options.loadProtobuf, clock));
  const outcomes = new CallOutcomes(endpoints, options);
  const runner = new CallRunner(options, outcomes);
  const admission = new Admission(options, { endpoints, outcomes, runner });
  const { accept } = admission;
  const inOwnContext = captureContext(platform);

  return {
    accept: Object.assign(
      inScope === undefined
        ? (call: IncomingCall) => call.ownContext === true ? accept(call) : inOwnContext(accept, call)
        : (call: IncomingCall) =>
          asksForOptions(call)
            ? admission.tellOptions(call)
            : (call.ownContext === true ? inScope.here : inScope)(accept, call),
      {
        serves: (service: string, handler?: string) => endpoints.serves(service, handler),
        takesStream: (service: string, endpoint: string) => endpoints.takesStream(service, endpoint),
        honoursKeys: (service: string, endpoint: string) => endpoints.honoursKeys(service, endpoint),
        refused: (call: RefusedCall) => outcomes.refused(call),
        namespace: options.namespace,
        realm: options.realm,
      },
    ),
    debug: options.debug,
    unknown: outcomes.unknown,
    flushLog: () => outcomes.flushLog(),
    get inflight() {
      return runner.running;
    },
    get services() {
      return [...endpoints.services.values()];
    },
    handle(definition, implementation) {
      const entry = serviceEntry(definition, implementation, {
        interceptors: options.interceptors ?? [],
        platform,
      });
      endpoints.add(entry);
    },
  };
}
