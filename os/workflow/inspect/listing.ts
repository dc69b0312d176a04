/**
 * Lists and counts runs. Each function reads a limited number of entries, however many runs there are.
 *
 * @module
 */

import type { WorkflowBacklog } from "../../../runtime/model/workflow.ts";
import type { EngineParts } from "../parts.ts";
import { decodeHead, statusOf, type StoredHead, versionIn } from "../store/head.ts";
import { idOf, timeOf } from "../store/keys.ts";
import type { RunStore } from "../store/run_store.ts";
import {
  type ListedRun,
  MOST_COUNTED,
  PAGE_SIZE,
  type RunFilter,
  type RunPage,
  type WorkflowSummary,
} from "./messages.ts";

/** The most heads that one request searches, and how many of them it reads at a time. */
const SEARCH = { most: 2_000, batch: 100 } as const;
const LISTED_TASKS = 3;

/** Returns a page of runs. Only blocked runs have an index: for another state, the heads are searched. */
export async function listRuns(
  runs: RunStore,
  { prefix, state, after, limit = PAGE_SIZE.usual }: RunFilter,
): Promise<RunPage> {
  const area = state === "blocked" ? "blocked" : "run";
  const found: ListedRun[] = [];
  let last = after;
  for (let searched = 0; searched < SEARCH.most; searched += SEARCH.batch) {
    const range = { after: last && runs.keys.of(area, last), limit: SEARCH.batch };
    const entries = await runs.list(runs.keys.of(area, prefix), range);
    const heads = await Promise.all(
      entries.map(({ key, value, revision }) =>
        area === "run" ? { id: idOf(key), head: decodeHead(value), revision } : runs.head(idOf(key))
      ),
    );
    for (const [index, stored] of heads.entries()) {
      if (
        stored !== undefined && !stored.head.deleting && (state === undefined || stored.head.state === state)
      ) {
        if (found.length === limit) return { runs: found, next: last };
        found.push(listed(stored));
      }
      last = idOf(entries[index]!.key);
    }
    if (entries.length < SEARCH.batch) return { runs: found };
  }
  return { runs: found, next: last };
}

function listed(stored: StoredHead): ListedRun {
  const { unread: _, ...status } = statusOf(stored);
  return { ...status, open: status.open.slice(0, LISTED_TASKS) };
}

/** Counts the blocked runs, and finds the oldest due run. */
export async function backlogOf({ runs, system: { clock } }: EngineParts): Promise<WorkflowBacklog> {
  const now = Math.floor(clock.wall());
  const [blocked, [oldest]] = await Promise.all([
    runs.list(runs.keys.of("blocked"), { limit: MOST_COUNTED }),
    runs.list(runs.keys.of("due"), { before: runs.keys.due(now), limit: 1 }),
  ]);
  return { blocked: blocked.length, overdue: oldest === undefined ? 0 : now - timeOf(oldest.key) };
}

/** Returns what needs attention in a workflow. */
export async function summaryOf(parts: EngineParts): Promise<WorkflowSummary> {
  const { runs, workflow: { settings: { version } } } = parts;
  const [backlog, due] = await Promise.all([
    backlogOf(parts),
    runs.list(runs.keys.of("due"), { limit: MOST_COUNTED }),
  ]);
  return { version, ...backlog, newer: due.filter(({ value }) => versionIn(value) > version).length };
}
