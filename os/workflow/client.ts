/**
 * The typed client of a service's workflows.
 *
 * @module
 */

import type { Parsed, Wire } from "../../decorators/types.ts";
import { typeOf } from "../../runtime/codec/codec.ts";
import type { CallOptions, ClientOptions } from "../../runtime/base/model/call.ts";
import type { Caller, Context, Resource } from "../../runtime/base/model/context.ts";
import type { Declared } from "../../runtime/base/model/declared_errors.ts";
import { type ServiceDefinition, timeoutProblem } from "../../runtime/base/model/definition.ts";
import type { ServiceContract } from "../../runtime/base/model/endpoint.ts";
import { MuonError, ofCall, valueText } from "../../runtime/base/model/errors.ts";
import { IDEMPOTENCY_KEY } from "../../runtime/base/model/idempotency.ts";
import { Metadata } from "../../runtime/base/model/metadata.ts";
import { refuseRepeatedEffect } from "../../runtime/base/model/repeated_function.ts";
import type { Returned, Sendable } from "../../runtime/base/schema/input.ts";
import { importApart } from "../../runtime/base/system/async_context.ts";
import { type Clock, sleep } from "../../runtime/base/system/clock.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import type { ServerCall } from "../../runtime/server/server_call.ts";
import { isUnavailable } from "../store/kv.ts";
import { workflowEndpointsOf } from "./internal/contract.ts";
import { operationMemberName } from "./endpoints.ts";
import type { AnySchema } from "../../runtime/base/schema/schema.ts";
import { MAY_READ_VIEW } from "./names.ts";
import type {
  DeclaredView,
  Flow,
  OutputOf,
  RemoteWorkflow,
  RunOptions,
  RunState,
  RunStatus,
  RunUpdate,
} from "./flow.ts";
import type { RunFinder } from "./inspect/run_query.ts";
import type { PauseAction } from "./inspect/messages.ts";
import type { OperatorRunChange, PauseWorkflowOptions } from "./inspect/operator_call.ts";
import type { WorkflowOperation } from "./options.ts";
import { remoteWorkflowsOf } from "./internal/remote_target.ts";

/** A value and the options of its call. The value may be left out if its type allows `undefined`. */
type WithOptions<T> = undefined extends T ? [value?: T, options?: CallOptions]
  : [value: T, options?: CallOptions];

/**
 * A caller's handle to one run of a workflow. `I` is the run's input, `R` is what `result` returns, `S` describes
 * its signals, and `V` is its view.
 */
