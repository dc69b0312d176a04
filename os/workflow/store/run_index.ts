/**
 * Maintains the run index, which finds runs by their state and their start time. This is a stored format.
 *
 * The commits of a run do not write the index, which keeps each commit small. Instead, a node queries the store for the
 * run records that were written since a stored position, and indexes them. If the store cannot list those writes, all
 * run records are compared with the index, and lists scan the records until that is done.
 *
 * @module
 */

import { timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { byUtf8, isUnavailable, type KvEntry, type KvStep } from "../../store/kv.ts";
import type { RecentWrites } from "../../store/driver.ts";
import { decode, encode } from "../replay/journal_entries.ts";
import { decodeRunRecord, groupOfState, runIndexValueOf, type StoredRunRecord } from "./run_record.ts";
import { idOfKey, indexRankOf, RUN_INDEX_GROUPS, type RunIndexGroup } from "./keys.ts";
import { RunStore } from "./run_store.ts";
import { commitEach } from "./shared_commits.ts";

/** How far the index is complete. */
interface IndexProgress {
  /** A position in the store's history of writes. Each run record that was written before it is indexed. */
  readonly position: string;
  /**
   * While a comparison of all run records is in progress, the id of the last run compared. The index is complete only
   * up to that run. @default {the index is complete for all runs}
   */
  readonly compared?: string;
  /** The ids of runs that are left to the next round, although they were written before the position. @default {none} */
  readonly deferred?: readonly string[];
}

/** The value of an index key in the order `state`. */
export interface RunIndexValue {
  /** The run's start time, from which its key in the order `latest` is derived. */
  readonly started: number;
  /** The revision of the run record that was indexed. */
  readonly revision: number;
}

/** The dependencies that the index needs from an engine. */
interface IndexDependencies {
  readonly runs: RunStore;
  readonly log: Logger;
  readonly system: { readonly clock: Clock };
}

/** If more run records than this were written since the last round, all records are compared with the index instead. */
const MAX_INCREMENTAL_WRITES = 5_000;
/** How many run records one round compares, and how many runs are indexed at a time. */
const RECORDS_PER_BATCH = 500;
/** A node that changes runs begins an indexing round `after` this many ms, or after this many `writes`. */
const ROUND_TRIGGER = { after: 2_000, writes: 5_000 } as const;
/**
 * The minimum delay between two rounds, as a multiple of the time that the store needed to find the written run
 * records.
 */
const ROUND_PAUSE_FACTOR = 20;
/** The delay before the next round after a failure, in ms. */
const RETRY_DELAY = 10_000;
/** How often a run is tried if its record keeps changing between the read and the commit of its index keys. */
const MAX_INDEXING_ATTEMPTS = 8;

/** One node's maintenance of the run index of one workflow. */
export class RunIndex {
  readonly #runs: RunStore;
  readonly #log: Logger;
  readonly #clock: Clock;
  /** Number of the writes that this node has committed since its last round began. */
  #writeCount = 0;
  /** Aborting this controller ends the pause between two rounds. */
  #pauseController: AbortController | undefined;
  /** The progress while the workflow has no runs. It is held only in memory, so that an unused store stays empty. */
  #unstoredProgress: IndexProgress | undefined;
  #lastRound: Promise<unknown> = Promise.resolve();
  #isComparing = false;
  /**
   * The bounds for the next round, on the monotonic clock. At `latest`, a round is due even if this node has committed
   * nothing. No round should begin before `earliest`.
   */
  #nextRound = { latest: -Infinity, earliest: -Infinity };

  constructor({ runs, log, system }: IndexDependencies) {
    // Use a separate `RunStore`, so that the index's own commits are not counted as writes.
    this.#runs = new RunStore(runs.store, runs.keys);
    this.#log = log;
    this.#clock = system.clock;
    runs.onCommit = (writes) => {
      const wasBelow = this.#writeCount < ROUND_TRIGGER.writes;
      if ((this.#writeCount += writes) >= ROUND_TRIGGER.writes && wasBelow) this.#pauseController?.abort();
    };
  }

  /** Indexes everything that any node has written so far. Returns `false` if the index may still lack runs. */
  async update(): Promise<boolean> {
    try {
      return await this.#isSupportedByStore() && await this.#enqueueRound({ isForList: true });
    } catch (error) {
      // Report other errors only as an incomplete index, because a store that refuses writes can still be scanned.
      if (isUnavailable(error)) throw error;
      return false;
    }
  }

  /** Keeps updating the index in the background until the node stops, so that a list request has little left to index. */
  async followUntil(stopping: AbortSignal): Promise<void> {
    const clock = this.#clock;
    stopping.addEventListener("abort", () => this.#pauseController?.abort());
    for (let isFailing = false; !stopping.aborted;) {
      const beganAt = clock.now();
      try {
        if (!await this.#isSupportedByStore()) return;
        const { latest, earliest } = this.#nextRound;
        if (this.#isComparing || beganAt >= (this.#writeCount > 0 ? earliest : latest)) {
          await this.#enqueueRound({ isForList: false });
        }
        isFailing = false;
      } catch (error) {
        // Do not log an unreachable store, because the scan for due runs already reports it.
        if (!isFailing && !stopping.aborted && !isUnavailable(error)) {
          this.#log.warn("cannot index runs, so lists search all of them", { error });
        }
        isFailing = true;
      }
      if (stopping.aborted) return;
      const { signal } = this.#pauseController = new AbortController();
      const pause = isFailing ? RETRY_DELAY : this.#pauseAfter(beganAt);
      await sleep(clock, pause, { signal, background: true, routine: true }).catch(() => {});
    }
  }

  #pauseAfter(beganAt: number): number {
    const now = this.#clock.now();
    // Pause for as long as the round took, so that a full comparison uses at most half of the time.
    if (this.#isComparing) return now - beganAt;
    return this.#writeCount < ROUND_TRIGGER.writes
      ? timeUntilPollTick(this.#clock, ROUND_TRIGGER.after)
      : Math.max(0, this.#nextRound.earliest - now);
  }

  async #isSupportedByStore(): Promise<boolean> {
    return await this.#runs.store.use((kv) => Promise.resolve(kv.writtenSince !== undefined));
  }

  /**
   * Runs a new round after the current round has ended. A list request must not join a round that has begun, because
   * that round may lack the latest writes.
   */
  #enqueueRound(options: { readonly isForList: boolean }): Promise<boolean> {
    const round = this.#lastRound.then(() => this.#runRound(options));
    this.#lastRound = round.catch(() => {});
    return round;
  }

  /**
   * Runs one indexing round, and returns whether the index is complete. Several nodes may do this at once, because each
   * commit is conditional on the run records.
   */
  async #runRound({ isForList }: { readonly isForList: boolean }): Promise<boolean> {
    const runs = this.#runs;
    const progressEntry = await runs.get(runs.keys.progress);
    const previousProgress = progressEntry === undefined
      ? this.#unstoredProgress
      : decode<IndexProgress>(progressEntry.value);
    this.#isComparing = previousProgress?.compared !== undefined;
    if (isForList && this.#isComparing) return false;
    this.#writeCount = 0;
    const { entries, position } = await this.#readWritesSince(previousProgress?.position);
    const writtenRuns = entries === undefined
      ? []
      : await this.#withDeferred(entries.map(decodeStoredRecord), previousProgress?.deferred);
    // Defer the runs that a node has just begun. Most of them end soon, and then their index keys are written only
    // once.
    const recentStartTime = this.#clock.wall() - ROUND_TRIGGER.after;
    const deferred = isForList
      ? []
      : writtenRuns.filter(({ runRecord }) =>
        runRecord.owner !== undefined && runRecord.started > recentStartTime
      )
        .slice(0, RECORDS_PER_BATCH).map(({ id }) => id);
    const deferredIds = new Set(deferred);
    for (let offset = 0; offset < writtenRuns.length; offset += RECORDS_PER_BATCH) {
      await this.#indexRuns(
        writtenRuns.slice(offset, offset + RECORDS_PER_BATCH).filter(({ id }) => !deferredIds.has(id)),
        {
          trustsLiveKeys: true,
        },
      );
    }
    const compareAfter = entries === undefined ? "" : previousProgress?.compared;
    const records = compareAfter === undefined ? [] : await this.#compareRecordsAfter(compareAfter);
    this.#isComparing = records.length === RECORDS_PER_BATCH;
    const progress: IndexProgress = {
      position,
      ...deferred.length > 0 && { deferred },
      ...this.#isComparing && { compared: records.at(-1)!.id },
    };
    const hasRuns = progressEntry !== undefined || records.length > 0 || Boolean(entries?.length);
    this.#unstoredProgress = hasRuns ? undefined : progress;
    const hasMoved = compareAfter !== undefined || writtenRuns.length > 0 ||
      previousProgress!.deferred !== undefined ||
      (!isForList && position !== previousProgress!.position);
    if (hasRuns && hasMoved) {
      const step = {
        key: runs.keys.progress,
        value: encode(progress),
        revision: progressEntry?.revision ?? 0,
      };
      // A conflict means that another node does the same work, so leave the comparison to that node for a while.
      if (await runs.commit([step]) === undefined) this.#isComparing = false;
    }
    if (isForList && this.#isComparing) this.#pauseController?.abort();
    return progress.compared === undefined;
  }

  async #withDeferred(
    written: readonly StoredRunRecord[],
    deferred: readonly string[] = [],
  ): Promise<StoredRunRecord[]> {
    const writtenIds = new Set(written.map(({ id }) => id));
    const deferredRecords = await Promise.all(
      deferred.filter((id) => !writtenIds.has(id)).map((id) => this.#runs.read(id)),
    );
    return [...written, ...deferredRecords.filter((stored) => stored !== undefined)];
  }

  async #readWritesSince(since: string | undefined): Promise<RecentWrites> {
    const clock = this.#clock;
    const beganAt = clock.now();
    const query = { prefix: this.#runs.keys.of("run"), since, limit: MAX_INCREMENTAL_WRITES };
    const writes = await this.#runs.store.use((kv, options) => kv.writtenSince!(query, options));
    this.#nextRound = {
      latest: clock.savesStatements ? Infinity : beganAt + writes.askAgainIn,
      earliest: beganAt +
        Math.min(writes.askAgainIn, ROUND_PAUSE_FACTOR * (clock.now() - beganAt)),
    };
    return writes;
  }

  /** Makes the index agree with the next run records after an id, and returns these records. */
  async #compareRecordsAfter(after: string): Promise<readonly StoredRunRecord[]> {
    const runs = this.#runs;
    const { keys } = runs;
    const rankOfId = (id: string): string => indexRankOf("state", { id, started: 0 });
    const records =
      (await runs.list(keys.of("run"), { after: keys.of("run", after), limit: RECORDS_PER_BATCH })).map(
        decodeStoredRecord,
      );
    const unindexedRunsById = new Map(records.map((storedRun) => [storedRun.id, storedRun]));
    const byId = new Map(unindexedRunsById);
    const lastRank = records.length === RECORDS_PER_BATCH ? rankOfId(records.at(-1)!.id) : undefined;
    for (const group of RUN_INDEX_GROUPS) {
      const prefix = keys.indexKey("state", group);
      for (let afterKey: string | undefined = prefix + rankOfId(after); afterKey !== undefined;) {
        const page: readonly KvEntry[] =
          (await runs.list(prefix, { after: afterKey, limit: RECORDS_PER_BATCH }))
            .filter((
              { key },
            ) => lastRank === undefined || byUtf8(key, prefix + lastRank) <= 0);
        const staleEntries = page.filter(({ key, value }) => {
          const storedRun = byId.get(idOfKey(key));
          const { started, revision } = decode<RunIndexValue>(value);
          // A run counts as indexed only if the revision matches. A restore changes the revision, and may have brought
          // back only one of the two keys, so both are written again.
          if (storedRun?.revision === revision) unindexedRunsById.delete(storedRun.id);
          return !matchesIndexEntry(storedRun, group, started);
        });
        await removeStaleIndexKeys(
          runs,
          staleEntries.map(({ key, value }) => ({
            ...decode<RunIndexValue>(value),
            id: idOfKey(key),
            group,
          })),
        );
        afterKey = page.length === RECORDS_PER_BATCH ? page.at(-1)!.key : undefined;
      }
    }
    await this.#indexRuns([...unindexedRunsById.values()], { trustsLiveKeys: false });
    return records;
  }

  async #indexRuns(
    records: readonly StoredRunRecord[],
    { trustsLiveKeys }: { readonly trustsLiveKeys: boolean },
  ): Promise<void> {
    const runs = this.#runs;
    const stepsOf = async (initialRecord: StoredRunRecord, isRepeat: boolean): Promise<readonly KvStep[]> => {
      const storedRun = isRepeat ? await runs.read(initialRecord.id) : initialRecord;
      if (storedRun === undefined || storedRun.runRecord.deleting) return [];
      const { id, runRecord, revision } = storedRun;
      const group = groupOfState(runRecord.state);
      const keysIn = (group: RunIndexGroup): string[] =>
        runs.keys.bothIndexKeys(group, { id, started: runRecord.started });
      const [byId, latestOrderKey] = keysIn(group) as [string, string];
      const mayBeInLiveGroup = !trustsLiveKeys || await runs.get(keysIn("live")[1]!) !== undefined;
      // Most writes of a live run leave its index keys unchanged.
      if (group === "live" && trustsLiveKeys && mayBeInLiveGroup) return [];
      // Delete the run's index keys in the groups that it may have left. A run that was never retried can only have
      // left the group `live`, because only a retry takes a run out of a final state.
      const earlierGroups: readonly RunIndexGroup[] = runRecord.rewrites !== undefined
        ? RUN_INDEX_GROUPS
        : mayBeInLiveGroup
        ? ["live"]
        : [];
      return [
        runs.unchangedStep(storedRun),
        { key: byId, value: encode({ started: runRecord.started, revision } satisfies RunIndexValue) },
        { key: latestOrderKey, value: new Uint8Array() },
        ...earlierGroups.filter((other) => other !== group).flatMap(keysIn).map((key) => ({
          key,
          value: null,
        })),
        // Also write the key in the index of failed runs, which the runs of eefecb9 lack.
        ...group === "failed" ? [{ key: runs.keys.of("failed", id), value: runIndexValueOf(runRecord) }] : [],
      ];
    };
    if (!await commitEach(runs, records, { stepsOf, attempts: MAX_INDEXING_ATTEMPTS })) {
      throw new Error("A run has changed each time before it was indexed");
    }
  }
}

/**
 * Removes the index keys that no longer match their runs. fca51196 and before have left such keys behind when they
 * deleted a run.
 */
export async function removeStaleIndexKeys(
  runs: RunStore,
  indexEntries: readonly { readonly id: string; readonly started: number; readonly group: RunIndexGroup }[],
): Promise<void> {
  await commitEach(runs, indexEntries, {
    attempts: 2,
    async stepsOf({ id, started, group }): Promise<readonly KvStep[]> {
      const stored = await runs.read(id);
      if (matchesIndexEntry(stored, group, started)) return [];
      const [byId, latest] = runs.keys.bothIndexKeys(group, { id, started }) as [string, string];
      // Keep the key in the order `state` if a later run with the same id is in this group, because both runs share
      // that key.
      const keys = matchesIndexEntry(stored, group, stored?.runRecord.started) ? [latest] : [byId, latest];
      return [
        runs.unchangedStep(stored ?? { id, revision: 0 }),
        ...keys.map((key) => ({ key, value: null })),
      ];
    },
  });
}

function matchesIndexEntry(
  stored: StoredRunRecord | undefined,
  group: RunIndexGroup,
  started: number | undefined,
): boolean {
  return stored !== undefined && !stored.runRecord.deleting &&
    groupOfState(stored.runRecord.state) === group &&
    stored.runRecord.started === started;
}

function decodeStoredRecord({ key, value, revision }: KvEntry): StoredRunRecord {
  return { id: idOfKey(key), runRecord: decodeRunRecord(value), revision };
}
