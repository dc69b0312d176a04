/**
 * Lists and counts runs.
 *
 * @module
 */

import type { WorkflowBacklog } from "../../../runtime/server/workflows.ts";
import type { KvEntry } from "../../store/kv.ts";
import type { Engine } from "../internal/engine.ts";
import type { EngineDependencies } from "../internal/dependencies.ts";
import {
  isMarkedAsEnded,
  isQueued,
  type RunRecord,
  statusOf,
  type StoredRunRecord,
  versionOfIndexValue,
} from "../store/run_record.ts";
import { idOfKey, timeOfDueKey } from "../store/keys.ts";
import type { RunStore } from "../store/run_store.ts";
import { accountFieldsOf } from "./addressing.ts";
import type { FailedRunIndex } from "./failed_index.ts";
import { findLatestRuns, findRunsInIdOrder, indexGroupsFor } from "./indexed_search.ts";
import { liveDueKeys } from "./live_keys.ts";
import { findRuns, matchesCriteria, type RunSearchResult } from "./search.ts";
import {
  type ListedRun,
  MAX_COUNTED_RUNS,
  PAGE_SIZE,
  type RunFilter,
  type RunPage,
  type WorkflowSummary,
} from "./messages.ts";

/** The maximum number of run records that one list request scans. */
const MAX_SCANNED_RUNS = 2_000;
const MAX_LISTED_TASKS = 3;
/** How many run records are read at a time. */
const READ_CONCURRENCY = 50;
/**
 * How many of the runs that are due next are checked for pending retries. A retry is due soon, so few other runs come
 * before it.
 */
const MAX_RETRYING_RUNS = 100;

/** Returns a page of runs. */
export async function listRuns(
  engine: Engine,
  { limit = PAGE_SIZE.usual, after, latest, ...criteria }: RunFilter,
  failedIndex: FailedRunIndex,
): Promise<RunPage> {
  const { runs, system: { clock } } = engine.dependencies;
  const { state, prefix } = criteria;
  const now = clock.wall();
  const isMatch = (stored: StoredRunRecord): boolean => matchesCriteria(stored, criteria, now);
  const search = { prefix, after, limit, maxScanned: MAX_SCANNED_RUNS, keep: isMatch };
  const findMatchingRuns = async (): Promise<RunSearchResult> => {
    if (latest) return await findLatestRuns(engine, indexGroupsFor(criteria), search);
    if (state === "blocked") return await findRuns(runs, { ...search, area: state });
    if (state === "failed") {
      return await findRuns(runs, { ...search, area: await failedIndex.search() ? state : "run" });
    }
    return await findRunsInIdOrder(engine, indexGroupsFor(criteria), search) ??
      await findRuns(runs, { ...search, area: "run" });
  };
  const { found, ...rest } = await findMatchingRuns();
  return { runs: found.map((stored) => toListedRun(stored, now)), ...rest };
}

function toListedRun(stored: StoredRunRecord, now: number): ListedRun {
  const { unread: _, ...status } = statusOf(stored);
  return {
    ...status,
    ...accountFieldsOf(stored),
    ...isQueued(stored.runRecord, now) && { queued: true },
    open: status.open.slice(0, MAX_LISTED_TASKS),
  };
}

/**
 * Returns the runs that will retry a failed step or undo, oldest first. Blocked runs are left out, because they have
 * their own index.
 */
export async function listRetryingRuns(engine: Engine): Promise<ListedRun[]> {
  const { runs, system: { clock } } = engine.dependencies;
  const dueKeys = await runs.list(runs.keys.of("due"), { limit: MAX_RETRYING_RUNS });
  const records = await readRunRecords(runs, dueKeys.filter(({ value }) => !isMarkedAsEnded(value)));
  const mayHideLiveRuns = dueKeys.length === MAX_RETRYING_RUNS &&
    records.filter(isLive).length < dueKeys.length;
  return mergeLiveRuns(records, mayHideLiveRuns ? await firstLiveRuns(engine, MAX_COUNTED_RUNS) : [])
    .filter(({ runRecord }) => isAwaitingRetry(runRecord)).map((stored) => toListedRun(stored, clock.wall()))
    .sort((a, b) => a.started - b.started)
    .slice(0, MAX_RETRYING_RUNS);
}

