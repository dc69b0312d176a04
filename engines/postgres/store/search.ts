/**
 * Finds and counts rows in the `postgres` store.
 *
 * PostgreSQL's planner does not use the statistics of partial indexes. It may therefore read a whole table for a narrow
 * range, or sort a large part of the table for a few rows. So a search with several useful indexes probes each index up
 * to a limit of rows, and raises the limit until one probe has the complete result. `contributing/decisions.md` says
 * why `CREATE STATISTICS` is no substitute.
 *
 * @module
 */

import {
  conditionsNotEnforcedBy,
  type IndexPlan,
  isExactPlan,
  sortRankOf,
} from "../../../os/store/search.ts";
import type { DbCondition, DbFilter, DbQuery, OnRowsRead } from "../../../os/store/db.ts";
import { SLOW_QUERY_ROWS } from "../../../os/store/driver.ts";
import {
  fieldExpressionsOf,
  headStartRowsOf,
  isMultiValueCondition,
  keyInTableSql,
  searchSql,
  type SqlSearchDialect,
} from "../../../os/store/sql.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { sourceOf } from "./compound_index.ts";
import { indexScanSourceOf, limitOf, type RowSource } from "./index_walk.ts";
import { DIALECT, IS_ALIVE_SQL, NARROW_RANGES_DIALECT, NOT_DELETED_SQL, withinBytes } from "./sql.ts";
import type { Row } from "./watch.ts";

/**
 * The maximum number of rows that each probe parses in the first round, and the factor by which that limit grows in
 * each round.
 */
const PROBE_ROW_LIMIT = { first: 256, growth: 4 } as const;
/** The factor by which a probe's row limit is raised if the probe parses no row until it knows that there are few. */
const UNPARSED_ROWS_FACTOR = 2;
const ROW_COLUMNS_SQL = "key, value, revision";

type Session = Pick<PostgresSession, "query">;
/** A query or a count, with the plans for using the compound indexes of its table. */
type Search = DbFilter & Partial<DbQuery> & { readonly plans?: readonly IndexPlan[] };
/** Whether a field of the table is known to have an index. */
type HasIndex = (field: string) => boolean;

/**
 * A probe of one index. It returns a statement that reads up to about `maxRows` rows through that index. The
 * statement's column `complete` says whether that was enough for the whole result.
 */
type IndexProbe = (
  maxRows: number,
) => { readonly sql: string; readonly parameters: readonly unknown[]; readonly rows: number };

/**
 * Whether a scan of a single index yields exactly the rows of a query, in the right order. In an index, rows with the
 * same value are ordered by key.
 */
export function isServedByOneIndex({ where, has = [], order }: DbQuery, hasIndex: HasIndex): boolean {
  if (has.length > 0 || where.length > 1) return false;
  return order === undefined
    ? where.every((condition) => isSingleValueLookup(condition, hasIndex))
    : hasIndex(order.field) && where.every(({ field }) => field === order.field);
}

function isSingleValueLookup(condition: DbCondition, hasIndex: HasIndex): boolean {
  return hasIndex(condition.field) && "in" in condition && condition.in.length === 1;
}

