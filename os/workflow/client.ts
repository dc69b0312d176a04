/**
 * The typed client of a service's workflows.
 *
 * @module
 */

import type { Wire } from "../../decorators/types.ts";
import { typeOf } from "../../runtime/codec/codec.ts";
import type { CallOptions, ClientOptions } from "../../runtime/model/call.ts";
import type { Caller, Context, Resource } from "../../runtime/model/context.ts";
import type { Declared } from "../../runtime/model/declared_errors.ts";
import { type ServiceDefinition, timeoutProblem } from "../../runtime/model/definition.ts";
import type { ServiceContract } from "../../runtime/model/endpoint.ts";
import { MuonError, ofCall, valueText } from "../../runtime/model/errors.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/model/idempotency.ts";
import { Metadata } from "../../runtime/model/metadata.ts";
import type { Returned, Sendable } from "../../runtime/model/schema/input.ts";
import { importApart } from "../../runtime/system/async_context.ts";
import { type Clock, sleep } from "../../runtime/system/clock.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { isUnavailable } from "../store/kv.ts";
import { workflowEndpointsOf } from "./contract.ts";
import { memberOf } from "./endpoints.ts";
import type { OutputOf, RunState, RunStatus } from "./flow.ts";
import type { NamedRun } from "./inspect/operator_call.ts";
import type { WorkflowOperation } from "./options.ts";

/** A value and the options of its call. The value may be left out if its type allows `undefined`. */
type WithOptions<T> = undefined extends T ? [value?: T, options?: CallOptions]
  : [value: T, options?: CallOptions];

/** A run as its callers have it. `I` is its input, `R` what `result` returns, and `S` its signals. */
export interface WorkflowRun<I, R, S> {
  /** Id of the run. */
  readonly id: string;
  /**
   * Resolves once the run is stored. A second start does nothing. Its cause is the option `idempotencyKey`, or else the
   * event, the step or the idempotency key of the context that `workflows` has got.
   *
   * @throws {MuonError} `already_exists`, if the run was started with another input. With the edition and without `reuseId`,
   * `failed_precondition`, if the run is canceled or has failed, and this start has another cause.
   */
  start(...input: WithOptions<I>): Promise<void>;
  /**
   * Resolves once the signal is stored. Calls with the same `idempotencyKey` send one signal. After the run has received the
   * signal, muon remembers that key for the workflow's `retention`.
   *
   * @throws {MuonError} `not_found` before the start, and `failed_precondition` after the end.
   */
  send<K extends keyof S & string>(signal: K, ...data: WithOptions<Wire<S[K]>>): Promise<void>;
  /**
   * Resolves once it is certain that the run will undo its steps and end as `canceled`.
   *
   * @throws {MuonError} `failed_precondition`, if the run is done or has failed.
   */
  cancel(options?: CallOptions): Promise<void>;
  /**
   * Tries a blocked run again now.
   *
   * `noEffect` is for operators, with the permission that `muon workflows` needs. It declares that the step which waits for
   * an operator has not taken effect. The step gets a new `key`, so a method with `once` runs again. Of the other options,
   * only `signal` and `timeout` then apply.
   *
   * @throws {MuonError} With `noEffect`: `failed_precondition`, if no step waits for an operator.
   */
  resume(options?: CallOptions & { readonly noEffect?: boolean }): Promise<void>;
  /** Returns the state of the run, and what it waits for. */
  status(options?: CallOptions): Promise<RunStatus>;
  /**
   * Waits for the end of the run, and returns its output. Without `timeout` or `signal`, it waits as long as the run lasts. It
   * keeps trying while the service is unavailable for up to a minute. `flow.restart` does not end the run, so the wait goes on.
   *
   * @throws {MuonError} The error of a run that has failed, or `canceled`.
   */
  result(options?: CallOptions): R;
}

/** A run as {@link workflows} returns it. */
export interface FullWorkflowRun<I, R, S> extends WorkflowRun<I, R, S> {
  /**
   * For operators and tests: lets a failed run go on, if it has undone nothing. The workflow's interceptors do not run. As
   * `muon workflows`, this process needs the key file of the user who runs the service, or a client certificate.
   *
   * Each step whose error has made the run fail gets another attempt with the same `key`. A step whose error the method has
   * handled does not run again. The run waits for its `limit` again, and if it is canceled meanwhile, it ends only at its turn.
   *
   * @throws {MuonError} `failed_precondition`, if the run has not failed, has undone something, or is a child.
   */
  retry(options?: Pick<CallOptions, "signal" | "timeout">): Promise<void>;
}

type SignalsOf<F> = F extends (input: never, flow: infer W) => unknown
  ? "~signals" extends keyof W ? NonNullable<W["~signals"]> : never
  : never;

