/**
 * Counts the runs that end on this node, and wakes the callers that wait here for an end or for an ask.
 *
 * @module
 */

import type { RunState } from "../flow.ts";

/** How a run has ended. */
export interface RunEnd {
  /** The run's final state. */
  readonly state: RunState;
  /** The run's encoded output or error. */
  readonly value?: Uint8Array | undefined;
}

/** Counts and announces the runs of one workflow that end on this node. */
export class RunEndNotifier {
  /** The number of runs that this node has ended, by their final state. */
  readonly counts: Map<RunState, number> = new Map([["done", 0], ["failed", 0], ["canceled", 0]]);
  readonly #listenersByRunId = new Map<string, Set<(end: RunEnd) => void>>();
  readonly #askListenersByRunId = new Map<string, Set<() => void>>();

  /** Records that this node has committed the end of a run, and calls the run's listeners. */
  notifyEnded(id: string, end: RunEnd): void {
    this.counts.set(end.state, this.counts.get(end.state)! + 1);
    for (const listener of this.#listenersByRunId.get(id) ?? []) listener(end);
  }

  /** Calls `listener` if this node ends the run. Dispose the result to stop listening. */
  listen(id: string, listener: (end: RunEnd) => void): Disposable {
    return addListener(this.#listenersByRunId, id, listener);
  }

  /** Announces that this node has responded to an ask of a run, or has dropped one. */
  notifyAsks(id: string): void {
    for (const listener of this.#askListenersByRunId.get(id) ?? []) listener();
  }

  /** Calls `listener` at each {@link RunEndNotifier.notifyAsks}. Dispose the result to stop listening. */
  listenToAsks(id: string, listener: () => void): Disposable {
    return addListener(this.#askListenersByRunId, id, listener);
  }
}

function addListener<T>(listenersByRunId: Map<string, Set<T>>, id: string, listener: T): Disposable {
  const listeners = listenersByRunId.get(id) ?? new Set();
  listenersByRunId.set(id, listeners.add(listener));
  return {
    [Symbol.dispose]: (): void => {
      listeners.delete(listener);
      if (listeners.size === 0) listenersByRunId.delete(id);
    },
  };
}
