/**
 * The types of what a workflow's method and its callers see, and `race`.
 *
 * @module
 */

import type { Parsed, Wire } from "../../decorators/types.ts";
import type { Context } from "../../runtime/base/model/context.ts";
import type { Declared } from "../../runtime/base/model/declared_errors.ts";
import type { MuonError } from "../../runtime/base/model/errors.ts";
import type { RetryPolicy } from "../../runtime/base/model/policy.ts";
import type { Arrived } from "../../runtime/base/schema/arrived.ts";
import type { Sendable } from "../../runtime/base/schema/input.ts";
import type { AnySchema } from "../../runtime/base/schema/schema.ts";
import type { Status } from "../../runtime/base/model/status.ts";
import type { Logger } from "../../runtime/base/log/log.ts";

/** The signals of a workflow: the schema of each signal's data, by name. */
export type Signals = Readonly<Record<string, AnySchema>>;

/**
 * The type of a value after it was stored in a run's journal and read back: what its `toJSON` returns, or else its
 * fields without its methods. An array keeps only its items.
 */
export type Recorded<T> = Arrived<T>;

/** What identifies an attempt of a step or of an undo. */
export interface StepAttempt {
  /** An idempotency key of 64 hexadecimal digits, unique to this step of this run. It is the same in each attempt. */
  readonly key: string;
  /** Number of the attempt, from 1. An attempt whose node died is not counted, nor one that `resume` began during a back-off. */
  readonly attempt: number;
}

/** Options of {@link Flow.step}. */
export interface StepOptions<T> {
  /**
   * Reverses the step if the run fails or is canceled. `output` is `undefined` if no success is recorded: the step may still
   * have had its effect. An undo has a key of its own, and `stepKey` is the key of the step.
   */
  readonly undo?: (
    ctx: Context,
    output: Recorded<T> | undefined,
    attempt: StepAttempt & { readonly stepKey: string },
  ) => unknown;
  /**
   * How the step is retried after a failure. Its undo has the same policy, or the default policy if the step allows
   * fewer than 20 attempts. An undo has no time limit.
   *
   * @default {20 attempts, with pauses that grow from 1 s to 1 minute}
   */
  readonly retry?: Partial<RetryPolicy> & {
    /**
     * One time limit for all attempts of the step, in ms from the first attempt. At that time, a running attempt is
     * aborted, and `flow.step` throws the error of the last attempt. An aborted attempt may have had its effect. The
     * limit outlasts a crash, and replaces the default of 20 attempts.
     *
     * @default {no limit}
     */
    readonly for?: number;
  };
  /**
   * Called with the error of a failed attempt before the step is retried. Returns the delay before the next attempt in
   * ms, for example from a `Retry-After` header, or `undefined` to use the delay of `retry`. The failed attempt still
   * counts toward `retry.attempts`.
   */
  readonly retryAfter?: (error: unknown) => number | undefined;
  /** Timeout of one attempt of the step or of its undo, in ms; `Infinity`: no limit. @default {300_000} */
  readonly timeout?: number;
}

/** Options for naming a run of a service that the caller reaches through `workflows`. */
export interface RunOptions {
  /**
   * In a workflow with `perAccount`, the account that the run belongs to. A caller with a token needs the scope
   * `muon:runs` to name another account.
   *
   * @default {the caller's account}
   */
  readonly account?: string;
}

/** Options of {@link Flow.call}. */
export interface ChildOptions<T> {
  /** Id of the child. @default {the id of this run, the name of the call, and some hexadecimal digits} */
  readonly id?: string;
  /** For a child in another service: as {@link RunOptions.account}. */
  readonly account?: string;
  /** Reverses the child if this run fails or is canceled. `output` is `undefined` unless the child is done. */
  readonly undo?: (ctx: Context, output: Recorded<T> | undefined, attempt: StepAttempt) => unknown;
}

/** A workflow of another service, as `workflows(flow, …)` names it for {@link Flow.call}. */
export interface RemoteWorkflow<I, F, R> {
  /** For muon only. */
  readonly "~remote": object;
  /** For the compiler only. Never has a value. */
  readonly "~types"?: (input: I, flow: F) => R;
}

/** The input may be left out if its type allows `undefined`. */
type CallArguments<I, Options> = undefined extends I ? [input?: I, options?: Options]
  : [input: I, options?: Options];

/**
 * Removes the `readonly` that a `const` type parameter adds. `const` is needed to keep a literal such as `"paid"` from
 * widening to `string`.
 */
type Writable<T> = T extends unknown[] ? T
  : T extends readonly unknown[] | Readonly<Record<string, unknown>>
    ? { -readonly [K in keyof T]: Writable<T[K]> }
  : T;

