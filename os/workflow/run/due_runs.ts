/**
 * Finds the runs that are due. A look reads one range of keys, however many runs wait for a later time.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import type { KvEntry } from "../../store/kv.ts";
import { versionIn } from "../store/head.ts";
import { idOf, timeOf } from "../store/keys.ts";
import type { RunStore } from "../store/run_store.ts";

/** A run whose time has come. */
export interface DueRun {
  /** Id of the run. */
  readonly id: string;
  /** When it became due. */
  readonly time: number;
  /** The entry that says so. */
  readonly entry: KvEntry;
}

/** What a look has found. */
export interface Look {
  /** The runs to claim, oldest first. */
  readonly due: readonly DueRun[];
  /** When the next run is due, as far as the look has seen; `Infinity`: none is. */
  readonly next: number;
}

/** What a look wants. */
export interface LookOptions {
  /** The most runs to return. */
  readonly room: number;
  /** How far to look into the future, in ms. */
  readonly ahead: number;
  /** Whether to pass over a run for now. */
  readonly skips: (id: string) => boolean;
  /** Whether the node knows of no run that is due. @default {false} */
  readonly poll?: boolean;
}

/** How long before the oldest run that was left a look begins, in ms. Commits take time, and clocks differ. */
const OVERLAP = 10_000;
/** Time between two looks that begin at the first key, in ms. */
const FULL_LOOK = 30_000;
const PAGE = 256;

/** The due runs of one workflow. SQL servers walk over deleted keys for a while, so a look begins where the last one ended. */
export class DueRuns {
  readonly #runs: RunStore;
  readonly #clock: Clock;
  readonly #version: number;
  /** All runs before this time have been taken. */
  #cursor = 0;
  #fullLookAt = -Infinity;

  /** @param version The version of this node's code. Runs of a higher version are left to other nodes. */
  constructor(runs: RunStore, clock: Clock, version: number) {
    this.#runs = runs;
    this.#clock = clock;
    this.#version = version;
  }

  /** Returns the runs that have been due for longest. */
  async look({ room, ahead, skips, poll }: LookOptions): Promise<Look> {
    const { keys } = this.#runs;
    const now = this.#clock.wall();
    if (this.#clock.now() - this.#fullLookAt >= FULL_LOOK) {
      this.#fullLookAt = this.#clock.now();
      this.#cursor = 0;
    }
    const before = ahead === Infinity ? undefined : keys.due(now + ahead + 1);
    let after = keys.due(Math.min(this.#cursor, now) - OVERLAP);
    let oldest = now;
    let next = Infinity;
    const due: DueRun[] = [];
    for (let limit = Math.min(PAGE, room + 1);; limit = Math.min(PAGE, 4 * limit)) {
      const page = await this.#runs.list(keys.of("due"), { after, before, limit, poll });
      for (const entry of page) {
        if (versionIn(entry.value) > this.#version) continue;
        const run = { id: idOf(entry.key), time: timeOf(entry.key), entry };
        oldest = Math.min(oldest, run.time);
        if (run.time <= now && skips(run.id)) continue;
        if (run.time <= now && due.length < room) due.push(run);
        else next = Math.min(next, run.time);
      }
      if (next < Infinity || page.length < limit) break;
      after = page.at(-1)!.key;
    }
    // A claim may fail, so the cursor passes a run only when its key is gone.
    this.#cursor = oldest;
    return { due, next };
  }
}
