/**
 * Reads the rows of a table along the index of a query's order, and only those that meet a condition on the same field.
 *
 * @module
 */

import type { DbCondition, DbQuery, DbValue } from "../../../os/store/db.ts";
import { compare, rankOf } from "../../../os/store/memory_search.ts";
import { columnsOf, type Dialect, inTable, searchSql } from "../../../os/store/sql_search.ts";
import { ALIVE, DIALECT } from "./sql.ts";

/** For a field that is known to be a text. A comparison of pairs would not end the scan before the last text. */
const TEXTS: Dialect = {
  ...DIALECT,
  field: (name) => DIALECT.field(name).slice(1),
  value: (value) => [value!],
};

/** Which rows to read. */
export interface Walk extends Pick<DbQuery, "table" | "order" | "after"> {
  /** On the field of the order. Without an order, it has a single value. */
  readonly condition: DbCondition | undefined;
}

/** Returns a `SELECT` that ends after some rows of another. */
export type Limit = (select: string) => string;

/** Reads some rows of `muon_kv`. */
export interface Source {
  /** Returns the `SELECT` of all columns. */
  select(limit: Limit): string;
  /** The values of `$1`, `$2` and so on. */
  readonly parameters: readonly unknown[];
}

/**
 * Returns a limit that changes what the planner expects a statement to cost, but not how the planner reads the rows.
 *
 * The planner cannot read the inner limit. If it expected fewer rows than that, it would collect or sort them all. It then
 * expects a tenth of the table, so for millions of rows the server would compile the statement (JIT), which takes 20 to 200 ms.
 * The outer limit corrects that estimate. The constant order sorts nothing, and keeps the outer limit from the inner plan.
 */
export function limitOf(rows: number): Limit {
  return (select) =>
    `SELECT * FROM (${select} LIMIT (SELECT ${Number(rows)})) limited ORDER BY NULL::int LIMIT ${
      Number(rows)
    }`;
}

/** Returns the rows that are alive, in their order. */
export function walkOf(walk: Walk): Source {
  const { table, order, after, condition } = walk;
  if (order !== undefined && condition !== undefined && "in" in condition) {
    return byValues(walk, condition.in);
  }
  // If the planner takes the table for empty, it reads any of its indexes whole, unless a condition suits only one.
  if (order === undefined && condition === undefined) return byKeys(walk);
  const range = condition ?? { field: order!.field, from: -Infinity };
  const isText = "from" in range &&
    [range.from, range.to ?? "", after === undefined ? "" : after.value].every((end) =>
      typeof end === "string"
    );
  const where = condition === undefined && after !== undefined ? [] : [range];
  const { sql, parameters } = searchSql(isText ? TEXTS : DIALECT, { table, order, after, where, limit: 0 });
  const rank = isText ? `${columnsOf(DIALECT, range.field)[0]} = 'Infinity' AND ` : "";
  return {
    select: (limit) =>
      limit(`SELECT * FROM muon_kv WHERE ${ALIVE} AND ${rank}${sql.replace(/LIMIT 0$/, "")}`),
    parameters,
  };
}

/** Bounds that the planner cannot read rule out the indexes of fields, which are partial. */
function byKeys({ table, after }: Walk): Source {
  const select = `SELECT * FROM muon_kv WHERE ${ALIVE}
    AND key >= (SELECT $1::text) AND key < (SELECT $2::text) AND key > $3 ORDER BY key`;
  return { select: (limit) => limit(select), parameters: [`${table}/`, `${table}0`, after?.key ?? ""] };
}

/** Looks up one value after the other, because many other rows may lie between them. The join keeps the order of the list. */
function byValues({ table, order, after }: Walk, values: readonly DbValue[]): Source {
  const { field, descending } = order!;
  const inOrder = (a: DbValue, b: DbValue): number => descending ? compare(b, a) : compare(a, b);
  const left = [...new Set(values)].filter((value) =>
    after === undefined || inOrder(value, after.value) >= 0
  );
  const listed = left.sort(inOrder).map((value) => ({
    rank: String(rankOf(value)),
    text: typeof value === "string" ? value : "",
    start: value === after?.value ? after.key : descending ? `${table}0` : table,
  }));
  const beyond = descending ? "key < listed.start ORDER BY key DESC" : "key > listed.start ORDER BY key";
  const ofValue = `SELECT * FROM muon_kv WHERE ${ALIVE} AND ${inTable(table)}
    AND (${columnsOf(DIALECT, field).join()}) = (listed.rank, listed.text) AND ${beyond}`;
  return {
    select: (limit) =>
      limit(
        `SELECT one.* FROM json_to_recordset($1::text::json) AS listed(rank float8, text text, start text),
        LATERAL (${limit(ofValue)}) one`,
      ),
    parameters: [JSON.stringify(listed)],
  };
}
