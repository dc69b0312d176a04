/**
 * Searches the runs of a workflow, a limited number at a time.
 *
 * @module
 */

import { decodeHead, type StoredHead } from "../store/head.ts";
import { idOf } from "../store/keys.ts";
import { publicId } from "../store/run_id.ts";
import type { RunStore } from "../store/run_store.ts";
import { causeOf, groupOf, isInStep } from "./causes.ts";
import type { RunCriteria } from "./messages.ts";

/** How many entries are read at a time. Each key of an index needs a further read, for its head. */
const BATCH = { heads: 500, index: 100 } as const;

/** Where to search, and for what. */
export interface Search {
  /** All heads, or an index. */
  readonly area: "run" | "blocked" | "failed";
  /** What the stored ids begin with. */
  readonly prefix?: string | undefined;
  /** The stored id after which the search begins. */
  readonly after?: string | undefined;
  /** The most runs to return. */
  readonly limit: number;
  /** The most entries to read. */
  readonly most: number;
  /** Whether a run is wanted. Runs that are being deleted are never returned. */
  keep(stored: StoredHead): boolean;
}

/** What a search has found. */
export interface Found {
  /** At most as many runs as its limit. */
  readonly found: readonly StoredHead[];
  /** The `after` of a further search, if there may be more. */
  readonly next?: string | undefined;
}

/** Returns runs in the order of their stored ids. */
export async function findRuns(
  runs: RunStore,
  { area, prefix, after, limit, most, keep }: Search,
): Promise<Found> {
  const batch = area === "run" ? BATCH.heads : BATCH.index;
  const found: StoredHead[] = [];
  let last = after;
  for (let searched = 0; searched < most; searched += batch) {
    const range = { after: last && runs.keys.of(area, last), limit: batch };
    const entries = await runs.list(runs.keys.of(area, prefix), range);
    const heads = await Promise.all(
      entries.map(({ key, value, revision }) =>
        area === "run" ? { id: idOf(key), head: decodeHead(value), revision } : runs.head(idOf(key))
      ),
    );
    for (const [index, stored] of heads.entries()) {
      if (stored !== undefined && !stored.head.deleting && keep(stored)) {
        if (found.length === limit) return { found, next: last };
        found.push(stored);
      }
      last = idOf(entries[index]!.key);
    }
    if (entries.length < batch) return { found };
  }
  return { found, next: last };
}

/** Whether a run fits all criteria. `now`: ms since the epoch. */
export function fits(
  stored: StoredHead,
  { prefix, state, account, step, group, olderThan }: RunCriteria,
  now: number,
): boolean {
  const { id, head } = stored;
  if (state !== undefined && head.state !== state) return false;
  // The clock of the node that has ended a run may be ahead.
  if (olderThan !== undefined && (head.ended === undefined || Math.max(0, now - head.ended) < olderThan)) {
    return false;
  }
  if (prefix !== undefined && !publicId(id).startsWith(prefix)) return false;
  if (account !== undefined && head.account !== account) return false;
  if (step === undefined && group === undefined) return true;
  if (head.state !== "failed" && head.state !== "blocked") return false;
  const cause = causeOf(stored);
  return (step === undefined || isInStep(cause, step)) && (group === undefined || groupOf(cause) === group);
}