/** Returns the rows of a query. */
export async function findRows(
  session: Session,
  query: DbQuery & Search,
  hasIndex: HasIndex,
  onRowsRead?: OnRowsRead,
): Promise<readonly Row[]> {
  const { table, where, order, offset = 0, limit, bytes, plans = [] } = query;
  if (isServedByOneIndex(query, hasIndex)) {
    const { select, parameters } = indexScanSourceOf({ ...query, condition: where[0] });
    const pageSql = `SELECT ${ROW_COLUMNS_SQL} FROM (${select(limitOf(offset + limit))}) walk OFFSET ${
      Number(offset)
    }`;
    return await session.query<Row>(withinBytes(pageSql, bytes), parameters);
  }
  const readPageWithProbes = async (candidates: readonly IndexProbe[]): Promise<readonly Row[]> => {
    const { results, read } = await runUntilComplete<Row>(session, candidates);
    onRowsRead?.(read);
    return results.filter(({ key }) => key !== null);
  };
  const probes = conditionProbes(query, hasIndex, ROW_COLUMNS_SQL);
  const isOrdered = order === undefined || hasIndex(order.field);
  const [bestPlan] = plans;
  if (bestPlan?.isOrdered) {
    const orderedProbes = plans.filter((plan) => plan.isOrdered)
      .map((plan) => probeInOrder(sourceOf(plan, query), { ...query, where: plan.rest }));
    return await readPageWithProbes([...orderedProbes, ...probes]);
  }
  if (bestPlan !== undefined) {
    return await readPageWithProbes(isOrdered ? [...probes, probeSortIndex(query)] : probes);
  }
  const isSingleLookup = order === undefined && probes.length === 1 &&
    where.some((condition) => isSingleValueLookup(condition, hasIndex));
  // This case needs a probe in index order. The planner assumes that a condition without an index rarely matches, and
  // would read and sort the whole table.
  const filtersInOrder = order !== undefined && isOrdered && where.some(({ field }) => field !== order.field);
  if (where.length > 0 && (isOrdered ? order === undefined && probes.length === 0 : probes.length <= 1)) {
    // There is only one way to run this query. Probe it anyway, to find out whether it reads many rows.
    const [
      probe = isOrdered
        ? probeSortIndex(query)
        : probeAmongFew(sourceMatching({ table, where: [] }), query, ROW_COLUMNS_SQL),
    ] = probes;
    const { sql, parameters, rows } = probe(SLOW_QUERY_ROWS + offset + limit);
    const probedRows = await session.query<Row & { readonly complete: boolean }>(sql, parameters);
    if (probedRows[0]!.complete) return probedRows.filter(({ key }) => key !== null);
    onRowsRead?.(rows);
    return await selectRows(session, query, probes.length === 0 ? DIALECT : NARROW_RANGES_DIALECT, hasIndex);
  }
  if ((probes.length === 0 && !filtersInOrder) || isSingleLookup) {
    return await selectRows(session, query, DIALECT);
  }
  if (probes.length === 1 && !isOrdered) {
    return await selectRows(session, query, NARROW_RANGES_DIALECT, hasIndex);
  }
  return await readPageWithProbes(isOrdered ? [...probes, probeSortIndex(query)] : probes);
}

/** Returns the number of rows that match. */
export async function countRows(session: Session, filter: Search, hasIndex: HasIndex): Promise<number> {
  const [bestPlan] = filter.plans ?? [];
  if (isExactPlan(bestPlan, filter)) {
    const { select, parameters } = sourceOf(bestPlan, filter);
    const [row] = await session.query<{ count: string }>(
      `SELECT count(*) FROM (${select((all) => all)}) found`,
      parameters,
    );
    return Number(row!.count);
  }
  const probes = conditionProbes(filter, hasIndex, "count(*)");
  const { from, sql, parameters } = searchSqlWithSource(NARROW_RANGES_DIALECT, filter, hasIndex);
  const [row] = probes.length > 1 || bestPlan !== undefined
    ? (await runUntilComplete<{ count: string }>(session, probes)).results
    : await session.query<{ count: string }>(
      `SELECT count(*) FROM ${from} WHERE ${IS_ALIVE_SQL} AND ${sql}`,
      parameters,
    );
  return Number(row!.count);
}

/** Returns the rows of a query, and leaves the choice of the plan to the planner. */
export async function selectRows(
  session: Session,
  query: DbQuery,
  dialect: SqlSearchDialect,
  hasIndex: HasIndex = () => false,
): Promise<readonly Row[]> {
  const { from, sql, parameters } = searchSqlWithSource(dialect, query, hasIndex);
  const selectSql = `SELECT ${ROW_COLUMNS_SQL} FROM ${from} WHERE ${IS_ALIVE_SQL} AND ${sql}`;
  return await session.query<Row>(withinBytes(selectSql, query.bytes), parameters);
}

