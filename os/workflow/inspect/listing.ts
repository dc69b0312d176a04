/**
 * Lists and counts runs.
 *
 * @module
 */

import { savesStatements } from "../../../runtime/system/beat.ts";
import type { WorkflowBacklog } from "../../../runtime/model/workflow.ts";
import type { KvEntry } from "../../store/kv.ts";
import type { Engine } from "../engine.ts";
import type { EngineParts } from "../parts.ts";
import { type Head, saysEnded, statusOf, type StoredHead, versionIn } from "../store/head.ts";
import { idOf, timeOf } from "../store/keys.ts";
import type { RunStore } from "../store/run_store.ts";
import { accountOf } from "./addressing.ts";
import type { FailedIndex } from "./failed_index.ts";
import { findById, findLatest, groupsFor } from "./indexed_search.ts";
import { liveDueKeys } from "./live_keys.ts";
import { findRuns, fits, type Found } from "./search.ts";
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

/** Returns a page of runs. */
export async function listRuns(
  engine: Engine,
  { limit = PAGE_SIZE.usual, after, latest, ...criteria }: RunFilter,
  failed: FailedIndex,
): Promise<RunPage> {
  const { runs, system: { clock } } = engine.parts;
  const { state, prefix } = criteria;
  const now = clock.wall();
  const keep = (stored: StoredHead): boolean => fits(stored, criteria, now);
  const wanted = { prefix, after, limit, most: MOST_SEARCHED, keep };
  const find = async (): Promise<Found> => {
    if (latest) return await findLatest(engine, groupsFor(criteria), wanted);
    if (state === "blocked") return await findRuns(runs, { ...wanted, area: state });
    if (state === "failed") {
      return await findRuns(runs, { ...wanted, area: await failed.search() ? state : "run" });
    }
    return await findById(engine, groupsFor(criteria), wanted) ??
      await findRuns(runs, { ...wanted, area: "run" });
  };
  const { found, ...rest } = await find();
  return { runs: found.map(listed), ...rest };
}

function listed(stored: StoredHead): ListedRun {
  const { unread: _, ...status } = statusOf(stored);
  return { ...status, ...accountOf(stored), open: status.open.slice(0, LISTED_TASKS) };
}

/** Returns the runs that will repeat a failed step or undo, oldest first. Blocked runs have their own index. */
export async function retriedRuns(engine: Engine): Promise<ListedRun[]> {
  const { runs } = engine.parts;
  const due = await runs.list(runs.keys.of("due"), { limit: MOST_RETRIED });
  const heads = await headsOf(runs, due.filter(({ value }) => !saysEnded(value)));
  const isCrowded = due.length === MOST_RETRIED && heads.filter(isLive).length < due.length;
  return withLive(heads, isCrowded ? await firstLiveRuns(engine, MOST_COUNTED) : [])
    .filter(({ head }) => isRetried(head)).map(listed).sort((a, b) => a.started - b.started)
    .slice(0, MOST_RETRIED);
}

async function headsOf(runs: RunStore, keys: readonly KvEntry[]): Promise<(StoredHead | undefined)[]> {
  const heads: (StoredHead | undefined)[] = [];
  for (let at = 0; at < keys.length; at += AT_ONCE) {
    heads.push(...await Promise.all(keys.slice(at, at + AT_ONCE).map(({ key }) => runs.head(idOf(key)))));
  }
  return heads;
}

function isLive(stored: StoredHead | undefined): stored is StoredHead {
  return stored !== undefined && stored.head.ended === undefined;
}

/** Ended runs may fill the first due keys, and hide the live runs behind them. The index of runs has only live runs. */
async function firstLiveRuns(engine: Engine, limit: number): Promise<readonly StoredHead[]> {
  return (await findById(engine, ["live"], { limit, most: limit, keep: isLive }))?.found ?? [];
}

function withLive(heads: readonly (StoredHead | undefined)[], more: readonly StoredHead[]): StoredHead[] {
  return [...new Map([...heads.filter(isLive), ...more].map((stored) => [stored.id, stored])).values()];
}

/** A step gets the time `until` only through a failed attempt. */
function isRetried({ state, ended, open = [] }: Head): boolean {
  return state !== "blocked" && ended === undefined &&
    open.some(({ type, until }) => (type === "step" || type === "undo") && until !== undefined);
}

/** Counts the blocked runs, and finds the live run that has been due for longest. */
export async function backlogOf({ runs, system: { clock } }: EngineParts): Promise<WorkflowBacklog> {
  const now = Math.floor(clock.wall());
  const poll = savesStatements(clock);
  const [blocked, [oldest]] = await Promise.all([
    runs.list(runs.keys.of("blocked"), { limit: MOST_COUNTED, poll }),
    liveDueKeys(runs, { before: now, limit: 1, poll }),
  ]);
  return { blocked: blocked.length, overdue: oldest === undefined ? 0 : now - timeOf(oldest.key) };
}

/**
 * Returns what needs attention in a workflow.
 *
 * @param mostRead How many runs of a higher version are read, to see whether they are only due for their deletion.
 */
export async function summaryOf(engine: Engine, mostRead: number = MOST_COUNTED): Promise<WorkflowSummary> {
  const { runs, workflow: { settings: { version } } } = engine.parts;
  const [backlog, due] = await Promise.all([
    backlogOf(engine.parts),
    runs.list(runs.keys.of("due"), { limit: MOST_COUNTED }),
  ]);
  const higher = due.filter(({ value }) => !saysEnded(value) && versionIn(value) > version);
  const heads = await headsOf(runs, higher.slice(0, mostRead));
  const live = withLive(heads, due.length === MOST_COUNTED ? await firstLiveRuns(engine, mostRead) : []);
  const newer = live.filter(({ head }) => head.version > version && head.due !== undefined).length;
  return { version, ...backlog, newer: Math.min(MOST_COUNTED, newer + higher.length - heads.length) };
}
