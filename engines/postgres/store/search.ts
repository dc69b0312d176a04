/**
 * Finds a page of rows in the store `postgres`.
 *
 * PostgreSQL's planner does not use the statistics of partial indexes, so it may read a whole table for a narrow range, or
 * sort a large part of it for a few rows. So a search first tries each way that may be short, up to a number of rows.
 *
 * @module
 */

import type { DbCondition, DbItem, DbQuery } from "../../../os/store/db.ts";
import { bytesIn } from "../../../os/store/ranges.ts";
import { type Dialect, searchSql } from "../../../os/store/sql_search.ts";
import type { PostgresSession } from "../client/postgres.ts";
import { ALIVE, DIALECT, withinBytes } from "./sql.ts";
import type { Row } from "./watch.ts";

/** How many rows a try reads: in the order of the query, of one condition, and of an item that may be rare. */
const TRY = { ordered: 4_096, condition: 8_192, rare: 256 } as const;
const COLUMNS = "key, value, revision";

/**
 * Returns the rows of a query.
 *
 * @param hasIndex Whether a field of the table is known to have an index.
 */
export async function findRows(
  session: PostgresSession,
  query: DbQuery,
  hasIndex: (field: string) => boolean,
): Promise<readonly Row[]> {
  const { where, has = [], order } = query;
  const items = has.filter(({ field }) => hasIndex(`${field}[]`));
  const indexed = where.filter(({ field }) => hasIndex(field) && field !== order?.field);
  const [first] = indexed;
  const isObvious = order === undefined && indexed.length === 1 && "in" in first! && first.in.length === 1;
  const lists = indexed.filter((condition) => "in" in condition);
  const tries = items.length === 0 && (first === undefined || isObvious) ? [] : [
    // These are cheap: no field is read from a row until they are known to be few.
    ...lists.map((condition) => () => ofCondition(session, query, condition)),
    // The server parses each row that the index of a list returns, so the first try is short.
    ...items.map((item) => () => ofItem(session, query, { item, most: TRY.rare })),
    ...order === undefined || hasIndex(order.field) ? [() => inOrder(session, query)] : [],
    ...items.map((item) => () => ofItem(session, query, { item, most: TRY.condition })),
    ...indexed.filter((condition) => !("in" in condition)).map((condition) => () =>
      ofCondition(session, query, condition)
    ),
  ];
  for (const attempt of tries) {
    const rows = await attempt();
    if (rows !== undefined) return rows;
  }
  return await selectRows(session, query, DIALECT);
}

/** Returns the rows of a query in the way that the planner chooses. */
export async function selectRows(
  session: PostgresSession,
  query: DbQuery,
  dialect: Dialect,
): Promise<readonly Row[]> {
  const { sql, parameters } = searchSql(dialect, query);
  const select = `SELECT ${COLUMNS} FROM muon_kv WHERE ${ALIVE} AND ${sql}`;
  return await session.query<Row>(withinBytes(select, query.bytes), parameters);
}

/** Returns the page if the next rows in the order of the query fill it. */
async function inOrder(session: PostgresSession, query: DbQuery): Promise<readonly Row[] | undefined> {
  const { table, where, has, order, after, offset = 0, limit, bytes } = query;
  const own = ({ field }: DbCondition) => field === order?.field;
  const { inner, outer, parameters } = nested(
    { table, order, after, where: where.filter(own), limit: TRY.ordered },
    { table, has, where: where.filter((condition) => !own(condition)) },
  );
  // Before a table is analyzed, the planner expects fewer rows than the limit, and would sort them all. It cannot read this limit.
  const next = inner.replace(/LIMIT (\d+)$/, "LIMIT (SELECT $1)");
  const select = `SELECT ${COLUMNS} FROM (SELECT * FROM muon_kv WHERE ${next}) next
    WHERE ${ALIVE} AND ${outer} LIMIT ${Number(limit)} OFFSET ${Number(offset)}`;
  const rows = await session.query<Row>(withinBytes(select, bytes), parameters);
  return rows.length === limit || bytesIn(rows) >= (bytes ?? Infinity) ? rows : undefined;
}

/** Returns the page if few rows meet a condition. */
function ofCondition(
  session: PostgresSession,
  query: DbQuery,
  condition: DbCondition,
): Promise<readonly Row[] | undefined> {
  const { table, where } = query;
  const isList = "in" in condition;
  // The order makes the planner choose the index of a range.
  const sorted = isList ? {} : { order: { field: condition.field, descending: false }, limit: TRY.condition };
  const rest = { ...query, where: where.filter((other) => other !== condition) };
  return amongFew(session, rest, { first: { table, where: [condition], ...sorted }, most: TRY.condition });
}

/** Returns the page if fewer than `most` rows have an item. */
function ofItem(
  session: PostgresSession,
  query: DbQuery,
  { item, most }: { readonly item: DbItem; readonly most: number },
): Promise<readonly Row[] | undefined> {
  const rest = { ...query, has: query.has?.filter((other) => other !== item) };
  return amongFew(session, rest, { first: { table: query.table, where: [], has: [item] }, most });
}

/** Returns the page among the rows of a first search, if those are fewer than `most`. */
async function amongFew(
  session: PostgresSession,
  query: DbQuery,
  { first, most }: { readonly first: Search; readonly most: number },
): Promise<readonly Row[] | undefined> {
  const { inner, outer, parameters } = nested(first, query);
  const limit = first.limit === undefined ? `LIMIT ${most}` : "";
  const page = withinBytes(`SELECT ${COLUMNS} FROM met WHERE few AND ${ALIVE} AND ${outer}`, query.bytes);
  const rows = await session.query<Row & { readonly few: boolean }>(
    `WITH met AS MATERIALIZED (SELECT * FROM muon_kv WHERE ${inner} ${limit})
    SELECT few, page.* FROM (SELECT count(*) < ${most} AS few FROM met) counted
    LEFT JOIN LATERAL (${page}) page ON true`,
    parameters,
  );
  return rows[0]!.few ? rows.filter(({ key }) => key !== null) : undefined;
}

type Search = Parameters<typeof searchSql>[1];

function nested(
  first: Search,
  second: Search,
): { readonly inner: string; readonly outer: string; readonly parameters: unknown[] } {
  const inner = searchSql(DIALECT, first);
  const placeholder = (position: number) => `$${inner.parameters.length + position}`;
  const outer = searchSql({ ...DIALECT, placeholder }, second);
  return { inner: inner.sql, outer: outer.sql, parameters: [...inner.parameters, ...outer.parameters] };
}