/**
 * Like {@link searchSql}, but also returns the `FROM` source. An `in` list on an indexed field becomes a join that
 * looks up each value. As a plain condition, the list would make the planner scan a whole table that it believes to be
 * small, such as a table that has grown since the last `ANALYZE`.
 */
function searchSqlWithSource(
  dialect: SqlSearchDialect,
  search: Search,
  hasIndex: HasIndex,
): { readonly from: string; readonly sql: string; readonly parameters: readonly unknown[] } {
  const listCondition = search.where.filter(isMultiValueCondition).find(({ field }) => hasIndex(field));
  const { sql, parameters } = searchSql(dialect, {
    ...search,
    where: search.where.filter((candidate) => candidate !== listCondition),
  });
  if (listCondition === undefined) return { from: "muon_kv", sql, parameters };
  const listedValues = [...new Set(listCondition.in)].map((value) => ({
    rank: String(sortRankOf(value)),
    text: typeof value === "string" ? value : "",
  }));
  // `OFFSET 0` keeps the planner from reversing the order of the join.
  const fromSql = `(SELECT one.* FROM json_to_recordset($${
    parameters.length + 1
  }::text::json) AS listed(rank float8, text text),
    LATERAL (SELECT * FROM muon_kv WHERE ${NOT_DELETED_SQL} AND ${keyInTableSql(search.table)}
      AND (${
    fieldExpressionsOf(dialect, listCondition.field).join()
  }) = (listed.rank, listed.text) OFFSET 0) one) looked_up`;
  return { from: fromSql, sql, parameters: [...parameters, JSON.stringify(listedValues)] };
}

/**
 * Runs the probes with growing limits. Returns the result of the first complete probe, and the number of rows that the
 * other probes have read. An empty result is one row of nulls.
 */
async function runUntilComplete<Result>(
  session: Session,
  probes: readonly IndexProbe[],
): Promise<{ readonly results: Result[]; readonly read: number }> {
  for (let maxRows: number = PROBE_ROW_LIMIT.first, rowsRead = 0;; maxRows *= PROBE_ROW_LIMIT.growth) {
    for (const probe of probes) {
      const { sql, parameters, rows } = probe(maxRows);
      const results = await session.query<Result & { readonly complete: boolean }>(sql, parameters);
      if (results[0]!.complete) return { results, read: rowsRead };
      rowsRead += rows;
    }
  }
}

/**
 * Whether the rows that meet a condition are contiguous in the index of the sort field. The rows for a list of values
 * may be far apart.
 */
function narrowsOrder(condition: DbCondition, order: Search["order"]): boolean {
  return condition.field === order?.field && !isMultiValueCondition(condition);
}

/** Returns a probe for each condition with an index, except for the conditions that {@link probeInOrder} handles. */
function conditionProbes(search: Search, hasIndex: HasIndex, columns: string): IndexProbe[] {
  const { table, where, has = [], order, plans = [] } = search;
  const planProbes = plans.filter((plan) => !plan.isOrdered).map((plan) => {
    const probe = probeAmongFew(sourceOf(plan, search), { ...search, where: plan.rest }, columns);
    return (maxRows: number) => probe(UNPARSED_ROWS_FACTOR * maxRows);
  });
  const conditions = conditionsNotEnforcedBy(plans, where).filter((condition) =>
    hasIndex(condition.field) && !narrowsOrder(condition, order)
  );
  const itemConditions = has.filter(({ field }) => hasIndex(`${field}[]`));
  const fieldProbes = conditions.map((condition) => {
    const remainingSearch = { ...search, where: where.filter((other) => other !== condition) };
    const probe = probeAmongFew(sourceMatching({ table, where: [condition] }), remainingSearch, columns);
    const headStartRowCount = conditions.length + itemConditions.length === 1
      ? headStartRowsOf(condition, search)
      : 0;
    return (maxRows: number) => probe(UNPARSED_ROWS_FACTOR * maxRows + headStartRowCount);
  });
  // These probes get no higher limit, because the server parses each row that the index of a list field returns.
  const listItemProbes = itemConditions.map((item) => {
    const remainingSearch = { ...search, has: has.filter((other) => other !== item) };
    return probeAmongFew(sourceMatching({ table, where: [], has: [item] }), remainingSearch, columns);
  });
  return [...planProbes, ...fieldProbes, ...listItemProbes];
}

