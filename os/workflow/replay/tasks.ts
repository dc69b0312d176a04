/**
 * The steps, sleeps, waits and calls that a method requests, and the validation of their arguments.
 *
 * @module
 */

import { STORED_RETRY } from "../../../runtime/broker/rules.ts";
import { EVENT_TIMEOUT } from "../../../runtime/events/events.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import { timeoutProblem } from "../../../runtime/base/model/definition.ts";
import { valueText } from "../../../runtime/base/model/errors.ts";
import {
  checkNames,
  numbersOf,
  type RetryPolicy,
  retryPolicyOf,
} from "../../../runtime/base/model/policy.ts";
import { MAX_DELAY } from "../../../runtime/base/system/clock.ts";
import { TEXT } from "../../shared/fields.ts";
import type { ChildOptions, ChildRun, OpenTask, Signals, StepAttempt, StepOptions } from "../flow.ts";
import { RUN_ID } from "../internal/schemas.ts";
import { type RemoteTarget, remoteTargetOf } from "../internal/remote_target.ts";
import { encodeValue, type JournalTaskEntry, type SentKeys } from "./journal_entries.ts";

/** A step, or the undo of a step. */
export interface Step {
  /** Whether `work` or `undo` is called. */
  readonly type: "step" | "undo";
  /** The name that the method has given the step. */
  readonly name: string;
  /** The function that performs the step. */
  readonly work: (ctx: Context, attempt: StepAttempt) => unknown;
  /** The function that reverses the step. */
  readonly undo: StepOptions<unknown>["undo"];
  /** The policy for retrying failed attempts. */
  readonly retry: RetryPolicy;
  /** Chooses the delay before the next attempt. */
  readonly retryAfter: StepOptions<unknown>["retryAfter"];
  /** Whether the method has set `retry.attempts`. Then the step never gets further attempts. */
  readonly hasExplicitAttemptLimit: boolean;
  /** Timeout of one attempt, in ms. */
  readonly timeout: number;
  /** The option `retry.for`: the time for all attempts, in ms. @default {no limit} */
  readonly timeLimit: number | undefined;
  /** When the time limit began, or `undefined` until the journal has recorded that. */
  limitBeganAt?: number | undefined;
  /** Number of recorded attempts that have failed, and that count toward `retry.attempts`. */
  failedAttemptCount: number;
  /**
   * From the entry of the last failed attempt, or else from the entry that began the time limit. `number` counts the
   * journal's entries of steps and undos, from 1.
   */
  lastEntry?: { readonly number: number } & Pick<JournalTaskEntry, "value" | "reason"> | undefined;
  /** Whether a failed attempt has blocked the run until an operator resumes it. @default {false} */
  neededOperator?: boolean | undefined;
  /** From the first failed attempt that has sent an idempotency key, since the step got its current key. */
  sentKeys?: SentKeys | undefined;
  /** The time of the next attempt. @default {now} */
  until?: number | undefined;
  /** The recorded output of the step. */
  output?: Uint8Array | undefined;
}

/** A sleep, or a wait for a signal. */
export interface SleepOrWait {
  /** Whether `flow.sleep` or `flow.wait` has created the task. */
  readonly type: "sleep" | "wait";
  /** The name that the method has given the task. */
  readonly name: string;
  /** The signals that end the wait. A sleep has none. */
  readonly signals: readonly string[];
  /** Returns the deadline of the task if it begins at `now`, or `Infinity` if it has no deadline. */
  readonly deadlineFrom: (now: number) => number;
  /**
   * The timeout of a wait, if it was given as a `Date`. That time may already have passed when the method reaches the
   * wait.
   */
  readonly date?: number | undefined;
  /** The recorded deadline, or `undefined` until the journal has recorded the beginning of the task. */
  until?: number | undefined;
}

/** A task that starts a child run and waits for its end. */
export interface ChildCall {
  /** Distinguishes a call from the other tasks. */
  readonly type: "call";
  /** The name that the method has given the call. */
  readonly name: string;
  /** An id of 32 hexadecimal digits, unique to this call of this run. */
  readonly tag: string;
  /** Name of the child's method. */
  readonly workflow: string;
  /** The workflow of another service that the method names. @default {the child is in this service} */
  readonly remote: RemoteTarget | undefined;
  /** The account that the method names for a child in another service. */
  readonly account: string | undefined;
  /** The encoded input of the child, as it was when the method made the call. */
  readonly input: Uint8Array;
  /** The child's id, if the method has chosen one. */
  readonly id: string | undefined;
  /** The function that reverses the child. */
  readonly undo: StepOptions<unknown>["undo"];
  /** A call has no deadline. */
  readonly until?: undefined;
  /** The child run, or `undefined` until its start is recorded. */
  child?: ChildRun | undefined;
  /** For a child in another service: its method, its id and the account, as its recorded start names them. */
  request?: ChildRun | undefined;
  /** Whether a start may have been sent to another service, and no response is recorded. */
  isStarting?: boolean;
  /** How many starts have been taken back, or have lost their child. */
  attempt: number;
  /** When the start of the child was recorded. */
  began?: number;
  /** Whether the cancellation of the child is recorded. */
  isCanceled?: boolean;
}

