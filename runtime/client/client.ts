/**
 * The client makes calls. Each call passes through these steps: call interceptors, deadline, retries, node selection,
 * attempt interceptors, connection.
 *
 * @module
 */

import { captureContext, clockInContext, type RunInContext } from "../base/system/async_context.ts";
import type { CallOptions } from "../base/model/call.ts";
import { cutStream } from "../base/model/endless.ts";
import { MuonError } from "../base/model/errors.ts";
import type { Candidate, PickContext } from "../base/model/selection.ts";
import type { Interceptor, Invocation } from "../base/model/interceptor.ts";
import { interceptPassed, type PassedValue, takeOptions } from "../base/model/passed_value.ts";
import { type Logger, SILENT } from "../base/log/log.ts";
import { fixedPolicy } from "../base/model/policy_provider.ts";
import type { SpanRecorder } from "../base/model/span.ts";
import type { AskOptions } from "../selector/registry_selector.ts";
import { TimerWheel } from "../base/util/timer_wheel.ts";
import { traceIdOf, traces } from "../base/model/trace.ts";
import type { CallHandler, Transport } from "../transport/transport.ts";
import type { BalancedAddresses } from "./internal/balanced_addresses.ts";
import { spanOf } from "./internal/call_span.ts";
import { siteOf } from "./internal/callers.ts";
import { ClientCall } from "./internal/client_call.ts";
import type { CallParent, ClientCore, NearPick, OwnNodes } from "./internal/client_core.ts";
import { ConnectionPool } from "./internal/connection_pool.ts";
import { DeclaredMethods, type DeclaredResults } from "./internal/declared_methods.ts";
import type { HeadersFor } from "./internal/edge_proofs.ts";
import { MadeCalls, type MadeStats } from "./internal/made_calls.ts";
import { PendingCall } from "./pending_call.ts";
import { checkOptions, type Target } from "./internal/target.ts";
import { wantedNamespaces } from "./internal/wanted_namespaces.ts";

export { BalancedAddresses, type NameSelector } from "./internal/balanced_addresses.ts";
export type { CallParent, CallRepeater, NearPick, OwnNodes } from "./internal/client_core.ts";
export { callDefaults, withDefaults } from "./internal/client_options.ts";
export { Compatibility, type CompatibilityOptions } from "./internal/compatibility.ts";
export type { DeclaredResults } from "./internal/declared_methods.ts";
export { edgeProofs } from "./internal/edge_proofs.ts";
export { clientMetrics } from "./internal/metrics.ts";
export { type ClientMethod, createProxy } from "./internal/proxy.ts";
export type { SignalCalls } from "./internal/signal_calls.ts";
export { Target } from "./internal/target.ts";

/** Options of {@link RpcClient}. */
export interface RpcClientOptions extends Pick<ClientCore, "system" | "selector" | "codecs" | "policy"> {
  /** Picks nodes for addresses with `dns+`. @default {the platform resolves their names when it connects} */
  readonly balanced?: BalancedAddresses | undefined;
  /** The namespace in which the selector finds nodes; `-` for none. @default {calls may run in any} */
  readonly namespace?: string | undefined;
  /** The nodes of this process. @default {only the selector finds nodes} */
  readonly own?: OwnNodes | undefined;
  /** On the edge, what nodes have told earlier requests about their methods. @default {each connection asks} */
  readonly declared?: DeclaredResults | undefined;
  /** Transports, in order of preference. */
  readonly transports: readonly Transport[];
  /** Content type of inputs, if a call does not set one. @default {the connection's own, or "application/cbor"} */
  readonly contentType?: string;
  /** Interceptors that run once for each call, outermost first. @default {[]} */
  readonly interceptors?: readonly Interceptor[];
  /** Interceptors that run for each attempt of a call, outermost first. @default {[]} */
  readonly attemptInterceptors?: readonly Interceptor[];
  /** Called when a call fails that nothing awaits. `trace` is the id of the call's trace. */
  readonly onUnobservedError: (error: MuonError, trace: string | undefined) => void;
  /** Receives a line for each retry and each failed call, at level `debug`. @default {SILENT} */
  readonly log?: Logger;
  /**
   * Whether the user's own code chooses nodes or policies. That code must run in the caller's async context.
   *
   * @default {false}
   */
  readonly choosers?: boolean;
  /** Records the calls of sampled traces, and those that fail. @default {nothing is recorded} */
  readonly recorder?: SpanRecorder | undefined;
  /** Handles calls that nodes make over the connections of this client. */
  readonly accept?: CallHandler;
  /** Returns the headers for a node. @default {none} */
  readonly headersFor?: HeadersFor | undefined;
  /** Returns a resource, for interceptors. @default {there are none} */
  readonly use?: Invocation["use"];
}

/** Makes calls. */
export class RpcClient implements AsyncDisposable {
  readonly #options: RpcClientOptions;
  readonly #core: ClientCore;
  /** Runs code that does not belong to a single call, in the async context that created the client. */
  readonly #run: RunInContext;

