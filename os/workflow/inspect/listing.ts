/**
 * Lists and counts runs. Each function reads a limited number of entries, however many runs there are.
 *
 * @module
 */

import { savesStatements } from "../../../runtime/system/beat.ts";
import type { WorkflowBacklog } from "../../../runtime/model/workflow.ts";
import type { EngineParts } from "../parts.ts";
import { type Head, statusOf, type StoredHead, versionIn } from "../store/head.ts";
import { idOf, timeOf } from "../store/keys.ts";
import { accountOf } from "./addressing.ts";
import type { FailedIndex } from "./failed_index.ts";
import { findRuns, fits } from "./search.ts";
import {
  type ListedRun,
  MOST_COUNTED,
  PAGE_SIZE,
  type RunFilter,
  type RunPage,
  type WorkflowSummary,
} from "./messages.ts";

/** The most heads that a request for a list searches. */
const MOST_SEARCHED = 2_000;
const LISTED_TASKS = 3;
/** How many heads are read at a time. */
const AT_ONCE = 50;
/** How many of the runs that are due next are searched for retries. A retry is due soon, so few runs come before it. */
const MOST_RETRIED = 100;

/** Returns a page of runs. Blocked and failed runs have an index: for another state, the heads are searched. */
export async function listRuns(
  { runs }: EngineParts,
  { limit = PAGE_SIZE.usual, after, ...criteria }: RunFilter,
  failed: FailedIndex,
): Promise<RunPage> {
  const { state, prefix } = criteria;
  const area = state === "blocked" || (state === "failed" && await failed.search()) ? state : "run";
  const { found, ...rest } = await findRuns(runs, {
    area,
    prefix,
    after,
    limit,
    most: MOST_SEARCHED,
    keep: (stored) => fits(stored, criteria),
  });
  return { runs: found.map(listed), ...rest };
}

function listed(stored: StoredHead): ListedRun {
  const { unread: _, ...status } = statusOf(stored);
  return { ...status, ...accountOf(stored), open: status.open.slice(0, LISTED_TASKS) };
}

/** Returns the runs that will repeat a failed step or undo, oldest first. Blocked runs have their own index. */
export async function retriedRuns({ runs }: EngineParts): Promise<ListedRun[]> {
  const due = await runs.list(runs.keys.of("due"), { limit: MOST_RETRIED });
  const heads: (StoredHead | undefined)[] = [];
  for (let at = 0; at < due.length; at += AT_ONCE) {
    heads.push(...await Promise.all(due.slice(at, at + AT_ONCE).map(({ key }) => runs.head(idOf(key)))));
  }
  return heads.flatMap((stored) => stored !== undefined && isRetried(stored.head) ? [listed(stored)] : [])
    .sort((a, b) => a.started - b.started);
}

/** A step gets the time `until` only through a failed attempt. */
function isRetried({ state, ended, open = [] }: Head): boolean {
  return state !== "blocked" && ended === undefined &&
    open.some(({ type, until }) => (type === "step" || type === "undo") && until !== undefined);
}

/** Counts the blocked runs, and finds the oldest due run. */
export async function backlogOf({ runs, system: { clock } }: EngineParts): Promise<WorkflowBacklog> {
  const now = Math.floor(clock.wall());
  const poll = savesStatements(clock);
  const [blocked, [oldest]] = await Promise.all([
    runs.list(runs.keys.of("blocked"), { limit: MOST_COUNTED, poll }),
    runs.list(runs.keys.of("due"), { before: runs.keys.due(now), limit: 1, poll }),
  ]);
  return { blocked: blocked.length, overdue: oldest === undefined ? 0 : now - timeOf(oldest.key) };
}

/**
 * Returns what needs attention in a workflow.
 *
 * @param mostRead How many runs of a higher version are read, to see whether they are only due for their deletion.
 */
export async function summaryOf(
  parts: EngineParts,
  mostRead: number = MOST_COUNTED,
): Promise<WorkflowSummary> {
  const { runs, workflow: { settings: { version } } } = parts;
  const [backlog, due] = await Promise.all([
    backlogOf(parts),
    runs.list(runs.keys.of("due"), { limit: MOST_COUNTED }),
  ]);
  const ids = due.filter(({ value }) => versionIn(value) > version).map(({ key }) => idOf(key));
  let newer = ids.length;
  for (let at = 0; at < Math.min(ids.length, mostRead); at += AT_ONCE) {
    const some = await Promise.all(ids.slice(at, at + AT_ONCE).map((id) => runs.head(id)));
    newer -= some.filter((stored) => stored === undefined || stored.head.ended !== undefined).length;
  }
  return { version, ...backlog, newer };
}