export interface WorkflowRun<I, R, S, V = unknown> {
  /** Id of the run. */
  readonly id: string;
  /**
   * Starts the run, and resolves once it is stored. A repeated start does nothing. Each start has a cause, which
   * identifies what triggered it: the option `idempotencyKey`, or else the event, the step or the idempotency key of
   * the context that was passed to `workflows`.
   *
   * @throws {MuonError} `already_exists`, if the run was started with another input. `failed_precondition`, if this
   *   start has another cause, and the run is done. Without `reuseId`, also if the run is canceled or has failed.
   */
  start(...input: WithOptions<I>): Promise<void>;
  /**
   * Sends a signal, and resolves once it is stored. Calls with the same `idempotencyKey` send only one signal. After
   * the run has received the signal, muon remembers that key for the workflow's `retention`.
   *
   * @throws {MuonError} `not_found` if the run has not started, and `failed_precondition` if it has ended.
   */
  send<K extends keyof S & string>(signal: K, ...data: WithOptions<Wire<S[K]>>): Promise<void>;
  /**
   * Sends a signal, and returns the run's view after the method has taken the signal and has run to its next `await`. If
   * the run is on its way to a wait, the call waits up to its timeout. The signal never stays unread. A repeat with the
   * same `idempotencyKey` is not taken twice, and succeeds if the first call was taken.
   *
   * Guards see the call as `send`. The result is `undefined` if the run has shown nothing, or if the caller may not call
   * `status`.
   *
   * @throws {MuonError} `failed_precondition`, if the run waits only for other things, is blocked, or has ended. The
   *   signal is then never taken. After any temporary error, repeat the call with the same key to find out.
   */
  ask<K extends keyof S & string>(signal: K, ...data: WithOptions<Wire<S[K]>>): Promise<V | undefined>;
  /**
   * Cancels the run. Resolves once it is certain that the run will undo its steps and end as `canceled`.
   *
   * @throws {MuonError} `failed_precondition`, if the run is done or has failed.
   */
  cancel(options?: CallOptions): Promise<void>;
  /**
   * Retries a blocked run immediately. A step that waits for its next attempt is also tried now, without using up an
   * attempt.
   *
   * `noEffect` is for operators, and needs the same permission as `muon workflows`. It declares that the step which
   * waits for an operator has not taken effect. The step gets a new `key`, so a method with `once` runs again. With
   * `noEffect`, only the options `signal` and `timeout` apply.
   *
   * @throws {MuonError} With `noEffect`: `failed_precondition`, if no step waits for an operator, or the service's
   *   code cannot continue the run.
   */
  resume(options?: CallOptions & { readonly noEffect?: boolean }): Promise<void>;
  /** Returns the state of the run, its view, and what it waits for. */
  status(options?: CallOptions): Promise<RunStatus<V>>;
  /**
   * Waits for the end of the run, and returns its output. Without `timeout` or `signal`, it waits as long as the run
   * lasts. While the service is unavailable, it keeps trying for up to a minute. `flow.restart` does not end the run,
   * so the wait continues.
   *
   * @throws {MuonError} The error of a run that has failed, or `canceled`.
   */
  result(options?: CallOptions): R;
  /**
   * Streams the run's current state, progress and view, and then their changes. The last item says how the run has ended: a
   * run that fails or is canceled does not make the stream throw. The stream continues on another node after a stop or
   * a crash. `P` is the type that the steps pass to `reportProgress`, and is not checked.
   *
   * @throws {MuonError} `not_found`, if the run has not started, or is deleted.
   */
  watch<P = unknown>(options?: CallOptions): AsyncIterable<RunUpdate<Awaited<R>, P, V>>;
  /**
   * For operators and tests: continues a failed run, if the run has undone nothing. The workflow's interceptors do not
   * run. Like `muon workflows`, this process needs the key file of the user who runs the service, or a client
   * certificate.
   *
   * Each step whose error made the run fail gets another attempt with the same `key`. A step whose error the method has
   * handled does not run again. The run waits for its `limit` again. If it is canceled during that wait, it ends only
   * when the limit admits it.
   *
   * @throws {MuonError} `failed_precondition`, if the run has not failed, has undone something, is a child, or has failed together with a child in another service.
   */
  retry(options?: Pick<CallOptions, "signal" | "timeout">): Promise<void>;
}

// Compare with `void`, for which the compiler does not read a method's return type. Otherwise a method could not return
// what it gets from the workflows of its own class, unless it declared that type.
type SignalsOf<F> = F extends (input: never, flow: infer W) => void
  ? "~signals" extends keyof W ? NonNullable<W["~signals"]> : never
  : never;

/** The view of a workflow whose method has the type `F`, as it leaves the service. */
type ViewOf<F> = F extends (input: never, flow: infer W) => unknown
  ? DeclaredView<W> extends AnySchema ? Parsed<DeclaredView<W>> : DeclaredView<W>
  : never;

/** The input of the methods that `send` and `ask` add. */
type SignalRequest<F> = {
  [K in keyof SignalsOf<F>]: RunId & { signal: K } & Field<"data", Wire<SignalsOf<F>[K]>>;
}[keyof SignalsOf<F>];

type RunOf<F> = F extends (input: infer I, flow: never) => infer R ? WorkflowRun<
    Sendable<I>,
    Promise<Returned<OutputOf<R>>> & Declared<F, MuonError>,
    SignalsOf<F>,
    Returned<ViewOf<F>>
  >
  : never;