type RunOf<F> = F extends (input: infer I, flow: never) => infer R
  ? FullWorkflowRun<Sendable<I>, Promise<Returned<OutputOf<R>>> & Declared<F, MuonError>, SignalsOf<F>>
  : never;

/** Options of a function of {@link Workflows}. */
export interface RunOptions {
  /**
   * In a workflow with `perAccount`, the account whose run is meant. A caller with a token needs the scope `muon:runs` for it.
   *
   * @default {the caller's account}
   */
  readonly account?: string;
}

/** `ids.map(flows.order)` passes an index, which is ignored. A fake can still read both as options. */
type RunOptionsOrIndex = RunOptions | number & RunOptions;

/** What {@link workflows} returns: the workflows of a service class. Each is a function that returns the run with an id. */
export type FullWorkflows<T> = {
  readonly [K in keyof T as [SignalsOf<T[K]>] extends [never] ? never : K]: (
    id: string,
    options?: RunOptionsOrIndex,
  ) => RunOf<T[K]>;
};

/** The same without `retry`, which only operators need. */
export type Workflows<T> = {
  readonly [K in keyof T as [SignalsOf<T[K]>] extends [never] ? never : K]: (
    id: string,
    options?: RunOptionsOrIndex,
  ) => Omit<RunOf<T[K]>, "retry">;
};

/** What the operation `result` responds with. */
export interface RunResult {
  /** `done`, or the state of a run that has not ended within the time of the call. */
  readonly state: RunState;
  /** The output of a run that is done. */
  readonly output?: unknown;
  /** Why the run is blocked. It is left out if the workflow exposes `result` or `status`. */
  readonly reason?: string;
}

/** The metadata with the name of a caller that a gateway has authenticated. */
export const CALLER_NAME = "muon-account";
/** The metadata with {@link RunOptions.account}. */
export const RUN_ACCOUNT = "muon-run-account";

/** The key under which the context of a step has the key of that step. */
export const CAUSE: unique symbol = Symbol.for("muon.workflow.cause");

/** The context of a step. */
export interface HasCause {
  /** The key of the step. */
  readonly [CAUSE]?: string | undefined;
}

/** The metadata with the cause that a context has. It wins over the idempotency key that a client adds by itself. */
export const CONTEXT_CAUSE = "muon-cause";

type Endpoints = Record<string, (input: object, options?: CallOptions) => Promise<never>>;

/** How long `result` goes on while the service is unavailable, and its pause between two calls, in ms. */
const RESULT = { patience: 60_000, pause: 250 } as const;

const clockOfCaller: Resource<Clock> = { name: "clock", open: ({ system }) => system.clock };

/**
 * Returns the workflows of a contract.
 *
 * @param caller A handler's context, a mesh or a service.
 *
 * @example
 * ```ts
 * await workflows(mesh, Orders).fulfil("order-42").start(order);
 * ```
 */
export function workflows<T>(
  caller: Caller,
  contract: ServiceContract & { readonly workflows: object; readonly "~workflows"?: T },
  options?: ClientOptions,
): FullWorkflows<T>;
/**
 * Returns the workflows of a service. As a client, it needs only an `import type` of the class.
 *
 * @param caller A handler's context, a mesh or a service.
 *
 * @example
 * ```ts
 * const run = workflows<Orders>(mesh, "orders").fulfil("order-42");
 * await run.start(order);
 * await run.send("delivered", { by: "post" });
 * ```
 */
