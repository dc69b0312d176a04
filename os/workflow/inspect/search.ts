/**
 * Searches the runs of a workflow, a limited number at a time.
 *
 * @module
 */

import { decodeRunRecord, isQueued, type StoredRunRecord } from "../store/run_record.ts";
import { idOfKey } from "../store/keys.ts";
import { publicId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";
import { failureCauseOf, failureGroupIdOf, isInStep } from "./causes.ts";
import type { RunCriteria } from "./messages.ts";

/**
 * How many run records or index keys are read at a time. Each index key needs a further read for its run
 * record.
 */
const READ_BATCH_SIZE = { runRecords: 500, index: 100 } as const;

/** Where to search, and for what. */
export interface RunSearchOptions {
  /** What to scan: all run records (`run`), or the index of blocked or of failed runs. */
  readonly area: "run" | "blocked" | "failed";
  /** Only runs whose stored ids begin with this prefix. */
  readonly prefix?: string | undefined;
  /** The stored id after which the search begins. */
  readonly after?: string | undefined;
  /** The maximum number of runs to return. */
  readonly limit: number;
  /** The maximum number of store entries to scan. */
  readonly maxScanned: number;
  /** Whether a run matches the search. Runs that are being deleted are never returned. */
  keep(stored: StoredRunRecord): boolean;
  /** Whether a run with this stored id can match. The other runs are skipped without their records. @default {all can} */
  readonly keepId?: ((id: string) => boolean) | undefined;
  /** Ends the search before its next batch. */
  readonly signal?: AbortSignal | undefined;
}

/** The result of a search for runs. */
export interface RunSearchResult {
  /** The matching runs, up to the search's limit. */
  readonly found: readonly StoredRunRecord[];
  /** The cursor to pass as `after` to the next search, if there may be more runs. */
  readonly next?: string | undefined;
}

/** Returns runs in the order of their stored ids. */
export async function findRuns(
  runs: RunStore,
  { area, prefix, after, limit, maxScanned, keep, keepId, signal }: RunSearchOptions,
): Promise<RunSearchResult> {
  const batchSize = area === "run" ? READ_BATCH_SIZE.runRecords : READ_BATCH_SIZE.index;
  const foundRuns: StoredRunRecord[] = [];
  let lastId = after;
  for (let searchedCount = 0; searchedCount < maxScanned; searchedCount += batchSize) {
    signal?.throwIfAborted();
    const range = { after: lastId && runs.keys.of(area, lastId), limit: batchSize };
    const entries = await runs.list(runs.keys.of(area, prefix), range);
    const records = await Promise.all(
      entries.map(({ key, value, revision }) => {
        const id = idOfKey(key);
        if (keepId?.(id) === false) return undefined;
        return area === "run" ? { id, runRecord: decodeRunRecord(value), revision } : runs.read(id);
      }),
    );
    for (const [index, stored] of records.entries()) {
      if (stored !== undefined && !stored.runRecord.deleting && keep(stored)) {
        if (foundRuns.length === limit) return { found: foundRuns, next: lastId };
        foundRuns.push(stored);
      }
      lastId = idOfKey(entries[index]!.key);
    }
    if (entries.length < batchSize) return { found: foundRuns };
  }
  return { found: foundRuns, next: lastId };
}

/** Whether a run matches all criteria. `now` is in ms since the epoch. */
export function matchesCriteria(
  stored: StoredRunRecord,
  { prefix, state, account, step, group, olderThan }: RunCriteria,
  now: number,
): boolean {
  const { id, runRecord } = stored;
  if (state !== undefined && state !== (isQueued(runRecord, now) ? "queued" : runRecord.state)) return false;
  // Treat a negative age as 0, because the clock of the node that ended the run may be ahead.
  if (
    olderThan !== undefined &&
    (runRecord.ended === undefined || Math.max(0, now - runRecord.ended) < olderThan)
  ) {
    return false;
  }
  if (prefix !== undefined && !publicId(id).startsWith(prefix)) return false;
  if (account !== undefined && runRecord.account !== account) return false;
  if (step === undefined && group === undefined) return true;
  if (runRecord.state !== "failed" && runRecord.state !== "blocked") return false;
  const cause = failureCauseOf(stored);
  return (step === undefined || isInStep(cause, step)) &&
    (group === undefined || failureGroupIdOf(cause) === group);
}