/** A named unit of a run's work: a step, an undo, a sleep, a wait or a child call. */
export type Task = Step | SleepOrWait | ChildCall;

/** Whether a task is a step or an undo. */
export function isStep(task: Task): task is Step {
  return task.type === "step" || task.type === "undo";
}

/** Whether a task is a sleep or a wait. */
export function isSleepOrWait(task: Task): task is SleepOrWait {
  return task.type === "sleep" || task.type === "wait";
}

/** Returns the other service in which the child of a call runs or will run, or `undefined` for the parent's own. */
export function serviceOfCall({ child, remote }: ChildCall): string | undefined {
  return (child ?? remote)?.service;
}

/** Returns when the time limit of a step ends, or `Infinity` if it has none, or the limit has not begun. */
export function stepDeadlineOf({ limitBeganAt = Infinity, timeLimit = Infinity }: Step): number {
  return Math.ceil(limitBeganAt + timeLimit);
}

/** Returns a label for a task in messages, such as `the step "charge"`. */
export function taskLabelOf({ type, name }: Pick<OpenTask, "type" | "name">): string {
  return `the ${type === "undo" ? "undo of" : type} ${valueText(name)}`;
}

/** Describes a task for `status`. */
export function describeTask(task: Task): OpenTask {
  const { type, name, until } = task;
  return {
    type,
    name,
    ...Number.isFinite(until) && { until },
    ...task.type === "wait" && { signals: task.signals },
    ...task.type === "call" && task.child !== undefined && { child: task.child },
  };
}

/** @throws {TypeError | RangeError} If an argument of `flow.step` is invalid. */
export function createStepTask(name: string, work: Step["work"], options: StepOptions<unknown> = {}): Step {
  checkNames(options, { names: ["undo", "retry", "retryAfter", "timeout"], of: "step" });
  const { undo, retryAfter, timeout = EVENT_TIMEOUT } = options;
  if (typeof work !== "function") {
    throw new TypeError(`its work must be a function: current value is ${valueText(work)}`);
  }
  checkFunctions({ undo, retryAfter });
  const problem = timeoutProblem(timeout);
  if (problem !== undefined) throw new RangeError(problem);
  const { retry, timeLimit } = options.retry === undefined ? DEFAULT_RETRY : parseRetry(options.retry);
  return {
    type: "step",
    name,
    work,
    undo,
    retry,
    timeLimit,
    retryAfter,
    hasExplicitAttemptLimit: options.retry?.attempts !== undefined,
    timeout: timeout > MAX_DELAY ? Infinity : timeout,
    failedAttemptCount: 0,
  };
}

const DEFAULT_RETRY = { retry: STORED_RETRY, timeLimit: undefined } as const;

function parseRetry(given: StepOptions<unknown>["retry"]): Pick<Step, "retry" | "timeLimit"> {
  checkNames(given, { names: [...Object.keys(STORED_RETRY), "for"], of: "retry" });
  const { for: timeLimit, ...policy } = given ?? {};
  if (timeLimit === undefined) return { retry: retryPolicyOf(policy, STORED_RETRY), timeLimit };
  numbersOf({}, { defaults: { for: timeLimit }, rules: { for: { from: 0, above: true } }, of: "retry" });
  return { retry: retryPolicyOf(policy, { ...STORED_RETRY, attempts: Infinity }), timeLimit };
}

/**
 * Returns the undo of a step or a call. If the step allows fewer attempts than the default, the undo gets the default
 * policy: even a step that must not be repeated needs an undo that outlasts a short outage. For the same reason, an
 * undo has no time limit, and so keeps the default number of attempts.
 */
export function createUndoTask(task: Step | ChildCall): Step {
  const step = task.type === "call" ? { ...createStepTask(task.name, () => {}), undo: task.undo } : task;
  const hasFewAttempts = step.retry.attempts < STORED_RETRY.attempts;
  return {
    ...step,
    ...step.timeLimit !== undefined && !step.hasExplicitAttemptLimit &&
      { retry: { ...step.retry, attempts: STORED_RETRY.attempts } },
    ...hasFewAttempts && { retry: STORED_RETRY, hasExplicitAttemptLimit: false },
    type: "undo",
    timeLimit: undefined,
    failedAttemptCount: 0,
    sentKeys: undefined,
    until: undefined,
  };
}

