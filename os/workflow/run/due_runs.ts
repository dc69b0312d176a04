/**
 * Finds the runs that are due. A scan reads one range of index keys, however many runs wait for a later time.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { KvEntry, KvStep } from "../../store/kv.ts";
import {
  isMarkedAsEnded,
  runIndexValueOf,
  type StoredRunRecord,
  versionOfIndexValue,
} from "../store/run_record.ts";
import { idOfKey, timeOfDueKey } from "../store/keys.ts";
import type { RunStore } from "../store/run_store.ts";

/** A run that is due. */
export interface DueRun {
  /** Id of the run. */
  readonly id: string;
  /** When the run became due. */
  readonly time: number;
  /** The run's entry in the due index. */
  readonly entry: KvEntry;
}

/** The result of a scan of the due index. */
export interface DueScanResult {
  /** The runs to claim, oldest first. */
  readonly due: readonly DueRun[];
  /** When the next run is due, within the scanned range, or `Infinity` if none was found. */
  readonly nextDueAt: number;
  /**
   * The range of due times of the ended runs that the scan has skipped, and that are due for deletion.
   * @default {there are none}
   */
  readonly expired?: TimeRange | undefined;
}

/** A range of times, including both ends. */
export type TimeRange = Readonly<Record<"from" | "to", number>>;

/** The options of a scan of the due index. */
export interface DueScanOptions {
  /** The maximum number of runs to return. */
  readonly capacity: number;
  /** How far into the future to scan, in ms. */
  readonly lookaheadMs: number;
  /** Whether to skip a run in this scan. */
  readonly shouldSkip: (id: string) => boolean;
  /** Whether this is a routine poll, because the node knows of no run that is due. @default {false} */
  readonly isRoutinePoll?: boolean;
}

/**
 * How far before the oldest remaining run a scan begins, in ms. The overlap allows for slow commits, and for clocks
 * that differ.
 */
const SCAN_OVERLAP = 10_000;
/** The interval between two full scans, which begin at the first key, in ms. */
const FULL_SCAN_INTERVAL = 30_000;
const MAX_PAGE_SIZE = 256;
/**
 * After a scan has found expired runs, how long further expiries do not trigger a scan, in ms. These runs are then
 * deleted in one batch.
 */
const EXPIRY_BATCH_WINDOW = 1_000;

/**
 * Scans the due index of one workflow. A scan begins where the previous scan ended, because SQL servers still have to
 * step over deleted keys for a while.
 */
export class DueRunScanner {
  readonly #runs: RunStore;
  readonly #clock: Clock;
  readonly #version: number;
  /** The time before which all due runs have been claimed. */
  #cursor = 0;
  #lastFullScanAt = -Infinity;
  #batchExpiriesUntil = -Infinity;
  /** Whether the next scan also reads run records, to distinguish live runs from ended runs that fca51196 has left unmarked. */
  #shouldReadRecords = false;

  /** @param version The version of this node's code. Runs of a higher version are left to other nodes. */
  constructor(runs: RunStore, clock: Clock, version: number) {
    this.#runs = runs;
    this.#clock = clock;
    this.#version = version;
  }

  /**
   * Makes the next scan read run records. Call it when a run has ended although its index entry does not show that,
   * because many more such runs may follow.
   */
  checkRecordsInNextScan(): void {
    this.#shouldReadRecords = true;
  }

  /** Makes the next scan begin at the first key. */
  rewind(): void {
    this.#lastFullScanAt = -Infinity;
  }

