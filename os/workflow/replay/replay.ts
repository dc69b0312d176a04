/**
 * Runs the method of a workflow on the facts of a journal, without I/O. Old and new facts take the same path, one in each
 * turn of the event loop. So races and parallel chains of promises come out the same in every replay.
 *
 * @module
 */

import type { Throws } from "../../../runtime/model/declared_errors.ts";
import { messageOf, MuonError } from "../../../runtime/model/errors.ts";
import type { WorkflowMethod } from "../../../runtime/model/workflow.ts";
import { declaredError } from "../../../runtime/server/declared_error.ts";
import { type Logger, SILENT } from "../../../runtime/system/log.ts";
import { digest } from "../../responses/digest.ts";
import { isKey } from "../../store/names.ts";
import {
  type FullFlow,
  RACE,
  type RacingFlow,
  type Restart,
  type Signals,
  type StepOptions,
  type TaskType,
} from "../flow.ts";
import type { WorkflowSettings } from "../options.ts";
import {
  decode,
  decodeError,
  encodeValue,
  type Fact,
  reasonOf,
  type RunFact,
  type StartFact,
  type TaskFact,
} from "./facts.ts";
import { logWhile } from "./first_time_log.ts";
import { OpenWaits } from "./open_waits.ts";
import {
  type Call,
  callOf,
  isPause,
  isStep,
  labelOf,
  type Pause,
  racersOf,
  sleepOf,
  type Step,
  stepOf,
  type Task,
  undoOf,
  waitOf,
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
  /** The user's code. */
  readonly method: WorkflowMethod;
  /** As {@link Flow.id}. */
  readonly id: string;
  /** As {@link Flow.version}. */
  readonly version: number;
  /** When a node first worked on the run. @default {at its start} */
  readonly begun?: number | undefined;
  /** Gets the lines that the method writes for new facts. @default {none} */
  readonly log?: Logger;
  /** Calls `continueMethod`, and resolves after all microtasks. */
  readonly inTurn: (continueMethod: () => void) => Promise<void>;
}

/** How a method has ended. It then gets no further facts. */
export type Outcome =
  | { readonly as: "returned"; readonly output: unknown }
  | { readonly as: "restarted"; readonly input: Uint8Array }
  | { readonly as: "failed" } & Uncaught
  | { readonly as: "bug"; readonly reason: string; readonly error?: unknown };

/** An error that the method has not handled. */
export interface Uncaught {
  /** As the method has got it, or would get it. */
  readonly error: MuonError;
  /** The task that has failed. @default {the method itself has created the error} */
  readonly task: Task | undefined;
}

/** A task that has not ended. */
interface PendingTask extends PromiseWithResolvers<unknown> {
  readonly task: Task;
  /** The pauses of the races that it is in. Its end closes them. */
  readonly rivals: Pause[];
}

const ONLY_FLOW =
  "A workflow may await only flow.step, flow.sleep, flow.wait and flow.call, and a step may not use flow";

/** The state of a run's method after some facts. */
export class Replay {
  /** The first fact. */
  start: StartFact | undefined;
  /** How the method has ended. */
  outcome: Outcome | undefined;
  /** The errors with which the method has failed. */
  thrown: readonly Uncaught[] = [];
  /** The errors that tasks have had after that. */
  readonly lateErrors: Uncaught[] = [];
  /** The fact with which the undos have begun. */
  undoing: RunFact | undefined;
  /** Whether the run, or a child that has ended with it, has called an undo. A retry is then refused. */
  hasUndone = false;
  /** Why the stored run is damaged, or does not fit the code. Then not even the undos are known. */
  mismatch: string | undefined;
  /** Called if the method continues by itself, which is a bug. That may happen after its run is parked. */
  onLateBug: ((reason: string) => void) | undefined;
  readonly #options: ReplayOptions;
  readonly #names = new Set<string>();
  readonly #open = new Map<string, PendingTask>();
  /** The task behind each promise that `flow` has returned. */
  readonly #asked = new WeakMap<Promise<unknown>, Task>();
  /** The sleeps and waits of this turn that are in no race. */
  readonly #freshPauses = new Set<Pause>();
  /** The undos that have not succeeded, in the order in which the method reached their steps. */
  readonly #undos: Step[] = [];
  readonly #failedTasks = new WeakMap<MuonError, Task>();
  /** The calls whose children have called an undo. */
  readonly #undoneCalls = new Set<Task | undefined>();
  readonly #log: Logger;
  /** What `flow.restart` has returned, and the inputs that it got. */
  readonly #restarts = new Map<unknown, Uint8Array>();
  readonly #waits: OpenWaits;
  #now: number;
  #isMethodsTurn = false;
  #isNew = false;