/** @throws {TypeError | RangeError | MuonError} If an argument of `flow.call` is invalid. */
export function createCallTask(
  { name, tag }: Pick<ChildCall, "name" | "tag">,
  { method, input }: Readonly<Record<"method" | "input", unknown>>,
  options: ChildOptions<unknown> = {},
): ChildCall {
  const remote = remoteTargetOf(method);
  checkNames(options, { names: ["id", "undo", ...remote ? ["account"] : []], of: "call" });
  const { id, undo, account } = options;
  if (account !== undefined && !TEXT.accepts(account)) {
    throw new TypeError(`its account must be ${TEXT.expected}`);
  }
  const workflowName = remote?.method ?? (typeof method === "function" ? method.name : method);
  if (typeof workflowName !== "string") {
    throw new TypeError(`its workflow must be a method or its name: current value is ${valueText(method)}`);
  }
  if (id !== undefined && !RUN_ID.accepts(id)) throw new TypeError(`its id must be ${RUN_ID.expected}`);
  checkFunctions({ undo });
  return {
    type: "call",
    name,
    tag,
    workflow: workflowName,
    remote,
    account,
    attempt: 0,
    id,
    undo,
    input: encodeValue(input, `input of ${workflowName}`),
  };
}

/** @throws {RangeError} If the time of `flow.sleep` is invalid. */
export function createSleepTask(name: string, time: number | Date): SleepOrWait {
  return { type: "sleep", name, signals: [], deadlineFrom: deadlineOf(time) };
}

/** @throws {TypeError | RangeError} If an argument of `flow.wait` is invalid. */
export function createWaitTask(
  name: string,
  { signalNames, declaredSignals }: {
    readonly signalNames: string | readonly string[];
    readonly declaredSignals: Signals;
  },
  options: { readonly timeout?: number | Date } = {},
): SleepOrWait {
  checkNames(options, { names: ["timeout"], of: "wait" });
  const signals = [...new Set([signalNames].flat())];
  if (signals.length === 0 || !signals.every((signal) => Object.hasOwn(declaredSignals, signal))) {
    throw new TypeError(
      `it must name some of the workflow's signals (${
        Object.keys(declaredSignals).join(", ")
      }): current value is ${JSON.stringify(signalNames)}`,
    );
  }
  const timeout = options.timeout ?? Infinity;
  const deadlineFrom = deadlineOf(timeout);
  return {
    type: "wait",
    name,
    signals,
    deadlineFrom,
    date: typeof timeout === "number" ? undefined : timeout.getTime(),
  };
}

/**
 * Returns the tasks of a race.
 *
 * @throws {TypeError} If the race could not close a wait, or a wait could have received its signal before the race.
 */
export function tasksOfRace(
  promises: readonly Promise<unknown>[],
  { tasksByPromise, isFresh }: {
    readonly tasksByPromise: WeakMap<Promise<unknown>, Task>;
    readonly isFresh: (pause: SleepOrWait) => boolean;
  },
): Task[] {
  if (!Array.isArray(promises) || promises.length === 0) {
    throw new TypeError(`it needs a list with at least one task: current value is ${valueText(promises)}`);
  }
  return Array.from(promises, (promise, index) => {
    const task = tasksByPromise.get(promise);
    if (task === undefined) {
      throw new TypeError(
        `entry ${index + 1} of its list is not a promise of flow.step, flow.sleep, flow.wait or flow.call. ` +
          "Remove any .then, and turn an async function into a child workflow",
      );
    }
    if (isSleepOrWait(task) && !isFresh(task)) {
      throw new TypeError(
        `${
          taskLabelOf(task)
        } has begun earlier, or is in another race. Begin a new one in the list of each race`,
      );
    }
    return task;
  });
}

function checkFunctions(options: Readonly<Record<string, unknown>>): void {
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || typeof value === "function") continue;
    throw new TypeError(`${name} must be a function: current value is ${valueText(value)}`);
  }
}

function deadlineOf(time: number | Date): (now: number) => number {
  const ms = typeof time === "number" ? time : time?.getTime?.();
  if (typeof ms !== "number" || Number.isNaN(ms)) {
    throw new RangeError(
      `its time must be a number of ms or a valid Date: current value is ${valueText(time)}`,
    );
  }
  return (now) => Math.max(now, typeof time === "number" ? Math.ceil(now + ms) : ms);
}