/**
 * Also accepts the index that `ids.map(flows.order)` passes, which is ignored. The intersection lets a fake read either
 * value as options.
 */
type RunOptionsOrIndex = RunOptions | number & RunOptions;

/**
 * The workflows of a service class, as {@link workflows} returns them. Each workflow is a function that takes an id and
 * returns the handle to that run.
 */
export type Workflows<T> = {
  readonly [K in keyof T as [SignalsOf<T[K]>] extends [never] ? never : K]: (
    id: string,
    options?: RunOptionsOrIndex,
  ) => RunOf<T[K]>;
};

/** The `list` and `count` of each workflow. They are not part of {@link Workflows}, so that a fake need not have them. */
export type RunFinders<T> = { readonly [K in keyof Workflows<T>]: RunFinder };

/** What {@link workflows} returns in a workflow's method: the workflows that `flow.call` can start as children. */
type RemoteWorkflows<T> = {
  readonly [K in keyof Workflows<T> & keyof T]: T[K] extends (input: infer I, flow: infer F) => infer R
    ? RemoteWorkflow<I, F & Pick<Flow, "step">, R>
    : never;
};

/** The method that each operation adds for a workflow whose method has the type `F`. */
type OperationMethods<F, P> = F extends (input: infer I, flow: never) => infer R ? {
    start(request: RunId & Field<"input", I>): void;
    send(request: SignalRequest<F>): void;
    ask(request: SignalRequest<F>): ViewOf<F> | undefined;
    cancel(request: RunId): void;
    resume(request: RunId): void;
    status(request: RunId): RunStatus<ViewOf<F>>;
    result(request: RunId): Omit<RunResult, "output"> & { readonly output?: OutputOf<R> };
    watch(request: RunId): AsyncIterable<RunUpdate<OutputOf<R>, P, ViewOf<F>>>;
  }
  : never;

type RunId = { readonly id: string };
/** A field that may be left out if its type allows `undefined`. */
type Field<K extends string, T> = undefined extends T ? Partial<Record<K, T>> : Record<K, T>;

/**
 * The methods that the workflow `K` of a service class or of a contract adds, such as `transcodeWatch`, for the typed client of a page.
 * `P` is the type of the workflow's progress.
 *
 * @example
 * ```ts
 * const media = createClient<Media & WorkflowMethods<Media, "transcode">>("media", { url: "/api", routes: true });
 * for await (const { state, progress } of media.transcodeWatch({ id })) show(state, progress);
 * ```
 */
export type WorkflowMethods<
  T,
  K extends keyof Workflows<WithWorkflows<T>> & keyof WithWorkflows<T> & string,
  P = unknown,
> = {
  readonly [O in WorkflowOperation as `${K}${Capitalize<O>}`]: OperationMethods<WithWorkflows<T>[K], P>[O];
};

/** The type whose members are the workflows of a class or of a contract. */
type WithWorkflows<T> = "~workflows" extends keyof T ? NonNullable<T["~workflows"]> : T;

/** The response of the operation `result`. */
export interface RunResult {
  /** `done`, or the current state if the run has not ended before the call's time was up. */
  readonly state: RunState;
  /** The output of a run that is done. */
  readonly output?: unknown;
  /** Why the run is blocked. It is left out if the workflow exposes `result` or `status`. */
  readonly reason?: string;
}

/** The metadata key that holds the name of a caller that a gateway has authenticated. */
export const CALLER_ACCOUNT_HEADER = "muon-account";
/** The metadata key that holds {@link RunOptions.account}. */
export const RUN_ACCOUNT_HEADER = "muon-run-account";

/**
 * The metadata key that holds the cause of a start, as taken from the caller's context. It takes precedence over the
 * idempotency key that a client adds by itself.
 */
export const START_CAUSE_HEADER = "muon-cause";