async function readRunRecords(
  runs: RunStore,
  keys: readonly KvEntry[],
): Promise<(StoredRunRecord | undefined)[]> {
  const records: (StoredRunRecord | undefined)[] = [];
  for (let offset = 0; offset < keys.length; offset += READ_CONCURRENCY) {
    records.push(
      ...await Promise.all(
        keys.slice(offset, offset + READ_CONCURRENCY).map(({ key }) => runs.read(idOfKey(key))),
      ),
    );
  }
  return records;
}

function isLive(stored: StoredRunRecord | undefined): stored is StoredRunRecord {
  return stored !== undefined && stored.runRecord.ended === undefined;
}

/**
 * Returns live runs from the run index, which lists them separately. In the due index, ended runs may fill the first
 * keys and hide the live runs after them.
 */
async function firstLiveRuns(engine: Engine, limit: number): Promise<readonly StoredRunRecord[]> {
  return (await findRunsInIdOrder(engine, ["live"], { limit, maxScanned: limit, keep: isLive }))?.found ?? [];
}

function mergeLiveRuns(
  records: readonly (StoredRunRecord | undefined)[],
  more: readonly StoredRunRecord[],
): StoredRunRecord[] {
  return [...new Map([...records.filter(isLive), ...more].map((stored) => [stored.id, stored])).values()];
}

/** Whether a run is waiting to retry a step or an undo. Such a task has the time `until` only after a failed attempt. */
function isAwaitingRetry({ state, ended, open = [] }: RunRecord): boolean {
  return state !== "blocked" && ended === undefined &&
    open.some(({ type, until }) => (type === "step" || type === "undo") && until !== undefined);
}

/** Counts the blocked runs, and finds the live run that has been due for longest. */
export async function backlogOf(
  { runs, pause, system: { clock } }: EngineDependencies,
): Promise<WorkflowBacklog> {
  const now = Math.floor(clock.wall());
  const poll = clock.savesStatements;
  const [blockedKeys, [oldestDueKey]] = await Promise.all([
    runs.list(runs.keys.of("blocked"), { limit: MAX_COUNTED_RUNS, poll }),
    liveDueKeys(runs, { before: now, limit: 1, poll }),
  ]);
  const blocked = blockedKeys.length;
  if (oldestDueKey === undefined) return { blocked, overdue: 0 };
  const { isPaused, since } = await pause.read();
  if (isPaused) return { blocked, overdue: 0, isHeld: true };
  return { blocked, overdue: Math.max(0, now - Math.max(since, timeOfDueKey(oldestDueKey.key))) };
}

/**
 * Returns what needs attention in a workflow.
 *
 * @param maxRecordReads How many runs of a higher version are read, to check whether they have ended and are due only for
 *   deletion.
 */
export async function workflowSummaryOf(
  engine: Engine,
  maxRecordReads: number = MAX_COUNTED_RUNS,
): Promise<WorkflowSummary> {
  const { runs, pause, workflow: { settings: { version } } } = engine.dependencies;
  const [{ isPaused, since }, backlog, dueKeys] = await Promise.all([
    pause.read(),
    backlogOf(engine.dependencies),
    runs.list(runs.keys.of("due"), { limit: MAX_COUNTED_RUNS }),
  ]);
  const higherVersionKeys = dueKeys.filter(({ value }) =>
    !isMarkedAsEnded(value) && versionOfIndexValue(value) > version
  );
  const records = await readRunRecords(runs, higherVersionKeys.slice(0, maxRecordReads));
  const liveRuns = mergeLiveRuns(
    records,
    dueKeys.length === MAX_COUNTED_RUNS ? await firstLiveRuns(engine, maxRecordReads) : [],
  );
  const newerRunCount =
    liveRuns.filter(({ runRecord }) => runRecord.version > version && runRecord.due !== undefined)
      .length;
  return {
    version,
    ...backlog,
    ...isPaused && { pausedAt: since },
    newer: Math.min(MAX_COUNTED_RUNS, newerRunCount + higherVersionKeys.length - records.length),
  };
}
