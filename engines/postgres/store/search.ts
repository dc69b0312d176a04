/**
 * Finds and counts rows in the store `postgres`.
 *
 * PostgreSQL's planner does not use the statistics of partial indexes, so it may read a whole table for a narrow range, or
 * sort a large part of it for a few rows. So a search with several useful indexes tries each of them up to a number of rows,
 * and raises that number until one has the result. `contributing/decisions.md` says why `CREATE STATISTICS` is no substitute.
 *
 * @module
 */

import { type IndexPlan, isExact, undecidedBy } from "../../../os/store/compound_index.ts";
import type { DbCondition, DbFilter, DbQuery } from "../../../os/store/db.ts";
import { rankOf } from "../../../os/store/memory_search.ts";
import { MANY_ROWS, withRowsRead } from "../../../os/store/rows_read.ts";
import {
  columnsOf,
  type Dialect,
  headStartOf,
  inTable,
  isList,
  searchSql,
} from "../../../os/store/sql_search.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { sourceOf } from "./compound_index.ts";
import { limitOf, type Source, walkOf } from "./index_walk.ts";
import { ALIVE, DIALECT, NARROW_RANGES, NOT_DELETED, withinBytes } from "./sql.ts";
import type { Row } from "./watch.ts";

/** How many rows the tries of the first round parse at most, and the factor from one round to the next. */
const TRY = { first: 256, growth: 4 } as const;
/** How many times more rows a try may read if it parses none of them before it knows that they are few. */
const UNPARSED = 2;
const COLUMNS = "key, value, revision";

type Session = Pick<PostgresSession, "query">;
/** A query or a count, with the ways through its table's indexes of several fields. */
type Search = DbFilter & Partial<DbQuery> & { readonly plans?: readonly IndexPlan[] };
/** Whether a field of the table is known to have an index. */
type HasIndex = (field: string) => boolean;

/** Returns a statement that reads along one index, up to about `most` rows. Its column `complete` says if that was enough. */
type Try = (
  most: number,
) => { readonly sql: string; readonly parameters: readonly unknown[]; readonly rows: number };

/** Whether one index has just the rows of a query, in their order. The rows with one value are in the order of their keys. */
export function isInOneIndex({ where, has = [], order }: DbQuery, hasIndex: HasIndex): boolean {
  if (has.length > 0 || where.length > 1) return false;
  return order === undefined
    ? where.every((condition) => isLookup(condition, hasIndex))
    : hasIndex(order.field) && where.every(({ field }) => field === order.field);
}

function isLookup(condition: DbCondition, hasIndex: HasIndex): boolean {
  return hasIndex(condition.field) && "in" in condition && condition.in.length === 1;
}

/** Returns the rows of a query. */
export async function findRows(
  session: Session,
  query: DbQuery & Search,
  hasIndex: HasIndex,
): Promise<readonly Row[]> {
  const { table, where, order, offset = 0, limit, bytes, plans = [] } = query;
  if (isInOneIndex(query, hasIndex)) {
    const { select, parameters } = walkOf({ ...query, condition: where[0] });
    const page = `SELECT ${COLUMNS} FROM (${select(limitOf(offset + limit))}) walk OFFSET ${Number(offset)}`;
    return await session.query<Row>(withinBytes(page, bytes), parameters);
  }
  const tries = conditionTries(query, hasIndex, COLUMNS);
  const isOrdered = order === undefined || hasIndex(order.field);
  const [best] = plans;
  if (best?.isOrdered) {
    const ordered = plans.filter((plan) => plan.isOrdered)
      .map((plan) => inOrder(sourceOf(plan, query), { ...query, where: plan.rest }));
    return await pageOf(session, [...ordered, ...tries]);
  }
  if (best !== undefined) return await pageOf(session, isOrdered ? [...tries, alongOrder(query)] : tries);
  const isObvious = order === undefined && tries.length === 1 &&
    where.some((condition) => isLookup(condition, hasIndex));
  // The planner takes a condition without an index for rare, and would read and sort the whole table.
  const filtersInOrder = order !== undefined && isOrdered && where.some(({ field }) => field !== order.field);
  if (where.length > 0 && (isOrdered ? order === undefined && tries.length === 0 : tries.length <= 1)) {
    // There is only one way. A try still tells whether that way is long.
    const [
      attempt = isOrdered ? alongOrder(query) : amongFew(matching({ table, where: [] }), query, COLUMNS),
    ] = tries;
    const { sql, parameters, rows } = attempt(MANY_ROWS + offset + limit);
    const few = await session.query<Row & { readonly complete: boolean }>(sql, parameters);
    if (few[0]!.complete) return few.filter(({ key }) => key !== null);
    return withRowsRead(
      await selectRows(session, query, tries.length === 0 ? DIALECT : NARROW_RANGES, hasIndex),
      rows,
    );
  }
  if ((tries.length === 0 && !filtersInOrder) || isObvious) return await selectRows(session, query, DIALECT);
  if (tries.length === 1 && !isOrdered) return await selectRows(session, query, NARROW_RANGES, hasIndex);
  return await pageOf(session, isOrdered ? [...tries, alongOrder(query)] : tries);
}

