/**
 * Splits a query whose lists of values are too long into several queries. A list can exceed the limit for programs once
 * its parsed values have been added. Stores, such as the service `muon.db` of any release, are not required to accept
 * such a list.
 *
 * @module
 */

import type { Db, DbFilter, DbQuery, OnRowsRead } from "../../store/db.ts";
import type { KvEntry, KvOptions } from "../../store/kv.ts";
import { cursorPositionOf, QUERY_LIMITS, searchEntries } from "../../store/search.ts";

type Where = DbFilter["where"];

/** The number of rows that are skipped per request to reach an `offset`. The service `muon.db` allows no larger pages. */
const SKIP_PAGE_SIZE = 256;

/** Runs {@link Db.find} for a query whose lists of values may have any length. */
export async function findInParts(
  db: Db,
  query: DbQuery,
  options: KvOptions,
  onRowsRead: OnRowsRead,
): Promise<readonly KvEntry[]> {
  const splitConditions = splitLists(query.where);
  // Do not split the query if only the store knows the order of its keys, because the pages could not be merged. With
  // Cassandra behind `muon:`, the parsed values therefore count towards the limit of 1,000 values.
  if (splitConditions.length === 1 || db.can.keyOrder === false) {
    return await db.find(query, options, onRowsRead);
  }
  // Drop the `bytes` limit: with it, the page of one part might end before rows that belong in the merged page.
  const { offset = 0, bytes: _, ...baseQuery } = query;
  const { table, order } = query;
  for (let { after } = query, rowsToSkip = offset;;) {
    const limit = rowsToSkip === 0 ? query.limit : Math.min(rowsToSkip, SKIP_PAGE_SIZE);
    const pages = await Promise.all(
      splitConditions.map((where) => db.find({ ...baseQuery, where, after, limit }, options)),
    );
    // Remove duplicates, because a row that changed between two requests may be in two pages.
    const entries = new Map(pages.flat().map((entry) => [entry.key, entry]));
    const page = searchEntries([...entries.values()], { table, where: [], order, limit });
    if (rowsToSkip === 0) return page;
    if (page.length < limit) return [];
    after = cursorPositionOf(page.at(-1)!, query);
    rowsToSkip -= limit;
  }
}

/** Runs {@link Db.count} for a filter whose lists of values may have any length. */
export async function countInParts(db: Db, filter: DbFilter, options: KvOptions): Promise<number> {
  const counts = await Promise.all(
    splitLists(filter.where).map((where) => db.count({ ...filter, where }, options)),
  );
  return counts.reduce((sum, count) => sum + count);
}

/**
 * Splits conditions with long lists into several sets of conditions, such that no row matches two sets. No list may
 * contain a value twice.
 */
function splitLists(where: Where): Where[] {
  for (const [index, condition] of where.entries()) {
    if (!("in" in condition) || condition.in.length <= QUERY_LIMITS.values) continue;
    return [condition.in.slice(0, QUERY_LIMITS.values), condition.in.slice(QUERY_LIMITS.values)]
      .flatMap((values) => splitLists(where.with(index, { ...condition, in: values })));
  }
  return [where];
}
