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
import type { FullFlow, Restart, Signals, StepOptions, TaskType } from "../flow.ts";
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
import {
  type Call,
  callOf,
  isPause,
  isStep,
  labelOf,
  type Pause,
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
  /** Gets the lines that the method writes for new facts. @default {none} */
  readonly log?: Logger;
  /** Calls `continueMethod`, and resolves after all microtasks. */
  readonly inTurn: (continueMethod: () => void) => Promise<void>;
}

/** How a method has ended. It then gets no further facts. */
export type Outcome =
  | { readonly as: "returned"; readonly output: unknown }
  | { readonly as: "restarted"; readonly input: Uint8Array }
  | { readonly as: "failed"; readonly error: MuonError; readonly task: Task | undefined }
  | { readonly as: "bug"; readonly reason: string; readonly error?: unknown };

const ONLY_FLOW =
  "A workflow may await only flow.step, flow.sleep, flow.wait and flow.call, and a step may not use flow";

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
  readonly #log: Logger;
  /** What `flow.restart` has returned, and the inputs that it got. */
  readonly #restarts = new Map<unknown, Uint8Array>();
  /** The waits that have begun in earlier turns, and have not ended. */
  readonly #earlierWaits = new Set<Pause>();
  #now: number;
  #isMethodsTurn = false;
  #isNew = false;

  constructor(options: ReplayOptions) {
    this.#options = options;
    this.#now = options.begun ?? 0;
    this.#log = logWhile(() => this.#isNew && this.#isMethodsTurn, options.log ?? SILENT);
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
    } else if (fact.kind === "ok" || fact.kind === "error") return this.#end(task, fact);
    else if (task.type === "call") applyToCall(task, fact);
    else {
      task.until = fact.until ?? Infinity;
      if (isStep(task)) task.failures++;
      else if (task.type === "wait") this.#earlierWaits.add(task);
    }
    return undefined;
  }

  #end(task: Task, fact: TaskFact): Promise<void> | undefined {
    const { resolve, reject } = this.#open.get(task.name)!;
    this.#open.delete(task.name);
    if (isPause(task)) this.#earlierWaits.delete(task);
    else if (task.undo !== undefined && fact.kind === "ok") {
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
      this.#settle(this.#outcomeOf(await this.#options.method(input, this.#flow() as never)));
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

  #outcomeOf(output: unknown): Outcome {
    const input = this.#restarts.get(output);
    if (input !== undefined) return { as: "restarted", input };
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

  #flow(): FullFlow<Signals> & Throws<Record<string, never>> {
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
      ) => this.#ask("wait", name, () => this.#warnIfShadowed(waitOf(name, { wanted, declared }, options))),
      call: (name: string, method: unknown, ...[input, options]: [input?: unknown, options?: object]) =>
        this.#ask("call", name, () => {
          const { seed, time, metadata } = this.start!;
          const tag = digest(service, member, id, seed ?? time, metadata, name).slice(0, 32);
          return callOf({ name, tag }, { method, input }, options);
        }),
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

  /** The earlier wait has probably lost a race. Ending it would change the replays of existing runs. */
  #warnIfShadowed(wait: Pause): Pause {
    for (const earlier of this.#earlierWaits) {
      if (!earlier.signals.some((signal) => wait.signals.includes(signal))) continue;
      this.#log.warn(
        "an earlier wait is still open, and takes the next signal; if it has lost a race, await it again instead of a new wait",
        { earlier: earlier.name, wait: wait.name },
      );
      break;
    }
    return wait;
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
      if (!isPause(task) && task.undo !== undefined) this.#undos.push(undoOf(task));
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

/** After `retry`, the child is started again if it is missing, and otherwise its result is read again. */
function applyToCall(call: Call, { kind, child, time }: TaskFact): void {
  if (kind === "cancel") call.isCanceled = true;
  else Object.assign(call, { child: kind === "open" ? child : undefined, began: time });
}

function takes(task: Task, signal: string | undefined): boolean {
  return signal === undefined || (isPause(task) && task.signals.includes(signal));
}

/** Returns the error with which a run fails; `undefined` for a bug. `Promise.any` rejects with the errors of all its steps. */
function failureIn(thrown: unknown): MuonError | undefined {
  if (thrown instanceof MuonError) return thrown;
  const { errors } = Object(thrown);
  return Array.isArray(errors) && errors.every((error) => error instanceof MuonError) ? errors[0] : undefined;
}