async function pageOf(session: Session, tries: readonly Try[]): Promise<readonly Row[]> {
  const { results, read } = await firstComplete<Row>(session, tries);
  return withRowsRead(results.filter(({ key }) => key !== null), read);
}

/** Returns the number of rows that match. */
export async function countRows(session: Session, filter: Search, hasIndex: HasIndex): Promise<number> {
  const [best] = filter.plans ?? [];
  if (isExact(best, filter)) {
    const { select, parameters } = sourceOf(best, filter);
    const [row] = await session.query<{ count: string }>(
      `SELECT count(*) FROM (${select((all) => all)}) found`,
      parameters,
    );
    return Number(row!.count);
  }
  const tries = conditionTries(filter, hasIndex, "count(*)");
  const { from, sql, parameters } = lookUp(NARROW_RANGES, filter, hasIndex);
  const [row] = tries.length > 1 || best !== undefined
    ? (await firstComplete<{ count: string }>(session, tries)).results
    : await session.query<{ count: string }>(
      `SELECT count(*) FROM ${from} WHERE ${ALIVE} AND ${sql}`,
      parameters,
    );
  return Number(row!.count);
}

/** Returns the rows of a query in the way that the planner chooses. */
export async function selectRows(
  session: Session,
  query: DbQuery,
  dialect: Dialect,
  hasIndex: HasIndex = () => false,
): Promise<readonly Row[]> {
  const { from, sql, parameters } = lookUp(dialect, query, hasIndex);
  const select = `SELECT ${COLUMNS} FROM ${from} WHERE ${ALIVE} AND ${sql}`;
  return await session.query<Row>(withinBytes(select, query.bytes), parameters);
}

/**
 * As {@link searchSql}, with what follows `FROM`. A list with an index becomes a join that looks up each value. As a condition, it
 * would make the planner read a whole table that it takes for small, such as one that has grown since the last `ANALYZE`.
 */
function lookUp(
  dialect: Dialect,
  search: Search,
  hasIndex: HasIndex,
): { readonly from: string; readonly sql: string; readonly parameters: readonly unknown[] } {
  const list = search.where.filter(isList).find(({ field }) => hasIndex(field));
  const { sql, parameters } = searchSql(dialect, {
    ...search,
    where: search.where.filter((one) => one !== list),
  });
  if (list === undefined) return { from: "muon_kv", sql, parameters };
  const pairs = [...new Set(list.in)].map((value) => ({
    rank: String(rankOf(value)),
    text: typeof value === "string" ? value : "",
  }));
  // `OFFSET 0` keeps the planner from turning the join around.
  const from = `(SELECT one.* FROM json_to_recordset($${
    parameters.length + 1
  }::text::json) AS listed(rank float8, text text),
    LATERAL (SELECT * FROM muon_kv WHERE ${NOT_DELETED} AND ${inTable(search.table)}
      AND (${columnsOf(dialect, list.field).join()}) = (listed.rank, listed.text) OFFSET 0) one) looked_up`;
  return { from, sql, parameters: [...parameters, JSON.stringify(pairs)] };
}

/** Returns the result of the first try that is complete, and the rows that the others have read. An empty result is one row of nulls. */
async function firstComplete<Result>(
  session: Session,
  tries: readonly Try[],
): Promise<{ readonly results: Result[]; readonly read: number }> {
  for (let most: number = TRY.first, read = 0;; most *= TRY.growth) {
    for (const attempt of tries) {
      const { sql, parameters, rows } = attempt(most);
      const results = await session.query<Result & { readonly complete: boolean }>(sql, parameters);
      if (results[0]!.complete) return { results, read };
      read += rows;
    }
  }
}

/** Whether the index of the order has the rows that meet a condition side by side. Those of a list may be far apart. */
function narrowsOrder(condition: DbCondition, order: Search["order"]): boolean {
  return condition.field === order?.field && !isList(condition);
}

