/**
 * Reads the rows of a table by scanning the index of a query's sort field. The scan can be limited by a condition on
 * the same field.
 *
 * @module
 */

import type { DbCondition, DbQuery, DbValue } from "../../../os/store/db.ts";
import { compareDbValues, sortRankOf } from "../../../os/store/search.ts";
import {
  fieldExpressionsOf,
  keyInTableSql,
  searchSql,
  type SqlSearchDialect,
} from "../../../os/store/sql.ts";
import { DIALECT, IS_ALIVE_SQL } from "./sql.ts";

/**
 * The dialect for a field that is known to be a text. It compares only the text column, because a comparison of (rank,
 * text) pairs would not end the scan before the last text.
 */
const TEXT_FIELD_DIALECT: SqlSearchDialect = {
  ...DIALECT,
  field: (name) => DIALECT.field(name).slice(1),
  value: (value) => [value!],
};

/** Describes an index scan: which rows to read, and in which order. */
export interface IndexScan extends Pick<DbQuery, "table" | "order" | "after"> {
  /** A condition on the sort field. If there is no order, the condition has a single value. */
  readonly condition: DbCondition | undefined;
}

/** Wraps a `SELECT`, so that it returns only a limited number of rows. */
export type ApplyLimit = (select: string) => string;

/** A query that reads rows of `muon_kv`, to which a limit can be applied. */
export interface RowSource {
  /** Returns the `SELECT` of all columns. */
  select(limit: ApplyLimit): string;
  /** The values of `$1`, `$2` and so on. */
  readonly parameters: readonly unknown[];
}

/**
 * Returns a limit that changes the planner's cost estimate for a statement, but not the way in which the plan reads the
 * rows.
 *
 * The inner limit is hidden from the planner in a subquery: if the planner expected fewer rows than the limit, it would
 * collect or sort them all. But the planner then expects a tenth of the table, so for millions of rows the server would
 * compile the statement (JIT), which takes 20 to 200 ms. The outer limit corrects that estimate. The constant `ORDER
 * BY` sorts nothing, and keeps the outer limit from affecting the inner plan.
 */
export function limitOf(rows: number): ApplyLimit {
  return (select) =>
    `SELECT * FROM (${select} LIMIT (SELECT ${Number(rows)})) limited ORDER BY NULL::int LIMIT ${
      Number(rows)
    }`;
}

/** Returns the source that reads the live rows of a scan, in order. */
export function indexScanSourceOf(walk: IndexScan): RowSource {
  const { table, order, after, condition } = walk;
  if (order !== undefined && condition !== undefined && "in" in condition) {
    return scanByValues(walk, condition.in);
  }
  // Use a query that only the primary key can serve. If the planner believes that the table is empty, it scans any of
  // its indexes in full, unless a condition suits only one index.
  if (order === undefined && condition === undefined) return scanByKeys(walk);
  const rangeCondition = condition ?? { field: order!.field, from: -Infinity };
  const isText = "from" in rangeCondition &&
    [rangeCondition.from, rangeCondition.to ?? "", after === undefined ? "" : after.value].every((bound) =>
      typeof bound === "string"
    );
  const where = condition === undefined && after !== undefined ? [] : [rangeCondition];
  const { sql, parameters } = searchSql(isText ? TEXT_FIELD_DIALECT : DIALECT, {
    table,
    order,
    after,
    where,
    limit: 0,
  });
  const rankCondition = isText
    ? `${fieldExpressionsOf(DIALECT, rangeCondition.field)[0]} = 'Infinity' AND `
    : "";
  return {
    select: (limit) =>
      limit(`SELECT * FROM muon_kv WHERE ${IS_ALIVE_SQL} AND ${rankCondition}${sql.replace(/LIMIT 0$/, "")}`),
    parameters,
  };
}

/**
 * Returns the source that scans a table in key order. Its bounds are hidden from the planner in subqueries, which rules
 * out the partial indexes of fields.
 */
function scanByKeys({ table, after }: IndexScan): RowSource {
  const selectSql = `SELECT * FROM muon_kv WHERE ${IS_ALIVE_SQL}
    AND key >= (SELECT $1::text) AND key < (SELECT $2::text) AND key > $3 ORDER BY key`;
  return { select: (limit) => limit(selectSql), parameters: [`${table}/`, `${table}0`, after?.key ?? ""] };
}

/**
 * Returns a row source that looks up each of `values` in the index separately, because a range scan could read many
 * other rows between them. The source's join keeps the order of the values.
 */
function scanByValues({ table, order, after }: IndexScan, values: readonly DbValue[]): RowSource {
  const { field, descending } = order!;
  const compareInOrder = (a: DbValue, b: DbValue): number =>
    descending ? compareDbValues(b, a) : compareDbValues(a, b);
  const remainingValues = [...new Set(values)].filter((value) =>
    after === undefined || compareInOrder(value, after.value) >= 0
  );
  const listedValues = remainingValues.sort(compareInOrder).map((value) => ({
    rank: String(sortRankOf(value)),
    text: typeof value === "string" ? value : "",
    start: value === after?.value ? after.key : descending ? `${table}0` : table,
  }));
  const afterStartSql = descending
    ? "key < listed.start ORDER BY key DESC"
    : "key > listed.start ORDER BY key";
  const rowsOfValueSql = `SELECT * FROM muon_kv WHERE ${IS_ALIVE_SQL} AND ${keyInTableSql(table)}
    AND (${fieldExpressionsOf(DIALECT, field).join()}) = (listed.rank, listed.text) AND ${afterStartSql}`;
  return {
    select: (limit) =>
      limit(
        `SELECT one.* FROM json_to_recordset($1::text::json) AS listed(rank float8, text text, start text),
        LATERAL (${limit(rowsOfValueSql)}) one`,
      ),
    parameters: [JSON.stringify(listedValues)],
  };
}
