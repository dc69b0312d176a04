/**
 * Keeps the methods of long runs that this node has parked. Otherwise each pause would cost a replay of the whole journal,
 * and the cost of a run would grow with the square of its pauses.
 *
 * @module
 */

import type { Fact } from "../replay/facts.ts";
import type { Replay } from "../replay/replay.ts";
import type { JournalEnd } from "../store/run_store.ts";

/** A run as its owner has left it. */
export interface ParkedRun {
  /** The state of its method. */
  readonly replay: Replay;
  /** The recorded facts that the replay has not got yet. */
  readonly unapplied: readonly Fact[];
  /** The end of the journal, after those facts. */
  readonly end: JournalEnd;
  /** The index of the journal's first entry. */
  readonly firstEntry: number;
  /** As the field of the head. */
  readonly rewrites: number | undefined;
}

/** A shorter journal is cheap to replay, so most runs need no memory while they wait. */
const FEWEST_FACTS = 64;
/** The most bytes that the journals of all kept runs may have. */
const MOST_BYTES = 16 * 2 ** 20;

/** The parked runs of one workflow. It is only a cache: any node may claim these runs. */
export class ParkedRuns {
  /** In the order in which they were parked. */
  readonly #runs = new Map<string, ParkedRun>();
  #bytes = 0;

  /** Keeps a run if its journal is long, and forgets the oldest runs to make room. */
  keep(id: string, run: ParkedRun): void {
    if (Math.max(run.end.facts, run.end.entries - run.firstEntry) < FEWEST_FACTS) return;
    this.take(id);
    this.#runs.set(id, run);
    this.#bytes += run.end.bytes;
    for (const oldest of this.#runs.keys()) {
      if (this.#bytes <= MOST_BYTES) break;
      this.take(oldest);
    }
  }

  /** Removes a run. Returns it, unless its method has met a bug: only a new replay can get past that. */
  take(id: string): ParkedRun | undefined {
    const run = this.#runs.get(id);
    if (run === undefined) return undefined;
    this.#runs.delete(id);
    this.#bytes -= run.end.bytes;
    return run.replay.outcome?.as === "bug" ? undefined : run;
  }
}