type Endpoints = Record<
  string,
  (input: object, options?: CallOptions) => Promise<never> & AsyncIterable<never>
>;

/**
 * How long `result` keeps trying while the service is unavailable (`patience`), and its delay between two calls
 * (`pause`), in ms.
 */
const RESULT_POLLING = { timeout: 60_000, pause: 250 } as const;

const clockOfCaller: Resource<Clock> = { name: "clock", open: ({ system }) => system.clock };

/**
 * In a workflow's method: returns the workflows of a contract, for `flow.call`.
 *
 * @example
 * ```ts
 * const label = await flow.call("ship", workflows(flow, Shipments).ship, parcel);
 * ```
 */
export function workflows<T>(
  flow: Pick<Flow, "step">,
  contract: ServiceContract & { readonly workflows: object; readonly "~workflows"?: T },
  options?: ClientOptions,
): RemoteWorkflows<T>;
/**
 * In a workflow's method: returns the workflows of a service, for `flow.call`.
 *
 * @example
 * ```ts
 * const label = await flow.call("ship", workflows<Shipments>(flow, "shipments").ship, parcel);
 * ```
 */
export function workflows<T>(
  flow: Pick<Flow, "step">,
  service: string | ServiceContract<T>,
  options?: ClientOptions,
): RemoteWorkflows<T>;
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
): Workflows<T> & RunFinders<T>;
/**
 * Returns the workflows of a service. Like a client, it needs only an `import type` of the class.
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
): Workflows<T> & RunFinders<T>;
export function workflows<T>(
  caller: Caller | Pick<Flow, "step">,
  service: string | ServiceContract<T>,
  options?: ClientOptions,
): object {
  const definition = service as ServiceDefinition | undefined;
  const target = definition?.isContract ? workflowEndpointsOf(definition) : service;
  if ("step" in caller) return remoteWorkflowsOf(target as string | ServiceDefinition, options);
  const endpoints = caller.client<unknown>(target, options) as unknown as Endpoints;
  const serviceName = typeof service === "string" ? service : service.name;
  const runOf = (
    workflow: string,
    id: string,
    runOptions: RunOptions = {},
  ): WorkflowRun<unknown, Promise<unknown>, Record<string, undefined>> => {
    checkOptionNames(runOptions, { names: ["account"], of: "a run" });
    const { account } = runOptions;
    const callOperation = async (
      operation: WorkflowOperation,
      fields: object,
      options?: CallOptions,
    ): Promise<never> => {
      if (operation !== "status" && operation !== "result") refuseChangeOfRuns(operation, workflow);
      return await endpoints[operationMemberName(workflow, operation)]!(
        { id, ...fields },
        withAccount(account, options),
      );
    };
    // Restores the bytes and bigints of a protobuf message, which JSON has converted to other types.
    const schemas = definition?.isContract ? definition.workflows?.[workflow] : undefined;
    const restore = (field: "output" | "view", value: unknown): unknown =>
      value && (typeOf(schemas?.[field])?.restore?.(value) ?? value);
    const withRestored = <T extends Pick<RunUpdate, "output" | "view">>(run: T): T => ({
      ...run,
      ...run.output !== undefined && { output: restore("output", run.output) },
      ...run.view !== undefined && { view: restore("view", run.view) },
    });
    const asOperator = async (
      request: Pick<OperatorRunChange, "action" | "noEffect">,
      options?: Pick<CallOptions, "signal" | "timeout">,
    ): Promise<void> => {
      checkOptionNames(options, { names: ["signal", "timeout"], of: request.action });
      refuseChangeOfRuns(request.action, workflow);
      const { changeAsOperator } = await loadOperatorCalls(caller);
      await changeAsOperator(caller, { ...request, service: serviceName, workflow, id, account }, options);
    };
    return {
      id,
      start: async (input, options) =>
        void await callOperation("start", { input }, withCause(caller, options)),
      send: async (signal, ...[data, options]) => void await callOperation("send", { signal, data }, options),
      ask: async (signal, ...[data, options]) => {
        const metadata = Metadata.from(options?.metadata).with({ [MAY_READ_VIEW]: "true" });
        return restore("view", await callOperation("ask", { signal, data }, { ...options, metadata }));
      },
      cancel: async (options) => void await callOperation("cancel", {}, options),
      resume: async (options) => {
        const { noEffect = false, ...otherOptions } = options ?? {};
        if (noEffect === false) {
          await callOperation("resume", {}, "noEffect" in Object(options) ? otherOptions : options);
        } else if (noEffect === true) await asOperator({ action: "resume", noEffect }, otherOptions);
        else throw new TypeError(`noEffect must be true or false: current value is ${valueText(noEffect)}`);
      },
      retry: (options) => asOperator({ action: "retry" }, options),
      status: async (options) => withRestored<RunStatus>(await callOperation("status", {}, options)),
      result: async (options = {}) => {
        const output = await pollForOutput(
          caller,
          options,
          (optionsWithTimeout) => callOperation("result", {}, optionsWithTimeout),
        );
        return restore("output", output);
      },
      watch: <P>(options?: CallOptions) => {
        const updates: AsyncIterable<RunUpdate<unknown, P>> =
          endpoints[operationMemberName(workflow, "watch")]!({ id }, withAccount(account, options));
        return typeOf(schemas?.output) ?? typeOf(schemas?.view) ? mapItems(updates, withRestored) : updates;
      },
    };
  };
  return new Proxy({} as Workflows<T>, {
    // Do not return a function for `then`, or the client would be mistaken for a promise.
    get: (_, name) =>
      typeof name === "symbol" || name === "then" ? undefined : Object.assign(
        (id: string, runOptions?: RunOptions) => runOf(name, id, runOptions),
        lazyRunFinder(caller, serviceName, name),
      ),
  });
}

function lazyRunFinder(caller: Caller, service: string, workflow: string): RunFinder {
  const load = async (): Promise<RunFinder> => {
    const { findServedRuns } = await importApart(
      () => import("./inspect/list_call.ts"),
      caller.use(clockOfCaller),
    );
    return await findServedRuns(caller, service, workflow);
  };
  return {
    list: async (query) => await (await load()).list(query),
    count: async (query) => await (await load()).count(query),
  };
}

async function* mapItems<T>(items: AsyncIterable<T>, map: (item: T) => T): AsyncIterable<T> {
  for await (const item of items) yield map(item);
}

/**
 * For operators: pauses a workflow on all nodes, within two seconds. Running steps finish, and no further step begins
 * until {@link resumeWorkflow}. Runs can still be started. Like `muon workflows`, this process needs the key file of the
 * user who runs the service, or a client certificate. While the nodes are down, it needs their store instead.
 *
 * @throws {MuonError} `unavailable`, if no node responds and this process's store has no run of the workflow.
 *
 * @example
 * ```ts
 * await pauseWorkflow(mesh, { service: "orders", workflow: "fulfil" });
 * ```
 */
