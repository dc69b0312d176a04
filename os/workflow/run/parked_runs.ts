/**
 * Caches the method state of long runs that this node has parked. Otherwise each sleep or wait would cost a replay of
 * the whole journal, and the cost of a run would grow with the square of their number.
 *
 * @module
 */

import type { JournalEntry } from "../replay/journal_entries.ts";
import type { Replay } from "../replay/replay.ts";
import type { JournalEnd } from "../store/run_store.ts";

/** The in-memory state of a run at the time its owner parked it. */
export interface ParkedRun {
  /** The state of the run's method. */
  readonly replay: Replay;
  /** The recorded journal entries that have not been applied to the replay yet. */
  readonly unapplied: readonly JournalEntry[];
  /** The end of the journal, including the unapplied entries. */
  readonly end: JournalEnd;
  /** The index of the journal's first batch. */
  readonly firstEntry: number;
  /** How often the journal had been rewritten, from the run record. */
  readonly rewrites: number | undefined;
}

/**
 * The minimum journal length for a run to be cached. A shorter journal is cheap to replay, so most runs need no memory
 * while they wait.
 */
const MIN_CACHED_JOURNAL_LENGTH = 64;
/** The maximum total size of the journals of all cached runs, in bytes. */
const MAX_CACHED_BYTES = 16 * 2 ** 20;

/** The parked runs of one workflow. It is only a cache: any node may claim these runs. */
export class ParkedRunCache {
  /** The cached runs, in the order in which they were parked. */
  readonly #parkedRunsById = new Map<string, ParkedRun>();
  #bytes = 0;

  /** Caches a run if its journal is long, and evicts the oldest runs if the cache is too large. */
  keep(id: string, run: ParkedRun): void {
    if (Math.max(run.end.entryCount, run.end.batchCount - run.firstEntry) < MIN_CACHED_JOURNAL_LENGTH) return;
    this.take(id);
    this.#parkedRunsById.set(id, run);
    this.#bytes += run.end.bytes;
    for (const oldestId of this.#parkedRunsById.keys()) {
      if (this.#bytes <= MAX_CACHED_BYTES) break;
      this.take(oldestId);
    }
  }

  /**
   * Removes a run from the cache, and returns it. Returns `undefined` if its method has hit a bug, because only a new
   * replay can get past that.
   */
  take(id: string): ParkedRun | undefined {
    const run = this.#parkedRunsById.get(id);
    if (run === undefined) return undefined;
    this.#parkedRunsById.delete(id);
    this.#bytes -= run.end.bytes;
    return run.replay.outcome?.as === "bug" ? undefined : run;
  }
}
