/**
 * Runs the method of a workflow on the entries of a journal, without I/O. Old and new entries are applied in the same
 * way, one per tick of the event loop. So races and parallel chains of promises have the same result in every replay.
 *
 * @module
 */

import type { Throws } from "../../../runtime/base/model/declared_errors.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { WorkflowMethod } from "../../../runtime/server/workflows.ts";
import { declaredError } from "../../../runtime/server/server.ts";
import { type Logger, SILENT } from "../../../runtime/base/log/log.ts";
import { validateOutput } from "../../../runtime/base/schema/declared_part.ts";
import { digest } from "../../responses/digest.ts";
import { isKey } from "../../store/names.ts";
import type { Flow, RacingFlow, Restart, Signals, StepOptions, TaskType } from "../flow.ts";
import type { WorkflowSettings } from "../options.ts";
import {
  decode,
  decodeError,
  encodeValue,
  isStepEntry,
  type JournalEntry,
  type JournalRunEntry,
  type JournalStartEntry,
  type JournalTaskEntry,
  reasonTextOf,
  type SentKeys,
} from "./journal_entries.ts";
import type { ViewMark } from "../store/run_record.ts";
import { viewDigestOf } from "../store/views.ts";
import { conditionalLogger } from "./first_time_log.ts";
import { OpenWaits } from "./open_waits.ts";
import {
  type ChildCall,
  createCallTask,
  createSleepTask,
  createStepTask,
  createUndoTask,
  createWaitTask,
  isSleepOrWait,
  isStep,
  type SleepOrWait,
  type Step,
  type Task,
  taskLabelOf,
  tasksOfRace,
} from "./tasks.ts";

/** A workflow of a service. */
export interface NamedWorkflow {
  /** Name of the service. */
  readonly service: string;
  /** The name under which its runs are stored: the option `name`, or else the name of its method. */
  readonly member: string;
  /** The options of its decorator. */
  readonly settings: WorkflowSettings;
}

/** Options of {@link Replay}. */
export interface ReplayOptions {
  /** The workflow of the run. */
  readonly workflow: NamedWorkflow;
  /** The workflow's method, which is the user's code. */
  readonly method: WorkflowMethod;
  /** The id of the run, for {@link Flow.id}. */
  readonly id: string;
  /** The workflow version of the run, for {@link Flow.version}. */
  readonly version: number;
  /** When a node first worked on the run. @default {at its start} */
  readonly firstClaimedAt?: number | undefined;
  /**
   * Receives the lines that the method logs while it handles new journal entries, but not replayed entries.
   * @default {none}
   */
  readonly log?: Logger;
  /** Calls `continueMethod`, and resolves at the end of that tick of the event loop, after all microtasks. */
  readonly runInOwnTick: (continueMethod: () => void) => Promise<void>;
}

/** How a workflow's method has ended. After that, the method receives no further journal entries. */
export type MethodOutcome =
  | { readonly as: "returned"; readonly output: unknown }
  | { readonly as: "restarted"; readonly input: Uint8Array }
  | { readonly as: "failed" } & UncaughtError
  | { readonly as: "bug"; readonly reason: string; readonly error?: unknown };

/** An error that the method has not handled. */
export interface UncaughtError {
  /** The error, as the method has received it or would receive it. */
  readonly error: MuonError;
  /** The task that has failed. @default {the method itself has created the error} */
  readonly task: Task | undefined;
}

/** What the method has passed to `flow.show`. */
export interface ShownView extends Pick<ViewMark, "digest" | "position"> {
  /** The encoded view, as its schema has returned it. */
  readonly value: Uint8Array;
}

/** A task that has not ended. */
interface PendingTask extends PromiseWithResolvers<unknown> {
  readonly task: Task;
  /** The sleeps and waits that race against this task. They are closed when this task ends. */
  readonly racingTasks: SleepOrWait[];
}

const AWAIT_ONLY_FLOW_HINT =
  "A workflow may await only flow.step, flow.sleep, flow.wait and flow.call, and a step may not use flow";

