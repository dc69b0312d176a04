/**
 * Warns of waits that a method has left open, usually as the losers of a `Promise.race`. They are not closed
 * automatically, because that would change the replays of existing runs.
 *
 * @module
 */

import type { Logger } from "../../../runtime/system/log.ts";
import type { JournalTaskEntry } from "./journal_entries.ts";
import type { SleepOrWait, Task } from "./tasks.ts";

/** The workflows for which this node has already warned of a restart with an open wait that had not received a signal. */
const warnedWorkflows = new WeakSet<object>();

/** Tracks the waits of one replay, to warn of those that the method leaves open. */
export class OpenWaits {
  readonly #log: Logger;
  /** The waits that began in earlier ticks of the event loop, and have not ended. */
  readonly #earlierWaits = new Set<SleepOrWait>();
  /** The waits that were still open when the method went on to further tasks. */
  readonly #waitsLeftOpen = new Set<SleepOrWait>();
  /** The signals that were received by waits which the method had left open. */
  readonly #signalsAtRisk: { readonly wait: string; readonly signal: string }[] = [];

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Call this when the journal records the beginning of a wait. */
  onWaitBegun(wait: SleepOrWait): void {
    this.#earlierWaits.add(wait);
  }

  /** Call this when a sleep or wait has ended, or a race has closed it. */
  onWaitEnded(pause: SleepOrWait, { signal }: Pick<JournalTaskEntry, "signal"> = {}): void {
    this.#earlierWaits.delete(pause);
    if (this.#waitsLeftOpen.delete(pause) && signal !== undefined) {
      this.#signalsAtRisk.push({ wait: pause.name, signal });
    }
  }

  /**
   * Call this when the method begins a task. Warns if an earlier open wait would receive a signal that the new task
   * waits for.
   */
  onTaskRequested(task: Task): void {
    for (const earlierWait of this.#earlierWaits) this.#waitsLeftOpen.add(earlierWait);
    if (task.type !== "wait") return;
    const earlierWait = [...this.#earlierWaits].find(({ signals }) =>
      signals.some((signal) => task.signals.includes(signal))
    );
    if (earlierWait === undefined) return;
    this.#log.warn(
      "an earlier wait is still open, and takes the next signal; replace Promise.race with race(flow, […]), which closes it",
      { earlier: earlierWait.name, wait: task.name },
    );
  }

  /**
   * Warns of each signal that a restart may drop. An open wait that has received no signal is reported only once per
   * workflow and node.
   */
  warnOfRestart(workflow: object): void {
    const warn = (fields: { readonly wait: string }): void =>
      this.#log.warn(
        "a restart may drop a signal, because a wait was left open; replace Promise.race with race(flow, […]), which closes it",
        fields,
      );
    this.#signalsAtRisk.forEach(warn);
    const [openWait] = this.#waitsLeftOpen;
    if (openWait === undefined || warnedWorkflows.has(workflow)) return;
    warnedWorkflows.add(workflow);
    warn({ wait: openWait.name });
  }
}
