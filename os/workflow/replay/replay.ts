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
import { isKey } from "../../store/names.ts";
import type { Flow, Signals, StepOptions, TaskType } from "../flow.ts";
import type { WorkflowSettings } from "../options.ts";
import {
  decode,
  decodeError,
  type Fact,
  reasonOf,
  type RunFact,
  type StartFact,
  type TaskFact,
} from "./facts.ts";
import { isStep, labelOf, sleepOf, type Step, stepOf, type Task, undoOf, waitOf } from "./tasks.ts";

/** A workflow of a service. */
export interface NamedWorkflow {
  /** Name of the service. */
  readonly service: string;
  /** Name of its method. */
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
  /** Calls `continueMethod`, and resolves after all microtasks. */
  readonly inTurn: (continueMethod: () => void) => Promise<void>;
}

/** How a method has ended. It then gets no further facts. */
export type Outcome =
  | { readonly as: "returned"; readonly output: unknown }
  | { readonly as: "failed"; readonly error: MuonError; readonly task: Task | undefined }
  | { readonly as: "bug"; readonly reason: string; readonly error?: unknown };

const ONLY_FLOW =
  "A workflow may await only flow.step, flow.sleep and flow.wait, and a step may not use flow";

/** The state of a run's method after some facts. */
export class Replay {
  /** The first fact. */
  start: StartFact | undefined;
  /** How the method has ended. */
  outcome: Outcome | undefined;
  /** The fact with which the undos have begun. */
  undoing: RunFact | undefined;
  /** Why the stored run is damaged, or does not fit the code. Then not even the undos are known. */
  mismatch: string | undefined;
  /** Called if the method continues by itself, which is a bug. That may happen after its run is parked. */
  onLateBug: ((reason: string) => void) | undefined;
  readonly #options: ReplayOptions;
  readonly #names = new Set<string>();
  readonly #open = new Map<string, PromiseWithResolvers<unknown> & { readonly task: Task }>();
  /** The undos that have not succeeded, in the order in which the method reached their steps. */
  readonly #undos: Step[] = [];
  readonly #failedTasks = new WeakMap<MuonError, Task>();
  #now: number;
  #isMethodsTurn = false;

  constructor(options: ReplayOptions) {
    this.#options = options;
    this.#now = options.begun ?? 0;
  }

  /** Returns the tasks that have not ended. While the run undoes, that is its next undo. */
  tasks(): Task[] {
    if (this.undoing === undefined) return Array.from(this.#open.values(), ({ task }) => task);
    return this.#undos.slice(-1);
  }

  /** Takes the next fact. Returns a promise if the method continues with it. */
  apply(fact: Fact): Promise<void> | undefined {
    if (this.mismatch !== undefined) return undefined;
    switch (fact.kind) {
      case "start":
        this.start = fact;
        return this.#turn(fact, () => void this.#callMethod(decode(fact.value)));
      case "undo":
        this.undoing = fact;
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
    } else if (fact.kind === "open" || fact.kind === "retry") {
      task.until = fact.until ?? Infinity;
      if (isStep(task)) task.failures++;
    } else return this.#end(task, fact);
    return undefined;
  }

  #end(task: Task, fact: TaskFact): Promise<void> | undefined {
    const { resolve, reject } = this.#open.get(task.name)!;
    this.#open.delete(task.name);
    if (isStep(task) && task.undo !== undefined && fact.kind === "ok") {
      this.#undos.findLast(({ name }) => name === task.name)!.output = fact.value;
    }
    if (this.outcome !== undefined || this.undoing !== undefined) return undefined;
    if (fact.kind === "error") {
      const error = decodeError(fact.value!);
      this.#failedTasks.set(error, task);
      return this.#turn(fact, () => reject(error));
    }
    const value = decode(fact.value);
    return this.#turn(
      fact,
      () => resolve(fact.signal === undefined ? value : { signal: fact.signal, data: value }),
    );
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
  }

  async #callMethod(input: unknown): Promise<void> {
    try {
      this.#settle({ as: "returned", output: await this.#options.method(input, this.#flow() as never) });
    } catch (thrown) {
      const error = failureIn(thrown);
      this.#settle(
        error === undefined
          ? {
            as: "bug",
            reason: `The method has thrown an error that is no MuonError: ${reasonOf(thrown)}`,
            error: thrown,
          }
          : { as: "failed", error, task: this.#failedTasks.get(error) },
      );
    }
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

  #flow(): Flow<Signals> & Throws<Record<string, never>> {
    const { id, version, workflow: { service, member, settings: { signals: declared, errors } } } =
      this.#options;
    const endpoint = { name: member, member, idempotent: false, errors };
    return {
      id,
      version,
      now: () => this.#now,
      step: (name, work, options) =>
        this.#ask("step", name, () => stepOf(name, work, options as StepOptions<unknown>)),
      sleep: (name, time) => this.#ask("sleep", name, () => sleepOf(name, time)),
      wait: (
        name: string,
        wanted: string | readonly string[],
        options?: { readonly timeout?: number | Date },
      ) => this.#ask("wait", name, () => waitOf(name, { wanted, declared }, options)),
      error: (type: string, data?: unknown) => declaredError({ type, data }, { service, endpoint }),
    };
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
      this.#open.set(name, { ...pending, task });
      if (isStep(task) && task.undo !== undefined) this.#undos.push(undoOf(task));
    } catch (error) {
      // The promise stays pending: if the method could catch the mistake, it would go on along a wrong path.
      const reason = reasonOf(`Cannot begin ${labelOf({ type, name })}: ${messageOf(error)}`);
      if (this.undoing === undefined) this.#settle({ as: "bug", reason });
      else this.onLateBug?.(reason);
    }
    return pending.promise as Promise<never>;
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

function takes(task: Task, signal: string | undefined): boolean {
  return signal === undefined || (!isStep(task) && task.signals.includes(signal));
}

/** Returns the error with which a run fails; `undefined` for a bug. `Promise.any` rejects with the errors of all its steps. */
function failureIn(thrown: unknown): MuonError | undefined {
  if (thrown instanceof MuonError) return thrown;
  const { errors } = Object(thrown);
  return Array.isArray(errors) && errors.every((error) => error instanceof MuonError) ? errors[0] : undefined;
}
