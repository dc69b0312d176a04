/**
 * Finds runs with the index of runs, or by a search of their heads while that index is incomplete.
 *
 * @module
 */

import { byUtf8 } from "../../store/kv.ts";
import type { Engine } from "../engine.ts";
import { decode } from "../replay/facts.ts";
import { decodeHead, groupOfState, type StoredHead } from "../store/head.ts";
import { type Group, GROUPS, idOf, type Order, rankOf, startIn } from "../store/keys.ts";
import { type Listed, unlist } from "../store/run_index.ts";
import type { RunStore } from "../store/run_store.ts";
import type { RunCriteria } from "./messages.ts";
import { wrongRequest } from "./request.ts";
import { findRuns, type Found, type Search } from "./search.ts";

/** How many keys of each group are read at a time. Each needs a further read, for its head. */
const BATCH = 100;
/** How many heads a search for the latest runs keeps in memory. */
const SORTED = 5_000;

type Wanted = Omit<Search, "area">;

/** Returns the groups of the index that have all runs which fit some criteria. */
export function groupsFor({ state, step, group, olderThan }: RunCriteria): readonly Group[] {
  if (state !== undefined) return [groupOfState(state)];
  if (step !== undefined || group !== undefined) return ["live", "failed"];
  return olderThan === undefined ? GROUPS : GROUPS.filter((one) => one !== "live");
}

/** Returns runs with the latest start first. Their `next` and `after` are the time of a start, a colon and an id. */
export async function findLatest(
  { parts: { runs }, worker: { index } }: Engine,
  groups: readonly Group[],
  wanted: Wanted,
): Promise<Found> {
  const { prefix, after, limit, most, keep } = wanted;
  const [, started, id] = /^(\d{1,15}):(.+)$/s.exec(after ?? "") ?? [];
  if (after !== undefined && id === undefined) {
    throw wrongRequest("To continue a list of the latest runs, give the value that its last page has named");
  }
  const afterRank = after && rankOf("latest", { id: id!, started: Number(started) });
  const isIndexed = await index.update();
  let latest: { readonly stored: StoredHead; readonly rank: string }[] = [];
  let from: string | undefined;
  // The runs with a prefix may be few and old, and then their heads are the shorter way.
  while (!isIndexed || prefix !== undefined) {
    const budget = isIndexed ? most : SORTED;
    const { found, next } = await findRuns(runs, {
      area: "run",
      prefix,
      after: from,
      limit: Infinity,
      most: budget,
      keep,
    });
    const ranked = found.map((stored) => ({ stored, rank: rankIn("latest", stored) })).filter(({ rank }) =>
      afterRank === undefined || byUtf8(rank, afterRank) > 0
    );
    latest = [...latest, ...ranked].sort((a, b) => byUtf8(a.rank, b.rank)).slice(0, limit + 1);
    if (next === undefined) {
      const page = latest.slice(0, limit);
      const more = latest.length > limit && { next: cursorOf("latest", page.at(-1)!.rank) };
      return { found: page.map(({ stored }) => stored), ...more };
    }
    if (isIndexed) break;
    from = next;
  }
  return await findListed(runs, { ...wanted, order: "latest", groups, prefix: undefined, afterRank });
}

/** Returns runs in the order of their ids, if the index is complete and saves work. */
export async function findById(
  { parts: { runs }, worker: { index } }: Engine,
  groups: readonly Group[],
  wanted: Wanted,
): Promise<Found | undefined> {
  if (groups.length === GROUPS.length || !await index.update()) return undefined;
  const afterRank = wanted.after && rankOf("state", { id: wanted.after, started: 0 });
  return await findListed(runs, { ...wanted, order: "state", groups, afterRank });
}

/** Merges some groups of the index, and lets the heads decide: a run may have changed since it was indexed. */
async function findListed(
  runs: RunStore,
  { order, groups, prefix = "", afterRank, limit, most, keep }: Wanted & {
    readonly order: Order;
    readonly groups: readonly Group[];
    readonly afterRank: string | undefined;
  },
): Promise<Found> {
  const { keys } = runs;
  const found: StoredHead[] = [];
  let last = afterRank;
  for (
    let searched = 0, batch = Math.min(BATCH, limit + 1);
    searched < most;
    searched += batch, batch = BATCH
  ) {
    const listed = new Map<
      string,
      { readonly id: string; readonly started: number; readonly group: Group }
    >();
    // The live runs come first, so that a run which ends meanwhile is found in its new group.
    for (const group of groups) {
      const start = keys.listed(order, group);
      const range = { after: last && start + last, limit: batch };
      for (
        const { key, value } of await runs.list(start + rankOf("state", { id: prefix, started: 0 }), range)
      ) {
        const started = order === "state" ? decode<Listed>(value).started : startIn(key);
        listed.set(key.slice(start.length), { id: idOf(key), started, group });
      }
    }
    const ranks = [...listed.keys()].sort(byUtf8).slice(0, batch);
    const page = ranks.map((rank) => listed.get(rank)!);
    const heads = await headsOf(runs, page.map(({ id }) => id), {
      mayBeDense: order === "state" && searched > 0,
    });
    const gone = page.filter(({ started }, at) => heads[at]?.head.started !== started);
    // A key that is left over does no harm, so a store that takes no writes must not fail the list.
    await unlist(runs, gone).catch(() => {});
    for (const [at, stored] of heads.entries()) {
      if (
        stored !== undefined && !stored.head.deleting && rankIn(order, stored) === ranks[at] && keep(stored)
      ) {
        if (found.length === limit) return { found, next: cursorOf(order, last!) };
        found.push(stored);
      }
      last = ranks[at];
    }
    if (ranks.length < batch) return { found };
  }
  return { found, next: cursorOf(order, last!) };
}

/** Returns the heads of some runs. If most runs of a range are wanted, one list replaces their reads. */
async function headsOf(
  runs: RunStore,
  ids: readonly string[],
  { mayBeDense }: { readonly mayBeDense: boolean },
): Promise<(StoredHead | undefined)[]> {
  const { keys } = runs;
  const range = mayBeDense && ids.length > 1
    ? await runs.list(keys.of("run"), { after: keys.of("run", ids[0]), limit: ids.length })
    : [];
  const known = new Map(range.map((entry) => [idOf(entry.key), entry]));
  return await Promise.all(ids.map((id) => {
    const entry = known.get(id);
    return entry === undefined
      ? runs.head(id)
      : { id, head: decodeHead(entry.value), revision: entry.revision };
  }));
}

function rankIn(order: Order, { id, head: { started } }: StoredHead): string {
  return rankOf(order, { id, started });
}

function cursorOf(order: Order, rank: string): string {
  return order === "state" ? idOf(rank) : `${startIn(rank)}:${idOf(rank)}`;
}