/** Returns the source of the rows that meet a condition on an indexed field. */
function sourceMatching(filter: DbFilter): RowSource {
  const { from, sql, parameters } = searchSqlWithSource(NARROW_RANGES_DIALECT, filter, () => true);
  return {
    select: (limit) => limit(`SELECT * FROM ${from} WHERE ${NOT_DELETED_SQL} AND ${sql}`),
    parameters,
  };
}

/**
 * Returns a probe that reads the rows of `source`, and applies the remaining conditions to them. The probe is complete
 * if `source` has fewer rows than the limit.
 */
function probeAmongFew(source: RowSource, rest: Search, columns: string): IndexProbe {
  const { sql: filterSql, parameters } = filterSqlOf(source, rest);
  const pageSql = withinBytes(
    `SELECT ${columns} FROM met WHERE complete AND ${IS_ALIVE_SQL} AND ${filterSql}`,
    rest.bytes,
  );
  return (rows) => ({
    sql: `WITH met AS MATERIALIZED (${source.select(limitOf(rows))})
      SELECT complete, page.* FROM (SELECT count(*) < ${rows} AS complete FROM met) counted
      LEFT JOIN LATERAL (${pageSql}) page ON true`,
    parameters,
    rows,
  });
}

/** Returns a probe that scans the index of the query's sort field, or the primary key if the query has no order. */
function probeSortIndex(query: DbQuery): IndexProbe {
  const narrowingCondition = query.where.find((candidate) => narrowsOrder(candidate, query.order));
  const otherConditions = query.where.filter((other) => other !== narrowingCondition);
  return probeInOrder(indexScanSourceOf({ ...query, condition: narrowingCondition }), {
    ...query,
    where: otherConditions,
  });
}

/**
 * Returns a probe that reads the next rows of a source that is already in the query's order. The probe is complete if
 * the matching rows fill the page, or the source has no more rows.
 */
function probeInOrder(
  source: RowSource,
  { table, where, has, offset = 0, limit, bytes }: DbQuery,
): IndexProbe {
  const { sql: filterSql, parameters } = filterSqlOf(source, { table, where, has });
  const pageSql = withinBytes(
    `SELECT ${ROW_COLUMNS_SQL} FROM next WHERE ${IS_ALIVE_SQL} AND ${filterSql} LIMIT ${
      Number(limit)
    } OFFSET ${Number(offset)}`,
    bytes,
  );
  const hasBytes = bytes === undefined ? "false" : `sum(octet_length(value)) >= ${Number(bytes)}`;
  return (maxRows) => {
    // Read enough rows that the first round succeeds if half of them match.
    const rowLimit = maxRows + 2 * (offset + limit);
    // The server evaluates `next` lazily, and reads only as many of its rows as are needed.
    const sql = `WITH next AS MATERIALIZED (
        ${source.select(limitOf(rowLimit))}
      ), page AS MATERIALIZED (${pageSql})
      SELECT complete, page.* FROM (
        SELECT CASE WHEN count(*) = ${Number(limit)} OR ${hasBytes} THEN true
          ELSE (SELECT count(*) < ${rowLimit} FROM next) END AS complete FROM page
      ) counted LEFT JOIN page ON complete`;
    return { sql, parameters, rows: rowLimit };
  };
}

/**
 * Like {@link searchSql}, but for filtering the rows of a source. The returned parameters begin with the source's
 * parameters.
 */
function filterSqlOf(
  source: RowSource,
  search: Search,
): { readonly sql: string; readonly parameters: unknown[] } {
  const placeholderOf = (position: number) => `$${source.parameters.length + position}`;
  const { sql, parameters } = searchSql({ ...DIALECT, placeholder: placeholderOf }, search);
  return { sql, parameters: [...source.parameters, ...parameters] };
}