export function workflows<T>(
  caller: Caller,
  service: string | ServiceContract<T>,
  options?: ClientOptions,
): FullWorkflows<T>;
export function workflows<T>(
  caller: Caller,
  service: string | ServiceContract<T>,
  options?: ClientOptions,
): FullWorkflows<T> {
  const definition = service as ServiceDefinition | undefined;
  const called = definition?.isContract ? workflowEndpointsOf(definition) : service;
  const endpoints = caller.client<unknown>(called, options) as unknown as Endpoints;
  const runOf = (
    workflow: string,
    id: string,
    { account, ...others }: RunOptions = {},
  ): FullWorkflowRun<unknown, Promise<unknown>, Record<string, undefined>> => {
    warnOfNames(others, { names: ["account"], of: "a run" });
    const call = async (
      operation: WorkflowOperation,
      fields: object,
      options?: CallOptions,
    ): Promise<never> =>
      await endpoints[memberOf(workflow, operation)]!({ id, ...fields }, actingFor(account, options));
    const asOperator = async (
      request: Pick<NamedRun, "action" | "noEffect">,
      options?: Pick<CallOptions, "signal" | "timeout">,
    ): Promise<void> => {
      warnOfNames(options, { names: ["signal", "timeout"], of: request.action });
      const { changeAsOperator } = await importApart(
        () => import("./inspect/operator_call.ts"),
        caller.use(clockOfCaller),
      );
      const name = typeof service === "string" ? service : service.name;
      await changeAsOperator(caller, { ...request, service: name, workflow, id, account }, options);
    };
    return {
      id,
      start: async (input, options) => void await call("start", { input }, withCause(caller, options)),
      send: async (signal, ...[data, options]) => void await call("send", { signal, data }, options),
      cancel: async (options) => void await call("cancel", {}, options),
      resume: async (options) => {
        const { noEffect = false, ...others } = options ?? {};
        if (noEffect === false) await call("resume", {}, "noEffect" in Object(options) ? others : options);
        else if (noEffect === true) await asOperator({ action: "resume", noEffect }, others);
        else throw new TypeError(`noEffect must be true or false: current value is ${valueText(noEffect)}`);
      },
      retry: (options) => asOperator({ action: "retry" }, options),
      status: (options) => call("status", {}, options),
      result: async (options = {}) => {
        const output = await outputOf(caller, options, (limited) => call("result", {}, limited));
        // JSON has changed the bytes and the bigints of a protobuf message.
        const declared = definition?.isContract ? definition.workflows?.[workflow]?.output : undefined;
        return typeOf(declared)?.restore?.(output) ?? output;
      },
    };
  };
  return new Proxy({} as FullWorkflows<T>, {
    // With `then`, the client would pass for a promise.
    get: (_, name) =>
      typeof name === "symbol" || name === "then"
        ? undefined
        : (id: string, how?: RunOptions) => runOf(name, id, how),
  });
}

/** Adds the cause that a caller has to the options of a start, unless they have an idempotency key. */
function withCause(
  caller: Caller & HasCause & Partial<Pick<Context, "uniqueEventId" | "metadata">>,
  options: CallOptions | undefined,
): CallOptions | undefined {
  const cause = caller[CAUSE] ?? caller.uniqueEventId ?? caller.metadata?.get?.(IDEMPOTENCY_KEY);
  if (cause === undefined || options?.idempotencyKey !== undefined) return options;
  const metadata = Metadata.from(options?.metadata);
  return metadata.has(IDEMPOTENCY_KEY)
    ? options
    : { ...options, metadata: metadata.with({ [CONTEXT_CAUSE]: cause }) };
}

/** In a workflow without a guard, the caller's name decides. */
function actingFor(account: string | undefined, options: CallOptions | undefined): CallOptions | undefined {
  if (account === undefined) return options;
  const metadata = Metadata.from(options?.metadata).with({ [CALLER_NAME]: account, [RUN_ACCOUNT]: account });
  return { ...options, metadata };
}

/** Returns how long one call of `result` waits at most, in ms. In virtual time, days should pass with few calls. */
export function longestWait(clock: Clock): number {
  return clock.virtual ? 86_400_000 : 25_000;
}

/** Asks again and again, so that no call outlasts the patience of a proxy, and a restart of the service does no harm. */
async function outputOf(
  caller: Caller & Partial<Pick<Context, "remaining">>,
  { totalTimeout, timeout = totalTimeout ?? Infinity, ...options }: CallOptions,
  ask: (options: CallOptions) => Promise<RunResult>,
): Promise<unknown> {
  const problem = timeoutProblem(timeout);
  if (problem !== undefined) throw new RangeError(problem);
  const clock = caller.use(clockOfCaller);
  const deadline = clock.now() + Math.min(timeout, caller.remaining?.() ?? Infinity);
  let last: RunResult | undefined;
  let failingSince: number | undefined;
  for (let left = deadline - clock.now(); left > 0; left = deadline - clock.now()) {
    try {
      last = await ask({
        ...options,
        timeout: Math.ceil(Math.min(left, longestWait(clock))),
      });
      if (last.state === "done") return last.output;
      failingSince = undefined;
    } catch (error) {
      failingSince ??= clock.now();
      const givesUpAt = Math.min(deadline, failingSince + RESULT.patience);
      if (!isUnavailable(error) || options.signal?.aborted || clock.now() + RESULT.pause >= givesUpAt) {
        throw error;
      }
    }
    await sleep(clock, Math.max(0, Math.min(RESULT.pause, deadline - clock.now())));
  }
  const prospect = last?.state === "blocked"
    ? `It is blocked${last.reason ? `: ${last.reason}` : ""}`
    : "It goes on";
  const text = `The run has not ended in time. ${prospect}`;
  throw ofCall(new MuonError("deadline_exceeded", text, { id: "muon.workflow" }));
}
