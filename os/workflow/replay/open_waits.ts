/**
 * Finds the waits that a method has left open, usually as the losers of a `Promise.race`. Such a wait takes a signal that
 * the method never sees. It cannot be closed automatically, because the method may still await it.
 *
 * @module
 */

import { type SleepOrWait, type Task, taskLabelOf } from "./tasks.ts";

const CURE =
  "Replace Promise.race with race(flow, […]), which closes it, or await the wait before any further task";

/** Tracks the waits of one replay. */
export class OpenWaits {
  /** The waits whose beginning is recorded, and that have not ended. */
  readonly #begunWaits = new Set<SleepOrWait>();
  /** The waits that were open when the method went on to further tasks, unless they have ended without a signal. */
  readonly #waitsLeftOpen = new Set<SleepOrWait>();
  /** Maps each wait that is not recorded yet to the earlier waits for one of its signals. */
  readonly #rivalsByWait = new Map<SleepOrWait, readonly SleepOrWait[]>();

  /** Call this when the method requests a task. */
  onTaskRequested(task: Task): void {
    for (const wait of this.#begunWaits) this.#waitsLeftOpen.add(wait);
    if (task.type !== "wait") return;
    const rivals = [...this.#begunWaits].filter(({ signals }) =>
      signals.some((signal) => task.signals.includes(signal))
    );
    if (rivals.length > 0) this.#rivalsByWait.set(task, rivals);
  }

  /** Call this when the journal records the beginning of a wait. */
  onWaitBegun(wait: SleepOrWait): void {
    this.#begunWaits.add(wait);
    this.#rivalsByWait.delete(wait);
  }

  /** Call this when a sleep or wait has ended, or a race has closed it. */
  onWaitEnded(pause: SleepOrWait, signal?: string): void {
    this.#begunWaits.delete(pause);
    this.#rivalsByWait.delete(pause);
    if (signal === undefined) this.#waitsLeftOpen.delete(pause);
  }

  /**
   * Says why the next wait must not begin. A wait that is recorded already does not count: a node of 0.1.0 may have begun
   * it, and the journal must still replay.
   */
  problemOfNextWait(): string | undefined {
    for (const [wait, rivals] of this.#rivalsByWait) {
      const rival = rivals.find((rival) => this.#begunWaits.has(rival));
      if (rival === undefined) continue;
      return `Cannot begin ${taskLabelOf(wait)}: ${
        taskLabelOf(rival)
      } is still open, and would take its signal. ${CURE}`;
    }
  }

  /** Says why the run must not restart. */
  problemOfRestart(): string | undefined {
    const [wait] = this.#waitsLeftOpen;
    return wait && `Cannot restart: ${taskLabelOf(wait)} was left open, so a signal may be dropped. ${CURE}`;
  }
}