/** The result of {@link Flow.restart}, which the workflow's method must return. `I` is the new input. */
export interface Restart<I> {
  /** The new input. */
  readonly "~restart": I;
}

/** The output of a workflow whose method returns `R`. */
export type OutputOf<R> = Exclude<Awaited<R>, Restart<unknown>>;

/** A signal that `flow.wait` has received. */
export type Received<S, K extends keyof S> = K extends unknown
  ? { readonly signal: K; readonly data: Recorded<Parsed<S[K]>> }
  : never;

/**
 * The second argument of a workflow's method. The method is run again from its beginning whenever the run continues, so it
 * may await only what `flow` returns. Names of steps, sleeps, waits and calls must be unique in a run. `V` is the schema of the
 * workflow's option `view`, or else the type of its view.
 */
export interface Flow<S extends Signals = Record<never, never>, V = unknown> {
  /** For the compiler only. Never has a value. */
  readonly "~signals"?: S;
  /** For the compiler only. Never has a value. */
  readonly "~view"?: V;
  /** Id of the run. */
  readonly id: string;
  /** The `version` that the workflow had when the run started, or last restarted. */
  readonly version: number;
  /** Returns when the last step, sleep or wait ended, or else when the run began, in ms since the epoch. */
  now(): number;
  /**
   * Runs `work` at least once, and records its output once.
   *
   * @throws {MuonError} If the work fails with a deliberate error, or has used up its own attempts or time. A fault (a
   *   bug, an outage or a store's refusal) blocks the run instead, unless the workflow has `onFault: "fail"`.
   */
  step<T>(
    name: string,
    work: (ctx: Context, attempt: StepAttempt) => T | PromiseLike<T>,
    options?: StepOptions<NoInfer<T>>,
  ): Promise<Recorded<T>>;
  /**
   * Sets the run's _view_, which callers get from `status`, `watch` and `ask`. muon takes the value when the method next
   * awaits or ends. It is no step and has no journal entry, so a new `show` needs no new `version`. A value that does not
   * fit the option `view`, or has more than 256 KiB, blocks the run.
   */
  show(view: V extends AnySchema ? Wire<V> : V): void;
  /** Waits for a number of ms, or until a date. Meanwhile the run needs no memory. */
  sleep(name: string, time: number | Date): Promise<void>;
  /** Takes the oldest unread signal with one of the given names, and waits for it if necessary. */
  wait<K extends keyof S & string>(name: string, signals: K | readonly K[]): Promise<Received<S, K>>;
  /** Takes a signal, or returns `undefined` after a timeout in ms or at a date. */
  wait<K extends keyof S & string>(
    name: string,
    signals: K | readonly K[],
    options: { readonly timeout?: number | Date },
  ): Promise<Received<S, K> | undefined>;
  /**
   * A logger that writes a line only when the method passes that point for the first time, and not in replays. A crash
   * may lose a line, and the lines before the first step may be repeated.
   */
  readonly log: Logger;
  /**
   * Starts a child run of the workflow whose method has the given name, and returns its output. The type of the output
   * is not checked.
   */
  call<T = unknown>(
    name: string,
    workflow: string,
    input?: unknown,
    options?: ChildOptions<T>,
  ): Promise<Recorded<T>>;
  // Keep this overload last, because the compiler explains only why the last overload does not fit.
  /**
   * Starts a child run once, and returns its output. Meanwhile this run needs no memory and no concurrency slot. If
   * this run fails or is canceled, the child is canceled. Otherwise this run ends only after the child.
   *
   * @param workflow A method of this service, such as `this.pack`, or a workflow of another service, such as
   *   `workflows<Shipments>(flow, "shipments").ship`. An outage of that service delays or blocks this run.
   * @throws {MuonError} The error of the child, or `canceled`. `already_exists`, if another run has the option's `id`.
   */
  call<I, F extends Pick<Flow, "step">, R>(
    name: string,
    workflow: ((input: I, flow: F) => R) | RemoteWorkflow<I, F, R>,
    ...rest: CallArguments<Sendable<NoInfer<I>>, ChildOptions<NoInfer<OutputOf<R>>>>
  ): Promise<Recorded<OutputOf<R>>> & Declared<(input: I, flow: F) => R, MuonError>;
  /**
   * Restarts the run with another input, an empty journal and the current `version`. The run keeps its id and its
   * unread signals. The new input is not validated against the schema. The names of steps can be used again, and each
   * step gets a new `key`. The method must return the result: `return flow.restart(balance)`.
   */
  restart<const I = void>(input?: I): Restart<Writable<I>>;
}

