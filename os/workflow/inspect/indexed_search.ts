/**
 * Finds runs through the run index, or by scanning the run records while that index is incomplete.
 *
 * @module
 */

import { byUtf8 } from "../../store/kv.ts";
import type { Engine } from "../internal/engine.ts";
import { decode } from "../replay/journal_entries.ts";
import { decodeRunRecord, groupOfState, type StoredRunRecord } from "../store/run_record.ts";
import {
  idOfKey,
  indexRankOf,
  RUN_INDEX_GROUPS,
  type RunIndexGroup,
  type RunIndexOrder,
  startTimeOfRank,
} from "../store/keys.ts";
import { removeStaleIndexKeys, type RunIndexValue } from "../store/run_index.ts";
import type { RunStore } from "../store/run_store.ts";
import type { RunCriteria } from "./messages.ts";
import { invalidRequestError } from "./request.ts";
import { findRuns, type RunSearchOptions, type RunSearchResult } from "./search.ts";

/** How many index keys of each group are read at a time. Each key needs a further read for its run record. */
const KEYS_PER_BATCH = 100;
/** How many index keys of each group are read at a time while the ids rule out most runs, so that few records are read. */
const SPARSE_KEYS_PER_BATCH = 1_000;
/** How many run records with a prefix are scanned before a search for the latest runs turns to the index. */
const MAX_SCANNED_BY_PREFIX = 2_000;
/** How many run records a search for the latest runs holds in memory for sorting. */
const MAX_SORTED_RUNS = 5_000;

type RunSearch = Omit<RunSearchOptions, "area">;

/** Returns the index groups that together contain all runs which match the criteria. */
export function indexGroupsFor({ state, step, group, olderThan }: RunCriteria): readonly RunIndexGroup[] {
  if (state !== undefined) return [state === "queued" ? "live" : groupOfState(state)];
  if (step !== undefined || group !== undefined) return ["live", "failed"];
  return olderThan === undefined
    ? RUN_INDEX_GROUPS
    : RUN_INDEX_GROUPS.filter((candidate) => candidate !== "live");
}

/**
 * Returns runs, the most recently started first. The cursors `next` and `after` consist of a start time, a colon and an
 * id.
 */
export async function findLatestRuns(
  { dependencies: { runs }, worker: { index } }: Engine,
  groups: readonly RunIndexGroup[],
  search: RunSearch,
): Promise<RunSearchResult> {
  const { prefix, after, limit, maxScanned } = search;
  const [, startTimeText, id] = /^(\d{1,15}):(.+)$/s.exec(after ?? "") ?? [];
  if (after !== undefined && id === undefined) {
    throw invalidRequestError(
      "To continue a list of the latest runs, give the value that its last page has named",
    );
  }
  const afterRank = after && indexRankOf("latest", { id: id!, started: Number(startTimeText) });
  const isIndexed = await index.update();
  let latestRuns: { readonly stored: StoredRunRecord; readonly rank: string }[] = [];
  let scanCursor: string | undefined;
  // With a prefix, try a scan of the run records first. The matching runs may be few and old, and then the scan is
  // faster than the index.
  while (!isIndexed || prefix !== undefined) {
    const scanLimit = isIndexed ? Math.min(maxScanned, MAX_SCANNED_BY_PREFIX) : MAX_SORTED_RUNS;
    const { found, next } = await findRuns(runs, {
      ...search,
      area: "run",
      after: scanCursor,
      limit: Infinity,
      maxScanned: scanLimit,
    });
    const rankedRuns = found.map((stored) => ({ stored, rank: rankOfRun("latest", stored) })).filter((
      { rank },
    ) => afterRank === undefined || byUtf8(rank, afterRank) > 0);
    latestRuns = [...latestRuns, ...rankedRuns].sort((a, b) => byUtf8(a.rank, b.rank)).slice(0, limit + 1);
    if (next === undefined) {
      const page = latestRuns.slice(0, limit);
      const nextPage = latestRuns.length > limit && { next: cursorOf("latest", page.at(-1)!.rank) };
      return { found: page.map(({ stored }) => stored), ...nextPage };
    }
    if (isIndexed) break;
    scanCursor = next;
  }
  return await findInIndex(runs, { ...search, order: "latest", groups, prefix: undefined, afterRank });
}

/**
 * Returns runs in the order of their ids, using the index. Returns `undefined` if the index is incomplete or would save
 * no work.
 */
export async function findRunsInIdOrder(
  { dependencies: { runs }, worker: { index } }: Engine,
  groups: readonly RunIndexGroup[],
  search: RunSearch,
): Promise<RunSearchResult | undefined> {
  if (groups.length === RUN_INDEX_GROUPS.length || !await index.update()) return undefined;
  const afterRank = search.after && indexRankOf("state", { id: search.after, started: 0 });
  return await findInIndex(runs, { ...search, order: "state", groups, afterRank });
}

