/**
 * Counts the runs that end on this node, and wakes the callers that wait for them here.
 *
 * @module
 */

import type { RunState } from "../flow.ts";

/** How a run has ended. */
export interface RunEnd {
  /** Its last state. */
  readonly state: RunState;
  /** Its encoded output or error. */
  readonly value?: Uint8Array | undefined;
}

/** The ends of the runs of one workflow. */
export class Endings {
  /** Number of runs that this node has ended, by their last state. */
  readonly counts: Map<RunState, number> = new Map([["done", 0], ["failed", 0], ["canceled", 0]]);
  readonly #listeners = new Map<string, Set<(end: RunEnd) => void>>();

  /** Takes note that this node has committed the end of a run. */
  ended(id: string, end: RunEnd): void {
    this.counts.set(end.state, this.counts.get(end.state)! + 1);
    for (const listener of this.#listeners.get(id) ?? []) listener(end);
  }

  /** Calls back if this node ends a run, until the result is disposed. */
  listen(id: string, listener: (end: RunEnd) => void): Disposable {
    const listeners = this.#listeners.get(id) ?? new Set();
    this.#listeners.set(id, listeners.add(listener));
    return {
      [Symbol.dispose]: (): void => {
        listeners.delete(listener);
        if (listeners.size === 0) this.#listeners.delete(id);
      },
    };
  }
}
