/**
 * Finds a page of rows in the store `postgres`.
 *
 * PostgreSQL's planner does not use the statistics of partial indexes, so it may read a whole table for a narrow range, or
 * sort a large part of it for a few rows. So a search first tries each way that may be short, up to a number of rows.
 *
 * @module
 */

import type { PostgresSession } from "../../../../runtime/engine/postgres.ts";
import type { DbCondition, DbQuery } from "../../db.ts";
import { bytesIn } from "../../ranges.ts";
import { searchSql } from "../../sql_search.ts";
import { ALIVE, DIALECT, withinBytes } from "./sql.ts";
import type { Row } from "./watch.ts";

/** How many rows a try reads: in the order of the query, and of one condition. */
const TRY = { ordered: 4_096, condition: 8_192 } as const;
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
  const { where, order } = query;
  const indexed = where.filter(({ field }) => hasIndex(field) && field !== order?.field);
  const [first] = indexed;
  const isObvious = order === undefined && indexed.length === 1 && "in" in first! && first.in.length === 1;
  const lists = indexed.filter((condition) => "in" in condition);
  const tries = first === undefined || isObvious ? [] : [
    // These are cheap: no field is read from a row until they are known to be few.
    ...lists.map((condition) => () => ofCondition(session, query, condition)),
    ...order === undefined || hasIndex(order.field) ? [() => inOrder(session, query)] : [],
    ...indexed.filter((condition) => !("in" in condition)).map((condition) => () =>
      ofCondition(session, query, condition)
    ),
  ];
  for (const attempt of tries) {
    const rows = await attempt();
    if (rows !== undefined) return rows;
  }
  const { sql, parameters } = searchSql(DIALECT, query);
  const select = `SELECT ${COLUMNS} FROM muon_kv WHERE ${ALIVE} AND ${sql}`;
  return await session.query<Row>(withinBytes(select, query.bytes), parameters);
}

/** Returns the page if the next rows in the order of the query fill it. */
async function inOrder(session: PostgresSession, query: DbQuery): Promise<readonly Row[] | undefined> {
  const { table, where, order, limit, bytes } = query;
  const own = ({ field }: DbCondition) => field === order?.field;
  const { inner, outer, parameters } = nested(
    { ...query, where: where.filter(own), limit: TRY.ordered },
    { table, where: where.filter((condition) => !own(condition)) },
  );
  const select = `SELECT ${COLUMNS} FROM (SELECT * FROM muon_kv WHERE ${inner}) next
    WHERE ${ALIVE} AND ${outer} LIMIT ${Number(limit)}`;
  const rows = await session.query<Row>(withinBytes(select, bytes), parameters);
  return rows.length === limit || bytesIn(rows) >= (bytes ?? Infinity) ? rows : undefined;
}

/** Returns the page if few rows meet a condition. */
async function ofCondition(
  session: PostgresSession,
  query: DbQuery,
  condition: DbCondition,
): Promise<readonly Row[] | undefined> {
  const { table, where } = query;
  const isList = "in" in condition;
  // The order makes the planner choose the index of a range.
  const sorted = isList ? {} : { order: { field: condition.field, descending: false }, limit: TRY.condition };
  const { inner, outer, parameters } = nested(
    { table, where: [condition], ...sorted },
    { ...query, where: where.filter((other) => other !== condition) },
  );
  const page = withinBytes(`SELECT ${COLUMNS} FROM met WHERE few AND ${ALIVE} AND ${outer}`, query.bytes);
  const rows = await session.query<Row & { readonly few: boolean }>(
    `WITH met AS MATERIALIZED (SELECT * FROM muon_kv WHERE ${inner} ${isList ? `LIMIT ${TRY.condition}` : ""})
    SELECT few, page.* FROM (SELECT count(*) < ${TRY.condition} AS few FROM met) counted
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