  constructor(options: ReplayOptions) {
    this.#options = options;
    this.#now = options.begun ?? 0;
    this.#log = logWhile(() => this.#isNew && this.#isMethodsTurn, options.log ?? SILENT);
    this.#waits = new OpenWaits(this.#log);
  }

  /** Returns the tasks that have not ended. While the run undoes, these are its children, and then its next undo. */
  tasks(): Task[] {
    const open = Array.from(this.#open.values(), ({ task }) => task);
    if (this.undoing === undefined) return open;
    const children = open.filter((task) => task.type === "call" && task.child !== undefined);
    return children.length > 0 ? children : this.#undos.slice(-1);
  }

  /**
   * Takes the next fact. Returns a promise if the method continues with it.
   *
   * @param isNew Whether no method has got the fact before.
   */
  apply(fact: Fact, isNew = false): Promise<void> | undefined {
    this.#isNew = isNew;
    if (this.mismatch !== undefined) return undefined;
    switch (fact.kind) {
      case "start":
        this.start = fact;
        return this.#turn(fact, () => void this.#callMethod(decode(fact.value)));
      case "undo":
        this.undoing = fact;
        this.hasUndone ||= [...this.thrown, ...this.lateErrors].some(({ task }) =>
          this.#undoneCalls.has(task)
        );
        return undefined;
      case "end":
        return undefined;
      default:
        return fact.type === "undo" && this.#names.has(fact.name)
          ? this.#applyToUndo(fact)
          : this.#applyToTask(fact);
    }
  }

  /** An undo is found by its name alone, because the fix for a failed undo may remove it, or add others. */
  #applyToUndo({ kind, name, until }: TaskFact): undefined {
    this.hasUndone = true;
    const index = this.#undos.findLastIndex((undo) => undo.name === name);
    const undo = this.#undos[index];
    if (undo === undefined) return;
    if (kind === "ok") this.#undos.splice(index, 1);
    // After its last attempt has failed, an undo begins anew when the run is resumed.
    undo.failures = kind === "retry" ? undo.failures + 1 : 0;
    undo.until = until;
  }