/** Returns a try for each condition with an index, except for those that belong to {@link inOrder}. */
function conditionTries(search: Search, hasIndex: HasIndex, columns: string): Try[] {
  const { table, where, has = [], order, plans = [] } = search;
  const ofPlans = plans.filter((plan) => !plan.isOrdered).map((plan) => {
    const attempt = amongFew(sourceOf(plan, search), { ...search, where: plan.rest }, columns);
    return (most: number) => attempt(UNPARSED * most);
  });
  const conditions = undecidedBy(plans, where).filter((condition) =>
    hasIndex(condition.field) && !narrowsOrder(condition, order)
  );
  const items = has.filter(({ field }) => hasIndex(`${field}[]`));
  const ofFields = conditions.map((condition) => {
    const rest = { ...search, where: where.filter((other) => other !== condition) };
    const attempt = amongFew(matching({ table, where: [condition] }), rest, columns);
    const headStart = conditions.length + items.length === 1 ? headStartOf(condition, search) : 0;
    return (most: number) => attempt(UNPARSED * most + headStart);
  });
  // The server parses each row that the index of a list returns.
  const ofItems = items.map((item) => {
    const rest = { ...search, has: has.filter((other) => other !== item) };
    return amongFew(matching({ table, where: [], has: [item] }), rest, columns);
  });
  return [...ofPlans, ...ofFields, ...ofItems];
}

/** Returns the rows that meet a condition with an index. */
function matching(filter: DbFilter): Source {
  const { from, sql, parameters } = lookUp(NARROW_RANGES, filter, () => true);
  return { select: (limit) => limit(`SELECT * FROM ${from} WHERE ${NOT_DELETED} AND ${sql}`), parameters };
}

/** Searches among the rows that meet some of the conditions. It is complete if those are few. */
function amongFew(source: Source, rest: Search, columns: string): Try {
  const { sql: outer, parameters } = filterOf(source, rest);
  const page = withinBytes(`SELECT ${columns} FROM met WHERE complete AND ${ALIVE} AND ${outer}`, rest.bytes);
  return (rows) => ({
    sql: `WITH met AS MATERIALIZED (${source.select(limitOf(rows))})
      SELECT complete, page.* FROM (SELECT count(*) < ${rows} AS complete FROM met) counted
      LEFT JOIN LATERAL (${page}) page ON true`,
    parameters,
    rows,
  });
}

/** Reads along the index of the query's order, or along that of the keys. */
function alongOrder(query: DbQuery): Try {
  const condition = query.where.find((one) => narrowsOrder(one, query.order));
  const where = query.where.filter((other) => other !== condition);
  return inOrder(walkOf({ ...query, condition }), { ...query, where });
}

/** Reads the next rows of a source that is in the order of the query. It is complete if they fill the page, or are the last. */
function inOrder(source: Source, { table, where, has, offset = 0, limit, bytes }: DbQuery): Try {
  const { sql: outer, parameters } = filterOf(source, { table, where, has });
  const page = withinBytes(
    `SELECT ${COLUMNS} FROM next WHERE ${ALIVE} AND ${outer} LIMIT ${Number(limit)} OFFSET ${Number(offset)}`,
    bytes,
  );
  const hasBytes = bytes === undefined ? "false" : `sum(octet_length(value)) >= ${Number(bytes)}`;
  return (most) => {
    // If half of the rows match, the first try is enough.
    const rows = most + 2 * (offset + limit);
    // The server reads only as much of `next` as is asked for.
    const sql = `WITH next AS MATERIALIZED (
        ${source.select(limitOf(rows))}
      ), page AS MATERIALIZED (${page})
      SELECT complete, page.* FROM (
        SELECT CASE WHEN count(*) = ${Number(limit)} OR ${hasBytes} THEN true
          ELSE (SELECT count(*) < ${rows} FROM next) END AS complete FROM page
      ) counted LEFT JOIN page ON complete`;
    return { sql, parameters, rows };
  };
}

/** As {@link searchSql}, for the rows of a source. The parameters begin with those of the source. */
function filterOf(source: Source, search: Search): { readonly sql: string; readonly parameters: unknown[] } {
  const placeholder = (position: number) => `$${source.parameters.length + position}`;
  const { sql, parameters } = searchSql({ ...DIALECT, placeholder }, search);
  return { sql, parameters: [...source.parameters, ...parameters] };
}
