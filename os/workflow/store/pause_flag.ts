/**
 * The flag with which an operator pauses a whole workflow. Nothing polls it while a workflow is idle: a node reads the
 * flag before it begins work, unless it has done so within the last second.
 *
 * @module
 */

import type { ResourceContext } from "../../../runtime/base/model/context.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { CONFLICT } from "../../kv/key_mutexes.ts";
import { decode, encode } from "../replay/journal_entries.ts";
import type { RunStore, WorkflowStoreCall } from "./run_store.ts";

/** The last pause or resumption of a workflow. This is a stored format. */
export interface PauseState {
  /** Whether the workflow is paused. */
  readonly isPaused: boolean;
  /** When the workflow was paused or resumed, in ms since the epoch. */
  readonly since: number;
}

/** How long a node relies on the flag that it has read, in ms. */
export const PAUSE_FLAG_LIFETIME = 1_000;
/** The id in the due key that the end of a pause adds. The key belongs to no run, so the first scan deletes it. */
export const RESUMPTION_ID = "resumed";
const NEVER_PAUSED: PauseState = { isPaused: false, since: 0 };

/** This node's copy of the pause flag of one workflow. */
export class PauseFlag {
  readonly #runs: RunStore;
  readonly #clock: Clock;
  readonly #isOnEdge: boolean;
  #isPaused = false;
  #readAt = -Infinity;
  #pendingRead: Promise<PauseState> | undefined;

  constructor(runs: RunStore, { system, isolate }: Pick<ResourceContext, "system" | "isolate">) {
    this.#runs = runs;
    this.#clock = system.clock;
    this.#isOnEdge = isolate !== undefined;
  }

  /** Whether the workflow was paused when this node last read the flag. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** Whether the flag must be read again before work begins. */
  get isStale(): boolean {
    return this.#clock.now() - this.#readAt >= PAUSE_FLAG_LIFETIME;
  }

  /** Returns whether the workflow is paused. Reads the flag only if it is stale. */
  async check(): Promise<boolean> {
    return this.isStale ? (await this.read()).isPaused : this.#isPaused;
  }

  /** Reads the flag. Concurrent callers share one read, except on the edge, where a request cannot await another's. */
  read(call?: WorkflowStoreCall): Promise<PauseState> {
    if (this.#isOnEdge) return this.#read(call);
    return this.#pendingRead ??= this.#read(call).finally(() => this.#pendingRead = undefined);
  }

  /** Pauses or resumes the workflow, and returns the new state. A repeat changes nothing. */
  set(isPaused: boolean): Promise<PauseState> {
    const { keys, store } = this.#runs;
    return store.keyMutexes.run(keys.pause, async () => {
      const entry = await this.#runs.get(keys.pause);
      const oldState = decode<PauseState | undefined>(entry?.value) ?? NEVER_PAUSED;
      if (oldState.isPaused === isPaused) return this.#remember(oldState);
      const state = { isPaused, since: Math.floor(this.#clock.wall()) };
      const revision = await this.#runs.commit([
        { key: keys.pause, value: encode(state), revision: entry?.revision ?? 0 },
        // Add a due key, which wakes the workers that do not poll.
        ...isPaused ? [] : [{ key: keys.due(state.since, RESUMPTION_ID), value: encode(1) }],
      ]);
      return revision === undefined ? CONFLICT : this.#remember(state);
    });
  }

  async #read(call: WorkflowStoreCall | undefined): Promise<PauseState> {
    const entry = await this.#runs.get(this.#runs.keys.pause, call);
    return this.#remember(decode<PauseState | undefined>(entry?.value) ?? NEVER_PAUSED);
  }

  #remember(state: PauseState): PauseState {
    this.#isPaused = state.isPaused;
    this.#readAt = this.#clock.now();
    return state;
  }
}