/** The state of a run's method after some journal entries have been applied. */
export class Replay {
  /** The first journal entry. */
  start: JournalStartEntry | undefined;
  /** How the method has ended. */
  outcome: MethodOutcome | undefined;
  /** The errors with which the method has failed. */
  thrownErrors: readonly UncaughtError[] = [];
  /** The errors of tasks that failed after the method had already failed. */
  readonly lateErrors: UncaughtError[] = [];
  /** The journal entry that began the undos, if they have begun. */
  undoStartEntry: JournalRunEntry | undefined;
  /** Whether the run, or a child that has ended with it, has called an undo. The run then cannot be retried. */
  hasUndone = false;
  /**
   * Whether the error of a child in another service was the last result that the method got, or has come since the method
   * ended. If the run fails, it then cannot be retried.
   */
  hasFailedRemoteChild = false;
  /** Why the stored run is damaged, or does not match the code. In that case, not even the run's undos are known. */
  mismatchReason: string | undefined;
  /**
   * Called if the method continues without a journal entry, which is a bug. That may happen after the run has been
   * parked.
   */
  onLateBug: ((reason: string) => void) | undefined;
  /** The method's latest view. */
  view: ShownView | undefined;
  /** The method's views are ignored until it has got this many journal entries, because a later view is stored. */
  firstViewPosition = 0;
  readonly #options: ReplayOptions;
  readonly #usedNames = new Set<string>();
  readonly #openTasks = new Map<string, PendingTask>();
  /** Maps each promise that `flow` has returned to its task. */
  readonly #tasksByPromise = new WeakMap<Promise<unknown>, Task>();
  /** The sleeps and waits that were created in this tick of the event loop, and are not in a race yet. */
  readonly #freshPauses = new Set<SleepOrWait>();
  /** The undos that have not succeeded, in the order in which the method reached their steps. */
  readonly #pendingUndos: Step[] = [];
  readonly #failedTasks = new WeakMap<MuonError, Task>();
  /** The calls whose children have called an undo. */
  readonly #undoneCalls = new Set<Task | undefined>();
  readonly #log: Logger;
  /** Maps each result of `flow.restart` to its encoded input. */
  readonly #restartInputsByResult = new Map<unknown, Uint8Array>();
  readonly #waits = new OpenWaits();
  #entryCount = 0;
  /** What the method has last shown in this tick of the event loop. */
  #newView: { readonly value: unknown } | undefined;
  #stepEntryCount = 0;
  #now: number;
  #isInMethodTick = false;
  #isNewEntry = false;

  constructor(options: ReplayOptions) {
    this.#options = options;
    this.#now = options.firstClaimedAt ?? 0;
    this.#log = conditionalLogger(() => this.#isNewEntry && this.#isInMethodTick, options.log ?? SILENT);
  }

  /** Why the run must not go on, although its method has not ended. */
  get problem(): string | undefined {
    return this.start?.isStrict ? this.#waits.problemOfNextWait() : undefined;
  }

