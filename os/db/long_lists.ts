/**
 * Queries whose lists have grown by their parsed values. A store, such as the service `muon.db` of any release, need not take a
 * longer list than a program may pass, so such a query is sent in parts.
 *
 * @module
 */

import type { Db, DbFilter, DbQuery } from "../store/db.ts";
import type { KvEntry, KvOptions } from "../store/kv.ts";
import { search } from "../store/memory_search.ts";
import { MAX, positionOf } from "../store/query.ts";

type Where = DbFilter["where"];

/** Number of rows that are skipped at a time for an `offset`. The service `muon.db` takes no larger pages. */
const SKIPPED = 256;

/** As {@link Db.find}, for lists of any length. */
export async function findInParts(db: Db, query: DbQuery, options: KvOptions): Promise<readonly KvEntry[]> {
  const parts = splitLists(query.where);
  // Pages cannot be merged in an order that only the store knows. So with Cassandra behind `muon:`, the parsed values count
  // towards the limit of 1,000 values.
  if (parts.length === 1 || db.can.keyOrder === false) {
    return await db.find(query, options);
  }
  // With `bytes`, the page of one part might end before rows that belong into the merged page.
  const { offset = 0, bytes: _, ...whole } = query;
  const { table, order } = query;
  for (let { after } = query, left = offset;;) {
    const limit = left === 0 ? query.limit : Math.min(left, SKIPPED);
    const pages = await Promise.all(
      parts.map((where) => db.find({ ...whole, where, after, limit }, options)),
    );
    // A row that was changed between two requests may be in two pages.
    const entries = new Map(pages.flat().map((entry) => [entry.key, entry]));
    const page = search([...entries.values()], { table, where: [], order, limit });
    if (left === 0) return page;
    if (page.length < limit) return [];
    after = positionOf(page.at(-1)!, query);
    left -= limit;
  }
}

/** As {@link Db.count}, for lists of any length. */
export async function countInParts(db: Db, filter: DbFilter, options: KvOptions): Promise<number> {
  const counts = await Promise.all(
    splitLists(filter.where).map((where) => db.count({ ...filter, where }, options)),
  );
  return counts.reduce((sum, count) => sum + count);
}

/** Splits conditions into parts that share no row. A list must have each value once. */
function splitLists(where: Where): Where[] {
  for (const [at, condition] of where.entries()) {
    if (!("in" in condition) || condition.in.length <= MAX.values) continue;
    return [condition.in.slice(0, MAX.values), condition.in.slice(MAX.values)]
      .flatMap((values) => splitLists(where.with(at, { ...condition, in: values })));
  }
  return [where];
}
