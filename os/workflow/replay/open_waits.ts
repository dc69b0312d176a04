/**
 * Warns of waits that a method has left open, usually as the losers of a `Promise.race`. Closing them would change the replays
 * of existing runs.
 *
 * @module
 */

import type { Logger } from "../../../runtime/system/log.ts";
import type { TaskFact } from "./facts.ts";
import type { Pause, Task } from "./tasks.ts";

/** The workflows that this node has warned of a restart which has dropped nothing yet. */
const warned = new WeakSet<object>();

/** The waits of one replay. */
export class OpenWaits {
  readonly #log: Logger;
  /** The waits that have begun in earlier turns, and have not ended. */
  readonly #earlier = new Set<Pause>();
  /** The waits beside which the method has gone on to further tasks. */
  readonly #leftOpen = new Set<Pause>();
  /** The signals that those waits have taken. */
  readonly #taken: { readonly wait: string; readonly signal: string }[] = [];

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Takes note that the beginning of a wait is recorded. */
  noteBeginning(wait: Pause): void {
    this.#earlier.add(wait);
  }

  /** Takes note that a pause has ended, or that a race has closed it. */
  noteEnd(pause: Pause, { signal }: Pick<TaskFact, "signal"> = {}): void {
    this.#earlier.delete(pause);
    if (this.#leftOpen.delete(pause) && signal !== undefined) this.#taken.push({ wait: pause.name, signal });
  }

  /** Takes note that the method asks for a task. Warns if an earlier wait would take the signal of that task. */
  noteTask(task: Task): void {
    for (const earlier of this.#earlier) this.#leftOpen.add(earlier);
    if (task.type !== "wait") return;
    const earlier = [...this.#earlier].find(({ signals }) =>
      signals.some((one) => task.signals.includes(one))
    );
    if (earlier === undefined) return;
    this.#log.warn(
      "an earlier wait is still open, and takes the next signal; replace Promise.race with race(flow, […]), which closes it",
      { earlier: earlier.name, wait: task.name },
    );
  }

  /** Warns of each signal that a restart may drop. A wait that has taken none is reported once for each workflow and node. */
  warnOfRestart(workflow: object): void {
    const warn = (fields: { readonly wait: string }): void =>
      this.#log.warn(
        "a restart may drop a signal, because a wait was left open; replace Promise.race with race(flow, […]), which closes it",
        fields,
      );
    this.#taken.forEach(warn);
    const [open] = this.#leftOpen;
    if (open === undefined || warned.has(workflow)) return;
    warned.add(workflow);
    warn({ wait: open.name });
  }
}
