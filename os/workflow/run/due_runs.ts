/**
 * Finds the runs that are due. A look reads one range of keys, however many runs wait for a later time.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import type { KvEntry, KvStep } from "../../store/kv.ts";
import { indexValue, saysEnded, type StoredHead, versionIn } from "../store/head.ts";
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
  /** When the runs that the look has passed became due for their deletion. @default {there are none} */
  readonly expired?: Span | undefined;
}

/** The first and the last of some times. */
export type Span = Readonly<Record<"from" | "to", number>>;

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
/** After a look has found expired runs, further runs may expire for so long without a look, in ms. They share a batch. */
const GATHER = 1_000;

/** The due runs of one workflow. SQL servers walk over deleted keys for a while, so a look begins where the last one ended. */
export class DueRuns {
  readonly #runs: RunStore;
  readonly #clock: Clock;
  readonly #version: number;
  /** All runs before this time have been taken. */
  #cursor = 0;
  #fullLookAt = -Infinity;
  #gathersUntil = -Infinity;
  /** Whether the next look reads heads, to tell the runs that an earlier release has ended from live runs. */
  #readsHeads = false;

  /** @param version The version of this node's code. Runs of a higher version are left to other nodes. */
  constructor(runs: RunStore, clock: Clock, version: number) {
    this.#runs = runs;
    this.#clock = clock;
    this.#version = version;
  }

  /** Takes note that a run has ended although its key does not say so. Many more such runs may follow. */
  suspectEnded(): void {
    this.#readsHeads = true;
  }

  /** Makes the next look begin at the first key. */
  rewind(): void {
    this.#fullLookAt = -Infinity;
  }

  /** Returns the live runs that have been due for longest. */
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
    let nextExpiry = Infinity;
    let expired: Span | undefined;
    const readsHeads = this.#readsHeads;
    this.#readsHeads = false;
    const due: DueRun[] = [];
    for (let limit = Math.min(PAGE, room + 1);; limit = Math.min(PAGE, 4 * limit)) {
      const page = await this.#runs.list(keys.of("due"), { after, before, limit, poll });
      const own = page.filter(({ value }) => versionIn(value) <= this.#version);
      const ended = readsHeads
        ? await endedAmong(this.#runs, own.filter(({ key }) => timeOf(key) <= now))
        : undefined;
      if (ended?.size) this.#readsHeads = true;
      for (const entry of own) {
        const run = { id: idOf(entry.key), time: timeOf(entry.key), entry };
        if (saysEnded(entry.value) || ended?.has(entry)) {
          if (run.time > now) nextExpiry = Math.min(nextExpiry, Math.max(run.time, this.#gathersUntil));
          else {
            expired = { from: expired?.from ?? run.time, to: run.time };
            // A test in virtual time expects the deletion at its exact time.
            if (!this.#clock.virtual) this.#gathersUntil = now + GATHER;
          }
          continue;
        }
        oldest = Math.min(oldest, run.time);
        if (run.time <= now && skips(run.id)) continue;
        if (run.time <= now && due.length < room) due.push(run);
        else next = Math.min(next, run.time);
      }
      if (next < Infinity || page.length < limit) break;
      after = page.at(-1)!.key;
      if (timeOf(after) >= nextExpiry) break;
    }
    // A claim may fail, so the cursor passes a live run only when its key is gone.
    this.#cursor = oldest;
    return { due, next: Math.min(next, nextExpiry), expired };
  }
}

/** Returns those due keys whose runs have ended although the keys do not say so. */
export async function endedAmong(runs: RunStore, entries: readonly KvEntry[]): Promise<ReadonlySet<KvEntry>> {
  const unsaid = entries.filter(({ value }) => !saysEnded(value));
  const heads = await Promise.all(unsaid.map(({ key }) => runs.head(idOf(key))));
  return new Set(unsaid.filter((_, at) => heads[at]?.head.ended !== undefined));
}

/**
 * Returns the steps that replace a due key with the key that the head of its run calls for. Usually another node has moved
 * the key since the look, and then the commit is refused. A key can only disagree with its head for good after a restore of
 * a backup that was no snapshot.
 */
export function mendingDueKey(runs: RunStore, entry: KvEntry, stored: StoredHead | undefined): KvStep[] {
  const id = idOf(entry.key);
  const due = stored?.head.due;
  const right = due === undefined ? [] : [{ key: runs.keys.due(due, id), value: indexValue(stored!.head) }];
  return [
    runs.unchanged(stored ?? { id, revision: 0 }),
    { key: entry.key, value: null, revision: entry.revision, ...right.find(({ key }) => key === entry.key) },
    ...right.filter(({ key }) => key !== entry.key),
  ];
}