  /**
   * Returns the tasks that have not ended. While the run is undoing, it returns the open child calls, or the next undo
   * if there are none.
   */
  tasks(): Task[] {
    const openTasks = Array.from(this.#openTasks.values(), ({ task }) => task);
    if (this.undoStartEntry === undefined) return openTasks;
    const childCalls = openTasks.filter((task) => task.type === "call" && task.child !== undefined);
    return childCalls.length > 0 ? childCalls : this.#pendingUndos.slice(-1);
  }

  /**
   * Applies the next journal entry. Returns a promise if the entry makes the method continue.
   *
   * @param isNew Whether the entry is applied for the first time, rather than replayed.
   */
  apply(journalEntry: JournalEntry, isNew = false): Promise<void> | undefined {
    this.#isNewEntry = isNew;
    if (this.mismatchReason !== undefined) return undefined;
    this.#entryCount++;
    switch (journalEntry.kind) {
      case "start":
        this.start = journalEntry;
        return this.#runTick(journalEntry, () => void this.#callMethod(decode(journalEntry.value)));
      case "undo":
        this.undoStartEntry = journalEntry;
        this.hasUndone ||= [...this.thrownErrors, ...this.lateErrors].some(({ task }) =>
          this.#undoneCalls.has(task)
        );
        return undefined;
      case "end":
        return undefined;
      default:
        if (isStepEntry(journalEntry)) this.#stepEntryCount++;
        return journalEntry.type === "undo" && this.#usedNames.has(journalEntry.name)
          ? this.#applyToUndo(journalEntry)
          : this.#applyToTask(journalEntry);
    }
  }

  /**
   * Applies a journal entry of an undo. The undo is matched by its name alone, because the fix for a failed undo may
   * remove that undo, or add others.
   */
  #applyToUndo({ kind, name, until, sentKeys, isUncounted }: JournalTaskEntry): undefined {
    this.hasUndone = true;
    const index = this.#pendingUndos.findLastIndex((undo) => undo.name === name);
    const undo = this.#pendingUndos[index];
    if (undo === undefined) return;
    if (kind === "ok") this.#pendingUndos.splice(index, 1);
    // Reset the count after the last attempt has failed, so that the undo starts again when the run is resumed.
    if (kind !== "retry") undo.failedAttemptCount = 0;
    else if (!isUncounted) undo.failedAttemptCount++;
    undo.lastEntry = { number: this.#stepEntryCount };
    undo.until = until;
    applySentKeys(undo, sentKeys);
  }

  #applyToTask(journalEntry: JournalTaskEntry): Promise<void> | undefined {
    const task = this.#openTasks.get(journalEntry.name)?.task;
    if (
      task?.type !== journalEntry.type || task.name !== journalEntry.name ||
      !acceptsSignal(task, journalEntry.signal)
    ) {
      const signalClause = journalEntry.signal === undefined
        ? ""
        : ` with the signal "${journalEntry.signal}"`;
      this.mismatchReason = `The journal has ${
        taskLabelOf(journalEntry)
      }${signalClause}, but ${this.#describePosition()}`;
    } else if (journalEntry.kind === "ok" || journalEntry.kind === "error") {
      return this.#endTask(task, journalEntry);
    } else if (task.type === "call") applyToCall(task, journalEntry);
    else if (isStep(task) && journalEntry.kind === "open") {
      task.limitBeganAt = journalEntry.time;
      task.lastEntry ??= { number: this.#stepEntryCount };
    } else {
      task.until = journalEntry.until ?? Infinity;
      if (isStep(task)) {
        const { value, reason, isUncounted } = journalEntry;
        if (!isUncounted) task.failedAttemptCount++;
        task.lastEntry = { number: this.#stepEntryCount, value, reason };
        task.neededOperator ||= journalEntry.neededOperator;
        applySentKeys(task, journalEntry.sentKeys);
      } else if (task.type === "wait") this.#waits.onWaitBegun(task);
    }
    return undefined;
  }

  #endTask(task: Task, journalEntry: JournalTaskEntry): Promise<void> | undefined {
    const { resolve, reject, racingTasks } = this.#openTasks.get(task.name)!;
    this.#openTasks.delete(task.name);
    if (isSleepOrWait(task)) this.#waits.onWaitEnded(task, journalEntry.signal);
    else if (task.undo !== undefined && journalEntry.kind === "ok") {
      this.#pendingUndos.findLast(({ name }) => name === task.name)!.output = journalEntry.value;
    }
    if (journalEntry.hasUndone) {
      this.#undoneCalls.add(task);
      this.hasUndone ||= this.undoStartEntry !== undefined;
    }
    if (this.outcome?.as === "failed" && journalEntry.kind === "error") {
      this.lateErrors.push({ error: decodeError(journalEntry.value!), task });
    }
    const hasMethodEnded = this.outcome !== undefined || this.undoStartEntry !== undefined;
    this.hasFailedRemoteChild = hasMethodEnded && this.hasFailedRemoteChild ||
      journalEntry.kind === "error" && journalEntry.child?.service !== undefined;
    if (hasMethodEnded) return undefined;
    if (journalEntry.kind === "error") {
      const error = decodeError(journalEntry.value!);
      this.#failedTasks.set(error, task);
      return this.#runTick(journalEntry, () => {
        reject(error);
        this.#closeLosers(racingTasks);
      });
    }
    const value = decode(journalEntry.value);
    return this.#runTick(journalEntry, () => {
      resolve(journalEntry.signal === undefined ? value : { signal: journalEntry.signal, data: value });
      this.#closeLosers(racingTasks);
    });
  }

  /** Lets the method run for one tick of the event loop, until it waits again. */
  async #runTick({ time }: JournalEntry, continueMethod: () => void): Promise<void> {
    // Never let `flow.now()` go backwards, although the clocks of nodes differ.
    this.#now = Math.max(this.#now, time);
    this.#isInMethodTick = true;
    await this.#options.runInOwnTick(continueMethod);
    if (this.#openTasks.size === 0) {
      this.#setOutcome({ as: "bug", reason: `The method waits for something else. ${AWAIT_ONLY_FLOW_HINT}` });
    }
    this.#isInMethodTick = false;
    this.#freshPauses.clear();
    if (this.#newView !== undefined) await this.#takeView(this.#newView.value);
  }

  #show(value: unknown): void {
    if (!this.#isInMethodTick) {
      this.#reportMisuse(`Cannot show a view after other work. ${AWAIT_ONLY_FLOW_HINT}`);
    } else if (this.#entryCount >= this.firstViewPosition) this.#newView = { value };
  }

  /** Validates and encodes a view. A wrong view is a bug even if the method has ended since, because a deploy can fix it. */
  async #takeView(shown: unknown): Promise<void> {
    const { member, settings: { view: schema } } = this.#options.workflow;
    const label = `view of ${member}`;
    this.#newView = undefined;
    try {
      const value = encodeValue(
        schema === undefined ? shown : await validateOutput(schema, shown, label),
        label,
      );
      this.view = { value, digest: viewDigestOf(value), position: this.#entryCount };
    } catch (error) {
      this.outcome = { as: "bug", reason: reasonTextOf(error) };
    }
  }

  async #callMethod(input: unknown): Promise<void> {
    try {
      this.#setOutcome(this.#outcomeOf(await this.#options.method(input, this.#createFlow() as never)));
    } catch (thrown) {
      this.thrownErrors = errorsIn(thrown).map((error) => ({ error, task: this.#failedTasks.get(error) }));
      const [firstThrown] = this.thrownErrors;
      this.#setOutcome(
        firstThrown === undefined
          ? {
            as: "bug",
            reason: `The method has thrown an error that is no MuonError: ${reasonTextOf(thrown)}`,
            error: thrown,
          }
          : { as: "failed", ...firstThrown },
      );
    }
  }

  #outcomeOf(output: unknown): MethodOutcome {
    const input = this.#restartInputsByResult.get(output);
    if (input !== undefined) {
      const reason = this.start!.isStrict && this.#waits.problemOfRestart();
      return reason ? { as: "bug", reason } : { as: "restarted", input };
    }
    if (this.#restartInputsByResult.size === 0) return { as: "returned", output };
    return {
      as: "bug",
      reason: "The method has not returned the result of flow.restart: write return flow.restart(…)",
    };
  }

  #setOutcome(outcome: MethodOutcome): void {
    if (this.outcome !== undefined) return;
    if (this.#isInMethodTick) {
      this.outcome = outcome;
      return;
    }
    const reason = outcome.as === "bug"
      ? outcome.reason
      : `The method has ended by itself. ${AWAIT_ONLY_FLOW_HINT}`;
    this.outcome = { as: "bug", reason };
    this.onLateBug?.(reason);
  }

  #createFlow(): Flow<Signals> & RacingFlow & Throws<Record<string, never>> {
    const { id, version, workflow: { service, member, settings: { signals: declaredSignals, errors } } } =
      this.#options;
    const endpoint = { name: member, member, idempotent: false, errors };
    return {
      id,
      version,
      log: this.#log,
      now: () => this.#now,
      show: (view) => this.#show(view),
      step: (name, work, options) =>
        this.#beginTask("step", name, () => createStepTask(name, work, options as StepOptions<unknown>)),
      sleep: (name, time) => this.#beginTask("sleep", name, () => createSleepTask(name, time)),
      wait: (
        name: string,
        signalNames: string | readonly string[],
        options?: { readonly timeout?: number | Date },
      ) =>
        this.#beginTask("wait", name, () => createWaitTask(name, { signalNames, declaredSignals }, options)),
      call: (name: string, method: unknown, ...[input, options]: [input?: unknown, options?: object]) =>
        this.#beginTask("call", name, () => {
          const { seed, time, metadata, isCaused } = this.start!;
          const tag = digest(service, member, id, seed ?? time, isCaused ? [] : metadata, name).slice(0, 32);
          return createCallTask({ name, tag }, { method, input }, options);
        }),
      race: (promises) => this.#race(promises),
      restart: (input) => this.#createRestartResult(input),
      error: (type: string, data?: unknown) => declaredError({ type, data }, { service, endpoint }),
    };
  }

  #createRestartResult(input: unknown): Restart<never> {
    const restartResult = { "~restart": input as never };
    try {
      this.#restartInputsByResult.set(restartResult, encodeValue(input, "input of flow.restart"));
    } catch (error) {
      this.#setOutcome({ as: "bug", reason: reasonTextOf(error) });
    }
    return restartResult;
  }

  /**
   * Implements `race`. A race needs no journal entry: its winner is the task whose end comes first in the journal, so
   * each replay closes the same losers.
   */
  #race(promises: readonly Promise<unknown>[]): Promise<unknown> {
    let tasks: Task[];
    try {
      if (!this.#isInMethodTick) {
        throw new TypeError(`it is asked for after other work. ${AWAIT_ONLY_FLOW_HINT}`);
      }
      tasks = tasksOfRace(promises, {
        tasksByPromise: this.#tasksByPromise,
        isFresh: (pause) => this.#freshPauses.has(pause),
      });
    } catch (error) {
      this.#reportMisuse(`Cannot begin a race: ${messageOf(error)}`);
      return new Promise(() => {});
    }
    const losers = tasks.filter(isSleepOrWait);
    // A sleep or wait may take part in only one race.
    for (const pause of losers) this.#freshPauses.delete(pause);
    const winner = Promise.race(promises);
    winner.catch(() => {});
    const pendingTasks = tasks.map(({ name }) => this.#openTasks.get(name));
    if (pendingTasks.includes(undefined)) this.#closeLosers(losers);
    else for (const racer of pendingTasks) racer!.racingTasks.push(...losers);
    return winner;
  }

  #closeLosers(losers: readonly SleepOrWait[]): void {
    for (const pause of losers) {
      const pendingTask = this.#openTasks.get(pause.name);
      this.#openTasks.delete(pause.name);
      this.#waits.onWaitEnded(pause);
      // Reject the promise. If it stayed pending, a method that awaits it again could hang for ever without an error.
      pendingTask?.reject(
        new TypeError(`A race has closed ${taskLabelOf(pause)}, so it cannot be awaited any more`),
      );
    }
  }

  #beginTask(type: TaskType, name: string, create: () => Task): Promise<never> {
    const taskResult = Promise.withResolvers<unknown>();
    // Prevent an unhandled rejection, because a step may fail while the method awaits another step.
    taskResult.promise.catch(() => {});
    try {
      if (!this.#isInMethodTick) {
        throw new TypeError(`it is asked for after other work. ${AWAIT_ONLY_FLOW_HINT}`);
      }
      if (!isKey(name)) throw new TypeError("a name must have 1 to 512 bytes, and no control characters");
      if (this.#usedNames.has(name)) {
        throw new TypeError("the run has used this name before. In a loop, add the index");
      }
      const task = create();
      this.#usedNames.add(name);
      this.#openTasks.set(name, { ...taskResult, task, racingTasks: [] });
      this.#tasksByPromise.set(taskResult.promise, task);
      this.#waits.onTaskRequested(task);
      if (isSleepOrWait(task)) this.#freshPauses.add(task);
      else if (task.undo !== undefined) this.#pendingUndos.push(createUndoTask(task));
    } catch (error) {
      this.#reportMisuse(`Cannot begin ${taskLabelOf({ type, name })}: ${messageOf(error)}`);
    }
    return taskResult.promise as Promise<never>;
  }

  /**
   * Reports a misuse of `flow` as a bug. The task's promise must stay pending: if the method could catch the error, it
   * would continue along a wrong path.
   */
  #reportMisuse(mistake: string): void {
    const reason = reasonTextOf(mistake);
    if (this.undoStartEntry === undefined) this.#setOutcome({ as: "bug", reason });
    else this.onLateBug?.(reason);
  }

  /** Describes where the method is, for the message of a mismatch between the journal and the code. */
  #describePosition(): string {
    if (this.undoStartEntry === undefined && this.outcome?.as === "bug") {
      return `the code does not get there. ${this.outcome.reason}`;
    }
    const requestedLabels = this.tasks().slice(0, 3).map(taskLabelOf);
    return `the code ${
      requestedLabels.length === 0 ? "has ended before it" : `asks for ${requestedLabels.join(" and ")}`
    }`;
  }
}