/** The second type argument of the flow `F`. */
export type DeclaredView<F> = F extends { readonly "~view"?: infer V } ? V : unknown;

/** A flow that muon has created, which unlike a fake implements {@link race}. */
export interface RacingFlow {
  /** Implements {@link race}. */
  race(tasks: readonly Promise<unknown>[]): Promise<unknown>;
}

/**
 * Returns the result of the task that ends first, or throws its error. The other waits and sleeps are closed, so their
 * signals stay unread. A step or a child that loses keeps running, and can take part in a later race. With a fake flow,
 * this function is `Promise.race`. Until the method has returned, a fault of a step that has lost still blocks the run.
 *
 * @param tasks The same promise objects that `flow` has returned. Create each wait and sleep directly in this list.
 *   Anything else blocks the run.
 *
 * @example
 * ```ts
 * const stop = await race(flow, [flow.wait("stop", "stop"), flow.sleep("month", 30 * DAY)]);
 * if (stop) return;
 * ```
 */
export function race<T extends readonly Promise<unknown>[]>(
  flow: Pick<Flow, "step">,
  tasks: T,
): Promise<Awaited<T[number]>> {
  return ((flow as Partial<RacingFlow>).race?.(tasks) ?? Promise.race(tasks)) as Promise<
    Awaited<T[number]>
  >;
}

/** The states of a run. */
export const RUN_STATES = ["running", "waiting", "undoing", "blocked", "done", "failed", "canceled"] as const;

/** The state of a run. The last three are final. */
export type RunState = typeof RUN_STATES[number];

/** The states by which operators list runs. */
export const LISTED_STATES = [...RUN_STATES, "queued"] as const;

/** The kinds of named tasks that a run performs. */
export type TaskType = "step" | "sleep" | "wait" | "call" | "undo";

/** The run that {@link Flow.call} has started. */
export interface ChildRun {
  /** The name of its service. @default {the service of the other run} */
  readonly service?: string | undefined;
  /** The stored name of its workflow. */
  readonly workflow: string;
  /** The id of the child run. */
  readonly id: string;
  /** The account that the child belongs to, if its workflow has `perAccount`. */
  readonly account?: string;
}

/** A step, sleep, wait, call or undo that has not ended. */
export interface OpenTask {
  /** The kind of task. */
  readonly type: TaskType;
  /** The name of the task. An undo has the name of its step. */
  readonly name: string;
  /** The end of a sleep, the timeout of a wait, or the next attempt of a step, in ms since the epoch. */
  readonly until?: number;
  /** The signals that a wait takes. */
  readonly signals?: readonly string[];
  /** The run that a call waits for. */
  readonly child?: ChildRun;
}

/** What `status()` of a run returns. `V` is the run's view. */
export interface RunStatus<V = unknown> {
  /** Id of the run. */
  readonly id: string;
  /** The state of the run. */
  readonly state: RunState;
  /** The `version` that the workflow had when the run started, or last restarted. */
  readonly version: number;
  /** When the run started, in ms since the epoch. */
  readonly started: number;
  /** How often the run has restarted. @default {0} */
  readonly restarts?: number;
  /** When the run ended, in ms since the epoch. */
  readonly ended?: number;
  /** Why the run is blocked, has failed, or waits for a limit or a service. This is left out if the workflow exposes `status`. */
  readonly reason?: string;
  /** What a step has last passed to `reportProgress`. */
  readonly progress?: unknown;
  /** What the method has last passed to `flow.show`. */
  readonly view?: V;
  /**
   * The first 100 tasks that have not ended. While steps are running, the list may be out of date by up to a third of
   * the run's lease.
   */
  readonly open: readonly OpenTask[];
  /** The names of the signals that no wait has taken, oldest first. */
  readonly unread: readonly string[];
}

/** An item of `watch()`: the whole current state of a run. `O` is the run's output, `P` its progress, and `V` its view. */
export interface RunUpdate<O = unknown, P = unknown, V = unknown> {
  /** The state of the run. */
  readonly state: RunState;
  /** Whether the run waits for its limit, for a slot of a node, or for the end of a pause. @default {false} */
  readonly queued?: true;
  /** What a step has last passed to `reportProgress`. */
  readonly progress?: P;
  /** What the method has last passed to `flow.show`. */
  readonly view?: V;
  /** When the run ended, in ms since the epoch. Only the last item has it. */
  readonly ended?: number;
  /** The output of a run that is done. */
  readonly output?: O;
  /** The error of a run that has failed, as a caller outside the mesh may see it. */
  readonly error?: { readonly status: Status; readonly detail: string };
}