  #applyToTask(fact: TaskFact): Promise<void> | undefined {
    const task = this.#open.get(fact.name)?.task;
    if (task?.type !== fact.type || task.name !== fact.name || !takes(task, fact.signal)) {
      const signal = fact.signal === undefined ? "" : ` with the signal "${fact.signal}"`;
      this.mismatch = `The journal has ${labelOf(fact)}${signal}, but ${this.#position()}`;
    } else if (fact.kind === "ok" || fact.kind === "error") return this.#end(task, fact);
    else if (task.type === "call") applyToCall(task, fact);
    else {
      task.until = fact.until ?? Infinity;
      if (isStep(task)) {
        task.failures++;
        task.neededOperator ||= fact.neededOperator;
      } else if (task.type === "wait") this.#waits.noteBeginning(task);
    }
    return undefined;
  }

  #end(task: Task, fact: TaskFact): Promise<void> | undefined {
    const { resolve, reject, rivals } = this.#open.get(task.name)!;
    this.#open.delete(task.name);
    if (isPause(task)) this.#waits.noteEnd(task, fact);
    else if (task.undo !== undefined && fact.kind === "ok") {
      this.#undos.findLast(({ name }) => name === task.name)!.output = fact.value;
    }
    if (fact.hasUndone) {
      this.#undoneCalls.add(task);
      this.hasUndone ||= this.undoing !== undefined;
    }
    if (this.outcome?.as === "failed" && fact.kind === "error") {
      this.lateErrors.push({ error: decodeError(fact.value!), task });
    }
    if (this.outcome !== undefined || this.undoing !== undefined) return undefined;
    if (fact.kind === "error") {
      const error = decodeError(fact.value!);
      this.#failedTasks.set(error, task);
      return this.#turn(fact, () => {
        reject(error);
        this.#close(rivals);
      });
    }
    const value = decode(fact.value);
    return this.#turn(fact, () => {
      resolve(fact.signal === undefined ? value : { signal: fact.signal, data: value });
      this.#close(rivals);
    });
  }

  /** Lets the method run until it waits again. */
  async #turn({ time }: Fact, continueMethod: () => void): Promise<void> {
    // The clocks of nodes differ.
    this.#now = Math.max(this.#now, time);
    this.#isMethodsTurn = true;
    await this.#options.inTurn(continueMethod);
    if (this.#open.size === 0) {
      this.#settle({ as: "bug", reason: `The method waits for something else. ${ONLY_FLOW}` });
    }
    this.#isMethodsTurn = false;
    this.#freshPauses.clear();
  }

  async #callMethod(input: unknown): Promise<void> {
    try {
      this.#settle(this.#outcomeOf(await this.#options.method(input, this.#flow() as never)));
    } catch (thrown) {
      this.thrown = errorsIn(thrown).map((error) => ({ error, task: this.#failedTasks.get(error) }));
      const [first] = this.thrown;
      this.#settle(
        first === undefined
          ? {
            as: "bug",
            reason: `The method has thrown an error that is no MuonError: ${reasonOf(thrown)}`,
            error: thrown,
          }
          : { as: "failed", ...first },
      );
    }
  }

  #outcomeOf(output: unknown): Outcome {
    const input = this.#restarts.get(output);
    if (input !== undefined) {
      if (this.#isNew) this.#waits.warnOfRestart(this.#options.workflow);
      return { as: "restarted", input };
    }
    if (this.#restarts.size === 0) return { as: "returned", output };
    return {
      as: "bug",
      reason: "The method has not returned the result of flow.restart: write return flow.restart(…)",
    };
  }

  #settle(outcome: Outcome): void {
    if (this.outcome !== undefined) return;
    if (this.#isMethodsTurn) {
      this.outcome = outcome;
      return;
    }
    const reason = outcome.as === "bug" ? outcome.reason : `The method has ended by itself. ${ONLY_FLOW}`;
    this.outcome = { as: "bug", reason };
    this.onLateBug?.(reason);
  }

  #flow(): FullFlow<Signals> & RacingFlow & Throws<Record<string, never>> {
    const { id, version, workflow: { service, member, settings: { signals: declared, errors } } } =
      this.#options;
    const endpoint = { name: member, member, idempotent: false, errors };
    return {
      id,
      version,
      log: this.#log,
      now: () => this.#now,
      step: (name, work, options) =>
        this.#ask("step", name, () => stepOf(name, work, options as StepOptions<unknown>)),
      sleep: (name, time) => this.#ask("sleep", name, () => sleepOf(name, time)),
      wait: (
        name: string,
        wanted: string | readonly string[],
        options?: { readonly timeout?: number | Date },
      ) => this.#ask("wait", name, () => waitOf(name, { wanted, declared }, options)),
      call: (name: string, method: unknown, ...[input, options]: [input?: unknown, options?: object]) =>
        this.#ask("call", name, () => {
          const { seed, time, metadata, isCaused } = this.start!;
          const tag = digest(service, member, id, seed ?? time, isCaused ? [] : metadata, name).slice(0, 32);
          return callOf({ name, tag }, { method, input }, options);
        }),
      [RACE]: (promises) => this.#race(promises),
      restart: (input) => this.#restart(input),
      error: (type: string, data?: unknown) => declaredError({ type, data }, { service, endpoint }),
    };
  }

  #restart(input: unknown): Restart<never> {
    const restart = { "~restart": input as never };
    try {
      this.#restarts.set(restart, encodeValue(input, "input of flow.restart"));
    } catch (error) {
      this.#settle({ as: "bug", reason: reasonOf(error) });
    }
    return restart;
  }

  /** A race has no fact. Its winner is the task whose end is first in the journal, so each replay closes the same losers. */
  #race(promises: readonly Promise<unknown>[]): Promise<unknown> {
    let tasks: Task[];
    try {
      if (!this.#isMethodsTurn) throw new TypeError(`it is asked for after other work. ${ONLY_FLOW}`);
      tasks = racersOf(promises, { asked: this.#asked, isFresh: (pause) => this.#freshPauses.has(pause) });
    } catch (error) {
      this.#refuse(`Cannot begin a race: ${messageOf(error)}`);
      return new Promise(() => {});
    }
    const losers = tasks.filter(isPause);
    // A pause is in one race only.
    for (const pause of losers) this.#freshPauses.delete(pause);
    const winner = Promise.race(promises);
    winner.catch(() => {});
    const open = tasks.map(({ name }) => this.#open.get(name));
    if (open.includes(undefined)) this.#close(losers);
    else for (const racer of open) racer!.rivals.push(...losers);
    return winner;
  }

  #close(losers: readonly Pause[]): void {
    for (const pause of losers) {
      const open = this.#open.get(pause.name);
      this.#open.delete(pause.name);
      this.#waits.noteEnd(pause);
      // If the promise stayed pending, a method that awaits it again might wait for ever without a word.
      open?.reject(new TypeError(`A race has closed ${labelOf(pause)}, so it cannot be awaited any more`));
    }
  }

  #ask(type: TaskType, name: string, create: () => Task): Promise<never> {
    const pending = Promise.withResolvers<unknown>();
    // A step may fail while the method awaits another one.
    pending.promise.catch(() => {});
    try {
      if (!this.#isMethodsTurn) throw new TypeError(`it is asked for after other work. ${ONLY_FLOW}`);
      if (!isKey(name)) throw new TypeError("a name must have 1 to 512 bytes, and no control characters");
      if (this.#names.has(name)) {
        throw new TypeError("the run has used this name before. In a loop, add the index");
      }
      const task = create();
      this.#names.add(name);
      this.#open.set(name, { ...pending, task, rivals: [] });
      this.#asked.set(pending.promise, task);
      this.#waits.noteTask(task);
      if (isPause(task)) this.#freshPauses.add(task);
      else if (task.undo !== undefined) this.#undos.push(undoOf(task));
    } catch (error) {
      this.#refuse(`Cannot begin ${labelOf({ type, name })}: ${messageOf(error)}`);
    }
    return pending.promise as Promise<never>;
  }

  /** The promise must stay pending: if the method could catch the mistake, it would go on along a wrong path. */
  #refuse(mistake: string): void {
    const reason = reasonOf(mistake);
    if (this.undoing === undefined) this.#settle({ as: "bug", reason });
    else this.onLateBug?.(reason);
  }

  /** Says where the code is, for the reason of a mismatch. */
  #position(): string {
    if (this.undoing === undefined && this.outcome?.as === "bug") {
      return `the code does not get there. ${this.outcome.reason}`;
    }
    const asked = this.tasks().slice(0, 3).map(labelOf);
    return `the code ${asked.length === 0 ? "has ended before it" : `asks for ${asked.join(" and ")}`}`;
  }
}

/** After `retry`, the child is started again if it is missing, and otherwise its result is read again. */
function applyToCall(call: Call, { kind, child, time }: TaskFact): void {
  if (kind === "cancel") call.isCanceled = true;
  else Object.assign(call, { child: kind === "open" ? child : undefined, began: time });
}

function takes(task: Task, signal: string | undefined): boolean {
  return signal === undefined || (isPause(task) && task.signals.includes(signal));
}

/** Returns the errors with which a run fails; none for a bug. `Promise.any` rejects with the errors of all its steps. */
function errorsIn(thrown: unknown): readonly MuonError[] {
  if (thrown instanceof MuonError) return [thrown];
  const { errors } = Object(thrown);
  return Array.isArray(errors) && errors.every((error) => error instanceof MuonError) ? errors : [];
}