/**
 * Applies a journal entry to a child call. After a `retry` entry, the child is started again if it is missing, and
 * otherwise its result is read again.
 */
function applyToCall(call: ChildCall, { kind, child, time }: JournalTaskEntry): void {
  if (kind === "cancel") return void (call.isCanceled = true);
  call.child = kind === "retry" ? undefined : child;
  call.began = time;
  call.isStarting = kind === "starting";
  if (kind === "starting") call.request = child;
  if (kind === "retry") call.attempt++;
}

/** Keeps the earliest expiry of a step's keys, because a later call may not have reached its service to renew them. */
function applySentKeys(step: Step, sentKeys: SentKeys | undefined): void {
  if (sentKeys !== undefined && sentKeys.newKeyCount !== step.sentKeys?.newKeyCount) step.sentKeys = sentKeys;
}

function acceptsSignal(task: Task, signal: string | undefined): boolean {
  return signal === undefined || (isSleepOrWait(task) && task.signals.includes(signal));
}

/**
 * Returns the errors with which a run fails, or none if the thrown value is a bug. There can be several, because
 * `Promise.any` rejects with the errors of all its steps.
 */
function errorsIn(thrown: unknown): readonly MuonError[] {
  if (thrown instanceof MuonError) return [thrown];
  const { errors } = Object(thrown);
  return Array.isArray(errors) && errors.every((error) => error instanceof MuonError) ? errors : [];
}