  /** Returns the live runs that have been due for longest. */
  async scan(
    { capacity, lookaheadMs, shouldSkip, isRoutinePoll }: DueScanOptions,
  ): Promise<DueScanResult> {
    const { keys } = this.#runs;
    const now = this.#clock.wall();
    if (this.#clock.now() - this.#lastFullScanAt >= FULL_SCAN_INTERVAL) {
      this.#lastFullScanAt = this.#clock.now();
      this.#cursor = 0;
    }
    const beforeKey = lookaheadMs === Infinity ? undefined : keys.due(now + lookaheadMs + 1);
    let afterKey = keys.due(Math.min(this.#cursor, now) - SCAN_OVERLAP);
    let oldestDueTime = now;
    let nextDueAt = Infinity;
    let nextDeletionAt = Infinity;
    let expiredRange: TimeRange | undefined;
    const shouldReadRecords = this.#shouldReadRecords;
    this.#shouldReadRecords = false;
    const dueRuns: DueRun[] = [];
    for (let limit = Math.min(MAX_PAGE_SIZE, capacity + 1);; limit = Math.min(MAX_PAGE_SIZE, 4 * limit)) {
      const page = await this.#runs.list(keys.of("due"), {
        after: afterKey,
        before: beforeKey,
        limit,
        poll: isRoutinePoll,
      });
      const supportedEntries = page.filter(({ value }) => versionOfIndexValue(value) <= this.#version);
      const endedEntries = shouldReadRecords
        ? await findUnmarkedEndedRuns(
          this.#runs,
          supportedEntries.filter(({ key }) => timeOfDueKey(key) <= now),
        )
        : undefined;
      if (endedEntries?.size) this.#shouldReadRecords = true;
      for (const entry of supportedEntries) {
        const run = { id: idOfKey(entry.key), time: timeOfDueKey(entry.key), entry };
        if (isMarkedAsEnded(entry.value) || endedEntries?.has(entry)) {
          if (run.time > now) {
            nextDeletionAt = Math.min(nextDeletionAt, Math.max(run.time, this.#batchExpiriesUntil));
          } else {
            expiredRange = { from: expiredRange?.from ?? run.time, to: run.time };
            // Do not delay deletions on a virtual clock, because a test expects them at their exact time.
            if (!this.#clock.virtual) this.#batchExpiriesUntil = now + EXPIRY_BATCH_WINDOW;
          }
          continue;
        }
        oldestDueTime = Math.min(oldestDueTime, run.time);
        if (run.time <= now && shouldSkip(run.id)) continue;
        if (run.time <= now && dueRuns.length < capacity) dueRuns.push(run);
        else nextDueAt = Math.min(nextDueAt, run.time);
      }
      if (nextDueAt < Infinity || page.length < limit) break;
      afterKey = page.at(-1)!.key;
      if (timeOfDueKey(afterKey) >= nextDeletionAt) break;
    }
    // Move the cursor past a live run only when its key is gone, because claiming the run may fail.
    this.#cursor = oldestDueTime;
    return { due: dueRuns, nextDueAt: Math.min(nextDueAt, nextDeletionAt), expired: expiredRange };
  }
}

/** Returns the entries of the due index whose runs have ended although the entries do not show that. */
export async function findUnmarkedEndedRuns(
  runs: RunStore,
  entries: readonly KvEntry[],
): Promise<ReadonlySet<KvEntry>> {
  const possiblyLive = entries.filter(({ value }) => !isMarkedAsEnded(value));
  const records = await Promise.all(possiblyLive.map(({ key }) => runs.read(idOfKey(key))));
  return new Set(possiblyLive.filter((_, position) => records[position]?.runRecord.ended !== undefined));
}

/**
 * Returns the steps that replace a key of the due index with the key that the run record requires. Usually another node
 * has moved the key since the scan, and then the commit is refused. A key can disagree with its run record permanently
 * only after a restore from a backup that was not a snapshot.
 */
export function dueKeyRepairSteps(
  runs: RunStore,
  entry: KvEntry,
  stored: StoredRunRecord | undefined,
): KvStep[] {
  const id = idOfKey(entry.key);
  const dueAt = stored?.runRecord.due;
  const correctSteps = dueAt === undefined
    ? []
    : [{ key: runs.keys.due(dueAt, id), value: runIndexValueOf(stored!.runRecord) }];
  return [
    runs.unchangedStep(stored ?? { id, revision: 0 }),
    {
      key: entry.key,
      value: null,
      revision: entry.revision,
      ...correctSteps.find(({ key }) => key === entry.key),
    },
    ...correctSteps.filter(({ key }) => key !== entry.key),
  ];
}