export function pauseWorkflow(caller: Caller, options: PauseWorkflowOptions): Promise<void> {
  return changePause(caller, "pause", options);
}

/** For operators: ends the pause of {@link pauseWorkflow}. It does nothing if the workflow is not paused. */
export function resumeWorkflow(caller: Caller, options: PauseWorkflowOptions): Promise<void> {
  return changePause(caller, "unpause", options);
}

async function changePause(
  caller: Caller,
  action: PauseAction,
  options: PauseWorkflowOptions,
): Promise<void> {
  checkOptionNames(options, { names: ["service", "workflow", "signal", "timeout"], of: "a pause" });
  if (typeof options?.service !== "string" || typeof options.workflow !== "string") {
    throw new TypeError('Name the workflow to pause or resume: { service: "orders", workflow: "fulfil" }');
  }
  refuseChangeOfRuns(action, options.workflow);
  await (await loadOperatorCalls(caller)).pauseAsOperator(caller, action, options);
}

function refuseChangeOfRuns(operation: string, workflow: string): void {
  refuseRepeatedEffect(
    `call ${operation} of the workflow ${workflow}`,
    "Do that afterwards, or in a subscriber of an event that the write publishes",
  );
}

function loadOperatorCalls(caller: Caller): Promise<typeof import("./inspect/operator_call.ts")> {
  return importApart(() => import("./inspect/operator_call.ts"), caller.use(clockOfCaller));
}

