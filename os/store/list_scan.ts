/**
 * Answers `has` on a server that has no index of the list. The server's JSON functions would fail on a row that is not
 * JSON or is nested deeply. So the server only looks for the item's bytes, and this process checks those candidates.
 *
 * @module
 */

import type { DbFilter, DbItem, DbQuery } from "./db.ts";
import type { KvEntry } from "./kv.ts";
import { hasItems } from "./memory_search.ts";
import { positionOf } from "./query.ts";
import { bytesIn, PAGE_BYTES } from "./ranges.ts";

/** Number of candidates in a page: at least, and at most. It grows fourfold with each page. */
const PAGE = { least: 32, most: 4_096 } as const;

/** As `Db.find`, but may also return rows that lack the items of `has`. */
export type FindCandidates = (query: DbQuery) => Promise<readonly KvEntry[]>;

/** Returns texts of which the JSON of a row with this item has at least one, whichever program has written it. */
export function tracesOf(item: DbItem["item"]): string[] {
  if (typeof item === "string") return [JSON.stringify(item), "\\u", ...item.includes("/") ? ["\\/"] : []];
  // 123400 and 1.234e5 have only 234 in common.
  return [Number.isSafeInteger(item) ? String(item).replace(/^-?\d|0+$/g, "") : ""];
}

/** As `Db.find`. */
export async function findAmong(candidates: FindCandidates, query: DbQuery): Promise<KvEntry[]> {
  const page: KvEntry[] = [];
  if (query.limit === 0) return page;
  let { offset = 0, bytes = Infinity } = query;
  for await (const entry of matching(candidates, { ...query, offset: 0, limit: offset + query.limit })) {
    if (offset-- > 0) continue;
    bytes -= entry.value.length;
    if (page.push(entry) === query.limit || bytes <= 0) break;
  }
  return page;
}

/** As `Db.count`. */
export async function countAmong(
  candidates: FindCandidates,
  { table, where, has }: DbFilter,
): Promise<number> {
  let count = 0;
  for await (const _ of matching(candidates, { table, where, has, limit: Infinity })) count++;
  return count;
}

/** Yields all entries that match. The `limit` only says how many the caller expects to need. */
async function* matching(candidates: FindCandidates, query: DbQuery): AsyncGenerator<KvEntry, void> {
  for (let { after } = query, size = Math.max(PAGE.least, query.limit);; size *= 4) {
    const limit = Math.min(size, PAGE.most);
    const entries = await candidates({ ...query, after, limit, bytes: PAGE_BYTES });
    yield* entries.filter((entry) => hasItems(entry, query.has));
    if (entries.length < limit && bytesIn(entries) < PAGE_BYTES) return;
    after = positionOf(entries.at(-1)!, query);
  }
}