  constructor(options: RpcClientOptions) {
    const { system, interceptors = [], attemptInterceptors = [] } = options;
    this.#options = options;
    this.#run = captureContext(system.platform);
    const namespacesFor = wantedNamespaces(options.namespace);
    this.#core = {
      near: undefined,
      use: options.use ?? noResources,
      system,
      selector: options.selector,
      namespacesFor,
      balanced: options.balanced,
      connections: new ConnectionPool(options.transports, {
        clock: system.clock,
        run: this.#run,
        accept: options.accept,
        headersFor: options.headersFor,
      }),
      endless: new Set(),
      own: options.own,
      methods: new DeclaredMethods(system.clock, { shared: options.declared, namespacesFor }),
      codecs: options.codecs,
      log: options.log ?? SILENT,
      contentType: options.contentType,
      policy: options.policy,
      choosers: options.choosers ?? false,
      calls: new MadeCalls({
        log: options.log ?? SILENT,
        clock: system.clock,
        recorder: options.recorder,
      }),
      traces: traces(system.entropy),
      callers: system.platform.callers,
      wheel: new TimerWheel(clockInContext(system)),
      aroundCall: interceptors.length === 0
        ? undefined
        : interceptPassed(interceptors, (invocation) => (invocation as ClientCall).run(), { passedOf }),
      aroundAttempt: attemptInterceptors.length === 0
        ? undefined
        : interceptPassed(attemptInterceptors, (invocation) => (invocation as ClientCall).send(), {
          passedOf,
          first: interceptors.length,
        }),
    };
  }

  /**
   * Makes a call. If the node is known and a connection to it is open, the call is sent before this returns.
   *
   * @param context `plain` skips the interceptors.
   * @throws {TypeError | RangeError} If an option is invalid.
   */
  call<T>(target: Target, input: unknown, context: {
    readonly options?: CallOptions | undefined;
    readonly parent?: CallParent | undefined;
    readonly plain?: boolean;
  }): PendingCall<T> {
    const { parent } = context;
    const core = context.plain
      ? { ...this.#core, aroundCall: undefined, aroundAttempt: undefined }
      : this.#core;
    const given = context.options ? checkOptions(takeOptions(context.options)) : undefined;
    const { recorder } = this.#options;
    const span = recorder === undefined ? undefined : spanOf(recorder, { target, options: given, parent });
    const options = span === undefined ? given : span.options;
    const pending = new PendingCall<T>(this.#unobserved, span);
    const call = new ClientCall({
      client: core,
      target,
      input,
      options,
      added: undefined,
      parent,
      pending: pending as PendingCall,
      span,
      site: core.callers === "call" ? siteOf(this.call) : undefined,
    });
    pending.cancelWith(call);
    // If an interceptor calls `enterWith` of an `AsyncLocalStorage`, that affects this call, but not the caller's code
    // after it.
    if (core.aroundCall === undefined && core.aroundAttempt === undefined) call.start();
    else captureContext(this.#options.system.platform)(() => call.start());
    return pending;
  }

  /**
   * Calls one node without an input, for muon's own purposes. Interceptors, policies, metrics and the selector do not see it.
   */
  ask<T>(target: Target, candidate: Candidate, { timeout, endsWhenGone }: AskOptions): PendingCall<T> {
    const pending = new PendingCall<T>(this.#unobserved, undefined);
    const client: ClientCore = {
      ...this.#core,
      near: () => ({ candidate, done() {} }),
      endsWhenGone,
      policy: fixedPolicy(undefined),
      calls: new MadeCalls({ log: SILENT, clock: this.#core.system.clock }),
      aroundCall: undefined,
      aroundAttempt: undefined,
    };
    new ClientCall({
      client,
      target,
      input: undefined,
      options: { timeout, retries: 0 },
      added: undefined,
      parent: undefined,
      pending: pending as PendingCall,
      span: undefined,
      site: undefined,
    }).start();
    return pending;
  }

  /** From now on, calls prefer the node in this process that `near` returns, if it returns one. */
  preferNear(near: (call: PickContext) => NearPick | undefined): void {
    this.#core.near = near;
  }

  /** Statistics of the calls that this client made, by endpoint. */
  get stats(): Iterable<MadeStats> {
    return this.#core.calls.stats;
  }

  /** Waits until the calls in flight have finished or the signal is aborted. It does not wait for endless streams. */
  drain(signal: AbortSignal): Promise<void> {
    for (const call of this.#core.endless) call.disconnect();
    return this.#core.connections.drain(signal);
  }

  /** Lets the loops that still wait after {@link RpcClient.drain} throw. Returns whether there were any. */
  cutWaitingLoops(): boolean {
    const { connections, endless, system } = this.#core;
    if (!connections.isDraining || endless.size === 0) return false;
    // A background loop often has no `catch`. Its error must not end the process before the rest of the stop.
    system.platform.ignoreCutStreams?.();
    for (const call of endless) call.cancel(cutStream());
    return true;
  }

  /** Ends every call and closes every connection. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.cutWaitingLoops();
    await this.#core.connections[Symbol.asyncDispose]();
  }

  /** Waits until the end of this turn of the event loop. A caller that awaits its call has done so by then. */
  readonly #unobserved = (call: PendingCall<unknown>, error: MuonError): void => {
    this.#options.system.platform.endOfTurn(() => {
      if (!call.observed) this.#run(this.#options.onUnobservedError, error, traceIdOf(call.traceparent));
    });
  };
}

function passedOf(invocation: Invocation): PassedValue {
  return (invocation as ClientCall).passed;
}

function noResources(): never {
  throw new MuonError("failed_precondition", "This client has no resources", { id: "muon.client" });
}