/**
 * Adds the cause from the caller's context (a step's key, a job's name and time, an event's id or an idempotency
 * key) to the options of a start, unless the options have their own idempotency key.
 */
function withCause(
  caller: Caller & Partial<Pick<ServerCall, "cause" | "uniqueEventId" | "metadata">>,
  options: CallOptions | undefined,
): CallOptions | undefined {
  const cause = caller.cause ?? caller.uniqueEventId ?? caller.metadata?.get?.(IDEMPOTENCY_KEY);
  if (cause === undefined || options?.idempotencyKey !== undefined) return options;
  const metadata = Metadata.from(options?.metadata);
  return metadata.has(IDEMPOTENCY_KEY)
    ? options
    : { ...options, metadata: metadata.with({ [START_CAUSE_HEADER]: cause }) };
}

/**
 * Adds the metadata that makes a call act for an account. The account is also sent as the caller's name, because a
 * workflow without a guard identifies the caller by that name.
 */
export function withAccount(
  account: string | undefined,
  options: CallOptions | undefined,
): CallOptions | undefined {
  if (account === undefined) return options;
  const metadata = Metadata.from(options?.metadata).with({
    [CALLER_ACCOUNT_HEADER]: account,
    [RUN_ACCOUNT_HEADER]: account,
  });
  return { ...options, metadata };
}

/**
 * Returns the longest time that one `result` request waits, in ms. It is much longer on a virtual clock, so that days
 * can pass with few requests.
 */
export function maxResultWait(clock: Clock): number {
  return clock.virtual ? 86_400_000 : 25_000;
}

/**
 * Polls for a run's output with a series of short requests, so that no request exceeds the timeout of a proxy, and a
 * restart of the service does no harm.
 */
async function pollForOutput(
  caller: Caller & Partial<Pick<Context, "remaining">>,
  { totalTimeout, timeout = totalTimeout ?? Infinity, ...options }: CallOptions,
  requestResult: (options: CallOptions) => Promise<RunResult>,
): Promise<unknown> {
  const problem = timeoutProblem(timeout);
  if (problem !== undefined) throw new RangeError(problem);
  const clock = caller.use(clockOfCaller);
  const deadline = clock.now() + Math.min(timeout, caller.remaining?.() ?? Infinity);
  let lastResult: RunResult | undefined;
  let failingSince: number | undefined;
  for (let remainingMs = deadline - clock.now(); remainingMs > 0; remainingMs = deadline - clock.now()) {
    try {
      lastResult = await requestResult({
        ...options,
        timeout: Math.ceil(Math.min(remainingMs, maxResultWait(clock))),
      });
      if (lastResult.state === "done") return lastResult.output;
      failingSince = undefined;
    } catch (error) {
      failingSince ??= clock.now();
      const retryDeadline = Math.min(deadline, failingSince + RESULT_POLLING.timeout);
      if (
        !isUnavailable(error) || options.signal?.aborted ||
        clock.now() + RESULT_POLLING.pause >= retryDeadline
      ) {
        throw error;
      }
    }
    await sleep(clock, Math.max(0, Math.min(RESULT_POLLING.pause, deadline - clock.now())));
  }
  const stateText = lastResult?.state === "blocked"
    ? `It is blocked${lastResult.reason ? `: ${lastResult.reason}` : ""}`
    : "It goes on";
  const text = `The run has not ended in time. ${stateText}`;
  throw ofCall(new MuonError("deadline_exceeded", text, { id: "muon.workflow" }));
}