/**
 * Merges several groups of the index, and checks each run against its run record, because a run may have changed since
 * it was indexed.
 */
async function findInIndex(
  runs: RunStore,
  { order, groups, prefix = "", afterRank, limit, maxScanned, keep, keepId, signal }: RunSearch & {
    readonly order: RunIndexOrder;
    readonly groups: readonly RunIndexGroup[];
    readonly afterRank: string | undefined;
  },
): Promise<RunSearchResult> {
  const { keys } = runs;
  const foundRuns: StoredRunRecord[] = [];
  let lastRank = afterRank;
  let batchSize = Math.min(KEYS_PER_BATCH, limit + 1);
  for (let searchedCount = 0; searchedCount < maxScanned;) {
    signal?.throwIfAborted();
    const runsByRank = new Map<
      string,
      { readonly id: string; readonly started: number; readonly group: RunIndexGroup }
    >();
    // Read the live group first, so that a run which ends meanwhile is found in its new group.
    for (const group of groups) {
      const keyPrefix = keys.indexKey(order, group);
      const range = { after: lastRank && keyPrefix + lastRank, limit: batchSize };
      for (
        const { key, value } of await runs.list(
          keyPrefix + indexRankOf("state", { id: prefix, started: 0 }),
          range,
        )
      ) {
        const startedAt = order === "state" ? decode<RunIndexValue>(value).started : startTimeOfRank(key);
        runsByRank.set(key.slice(keyPrefix.length), { id: idOfKey(key), started: startedAt, group });
      }
    }
    const scannedRanks = [...runsByRank.keys()].sort(byUtf8).slice(0, batchSize);
    const keptRanks = scannedRanks.filter((rank) => keepId?.(runsByRank.get(rank)!.id) ?? true);
    const ranks = keptRanks.slice(0, KEYS_PER_BATCH);
    const page = ranks.map((rank) => runsByRank.get(rank)!);
    const records = await readRunRecords(runs, page.map(({ id }) => id), {
      mayBeDense: order === "state" && searchedCount > 0 && keptRanks.length === scannedRanks.length,
    });
    const staleEntries = page.filter(({ started: startedAt }, position) =>
      records[position]?.runRecord.started !== startedAt
    );
    // Ignore a failure to remove stale keys. They do no harm, so a store that refuses writes must not fail the listing.
    await removeStaleIndexKeys(runs, staleEntries).catch(() => {});
    for (const [position, stored] of records.entries()) {
      if (
        stored !== undefined && !stored.runRecord.deleting && rankOfRun(order, stored) === ranks[position] &&
        keep(stored)
      ) {
        if (foundRuns.length === limit) return { found: foundRuns, next: cursorOf(order, lastRank!) };
        foundRuns.push(stored);
      }
      lastRank = ranks[position];
    }
    if (ranks.length === keptRanks.length) {
      if (scannedRanks.length < batchSize) return { found: foundRuns };
      lastRank = scannedRanks.at(-1);
    }
    searchedCount += batchSize;
    batchSize = keptRanks.length * 2 < batchSize ? SPARSE_KEYS_PER_BATCH : KEYS_PER_BATCH;
  }
  return { found: foundRuns, next: cursorOf(order, lastRank!) };
}

/**
 * Returns the run records for the ids. If the ids may cover most runs of a range, one range read replaces the single
 * reads.
 */
async function readRunRecords(
  runs: RunStore,
  ids: readonly string[],
  { mayBeDense }: { readonly mayBeDense: boolean },
): Promise<(StoredRunRecord | undefined)[]> {
  const { keys } = runs;
  const rangeEntries = mayBeDense && ids.length > 1
    ? await runs.list(keys.of("run"), { after: keys.of("run", ids[0]), limit: ids.length })
    : [];
  const entriesById = new Map(rangeEntries.map((entry) => [idOfKey(entry.key), entry]));
  return await Promise.all(ids.map((id) => {
    const entry = entriesById.get(id);
    return entry === undefined
      ? runs.read(id)
      : { id, runRecord: decodeRunRecord(entry.value), revision: entry.revision };
  }));
}

/** Returns the cursor with which {@link findLatestRuns} continues after a run. */
export function cursorAfter(stored: StoredRunRecord): string {
  return cursorOf("latest", rankOfRun("latest", stored));
}

function rankOfRun(order: RunIndexOrder, { id, runRecord: { started } }: StoredRunRecord): string {
  return indexRankOf(order, { id, started });
}

function cursorOf(order: RunIndexOrder, rank: string): string {
  return order === "state" ? idOfKey(rank) : `${startTimeOfRank(rank)}:${idOfKey(rank)}`;
}
