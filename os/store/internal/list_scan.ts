/**
 * Runs `has` queries on a server that has no index for the list. The server's JSON functions would fail on a row that
 * is not JSON or is deeply nested. So the server only searches for the item's bytes, and this process checks those
 * candidate rows.
 *
 * @module
 */

import type { DbFilter, DbItem, DbQuery } from "../db.ts";
import type { KvEntry } from "../kv.ts";
import { hasItems } from "./memory_search.ts";
import { cursorPositionOf } from "./query.ts";
import { PAGE_BYTES, valueBytesOf } from "./ranges.ts";

/** The minimum and the maximum number of candidate rows in a page. The page size grows fourfold with each page. */
const CANDIDATE_PAGE_SIZE = { least: 32, most: 4_096 } as const;

/** Works like `Db.find`, but may also return rows that lack the items of `has`. */
export type FindCandidates = (query: DbQuery) => Promise<readonly KvEntry[]>;

/**
 * Returns substrings to search for. The JSON of a row with this item contains at least one of them, whichever program
 * has written it.
 */
export function jsonSubstringsOf(item: DbItem["item"]): string[] {
  if (typeof item === "string") return [JSON.stringify(item), "\\u", ...item.includes("/") ? ["\\/"] : []];
  // Drop the first digit and the trailing zeros, because 123400 and 1.234e5 have only 234 in common.
  return [Number.isSafeInteger(item) ? String(item).replace(/^-?\d|0+$/g, "") : ""];
}

/** Implements `Db.find` by filtering candidate rows in this process. */
export async function findAmongCandidates(
  findCandidates: FindCandidates,
  query: DbQuery,
): Promise<KvEntry[]> {
  const page: KvEntry[] = [];
  if (query.limit === 0) return page;
  let { offset = 0, bytes = Infinity } = query;
  for await (
    const entry of matchingEntries(findCandidates, { ...query, offset: 0, limit: offset + query.limit })
  ) {
    if (offset-- > 0) continue;
    bytes -= entry.value.length;
    if (page.push(entry) === query.limit || bytes <= 0) break;
  }
  return page;
}

/** Implements `Db.count` by filtering candidate rows in this process. */
export async function countAmongCandidates(
  findCandidates: FindCandidates,
  { table, where, has }: DbFilter,
): Promise<number> {
  let count = 0;
  for await (const _ of matchingEntries(findCandidates, { table, where, has, limit: Infinity })) count++;
  return count;
}

/** Yields all entries that match. The query's `limit` is only a hint of how many the caller expects to need. */
async function* matchingEntries(
  findCandidates: FindCandidates,
  query: DbQuery,
): AsyncGenerator<KvEntry, void> {
  for (let { after } = query, pageSize = Math.max(CANDIDATE_PAGE_SIZE.least, query.limit);; pageSize *= 4) {
    const limit = Math.min(pageSize, CANDIDATE_PAGE_SIZE.most);
    const entries = await findCandidates({ ...query, after, limit, bytes: PAGE_BYTES });
    yield* entries.filter((entry) => hasItems(entry, query.has));
    if (entries.length < limit && valueBytesOf(entries) < PAGE_BYTES) return;
    after = cursorPositionOf(entries.at(-1)!, query);
  }
}
