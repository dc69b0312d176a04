/**
 * The ranges of an index that a search of the store `sqlite` reads, and their SQL.
 *
 * @module
 */

import { compareDbValues, type IndexRange } from "../../../os/store/search.ts";
import type { DbCondition, DbItem, DbValue } from "../../../os/store/db.ts";
import { keyInTableSql } from "../../../os/store/sql.ts";
import { amongSql, leadingColumnNames, type SqliteIndex } from "./indexes.ts";

/** A field's value in SQL, where `null` is minus infinity. */
export type SqliteFieldValue = string | number;

/** A range of consecutive entries in an index. SQLite can seek to the start of each of these variants. */
export type SqliteIndexRange =
  /** The entries with one value, after a key. Without a value, all entries of the table. */
  | { readonly is: SqliteFieldValue | undefined; readonly after?: string | undefined }
  /** The entries with any of several values, each after a key. */
  | { readonly among: readonly DbValue[]; readonly after?: string | undefined }
  /** The entries between two values, in the direction of reading. */
  | {
    readonly first: SqliteFieldValue | undefined;
    readonly last: SqliteFieldValue | undefined;
    readonly withoutFirst?: boolean;
  }
  /** A range of a compound index. */
  | IndexRange;

/** Returns the ranges that meet a condition, in the order of reading. Without a condition, returns the whole index. */
export function indexRangesOf(
  condition: DbCondition | DbItem | undefined,
  descending: boolean,
): SqliteIndexRange[] {
  if (condition !== undefined && "item" in condition) return [{ is: condition.item }];
  if (condition !== undefined && "in" in condition) {
    const values = [...new Set(condition.in)];
    return values.length > 1 ? [{ among: values }] : values.map((value) => ({ is: value ?? -Infinity }));
  }
  const { from, to } = (condition ?? {}) as Partial<Exclude<DbCondition, { readonly in: unknown }>>;
  return [descending ? { first: to, last: from } : { first: from, last: to }];
}

/** Returns the parts of a range that follow a position. */
export function rangesAfter(
  range: SqliteIndexRange,
  { key, value }: { readonly key: string; readonly value: SqliteFieldValue },
  descending: boolean,
): SqliteIndexRange[] {
  if ("equal" in range) return [{ ...range, first: value, afterKey: key }];
  /**
   * Compares the position with `other` in the direction of reading. The result is above 0 if the position comes after
   * `other`.
   */
  const comparePositionTo = (other: DbValue) =>
    (descending ? -1 : 1) * compareDbValues(value, other ?? -Infinity);
  const sameValueRange = { is: value, after: key };
  if ("among" in range) {
    const laterValuesRange = { ...range, among: range.among.filter((other) => comparePositionTo(other) < 0) };
    return range.among.some((other) => comparePositionTo(other) === 0)
      ? [sameValueRange, laterValuesRange]
      : [laterValuesRange];
  }
  const [firstValue, lastValue] = "is" in range ? [range.is, range.is] : [range.first, range.last];
  if (firstValue !== undefined && comparePositionTo(firstValue) < 0) return [range];
  if (lastValue !== undefined && comparePositionTo(lastValue) > 0) return [];
  return "is" in range
    ? [sameValueRange]
    : [sameValueRange, { first: value, last: lastValue, withoutFirst: true }];
}

/** Returns the part of a `SELECT` after `WHERE` that reads a range in order. */
export function rangeSql(
  range: SqliteIndexRange,
  { table, index, descending }: {
    readonly table: string;
    readonly index: SqliteIndex | undefined;
    readonly descending: boolean;
  },
): { readonly sql: string; readonly values: readonly SqliteFieldValue[] } {
  const [afterOperator, beforeOperator, direction] = descending ? ["<", ">", " DESC"] : [">", "<", ""];
  if ("equal" in range) return compoundRangeSql(range, descending);
  const field = index?.field;
  const terms: [string, SqliteFieldValue | undefined][] = "is" in range
    ? [[`${field} = ?`, range.is], [`key ${afterOperator} ?`, range.after]]
    : "among" in range
    ? [[amongSql(field!, "?"), JSON.stringify(range.among)], [`key ${afterOperator} ?`, range.after]]
    : [[`${field} ${afterOperator}${range.withoutFirst ? "" : "="} ?`, range.first], [
      `${field} ${beforeOperator}= ?`,
      range.last,
    ]];
  const boundTerms = terms.filter((term): term is [string, SqliteFieldValue] => term[1] !== undefined);
  // Put the table's bounds last, because of two bounds on the same side, SQLite seeks by the first.
  const conditions = [...boundTerms.map(([sql]) => sql), keyInTableSql(table)].join(" AND ");
  const orderBy = "is" in range ? `key${direction}` : `${field}${direction}, key${direction}`;
  return { sql: `${conditions} ORDER BY ${orderBy}`, values: boundTerms.map(([, value]) => value) };
}

function compoundRangeSql(
  { equal, first, afterKey, last }: IndexRange,
  descending: boolean,
): { readonly sql: string; readonly values: readonly SqliteFieldValue[] } {
  const [afterOperator, beforeOperator, direction] = descending ? ["<", ">", " DESC"] : [">", "<", ""];
  const conditions = leadingColumnNames(equal).map((column) => `${column} = ?`);
  if (afterKey !== undefined) conditions.push(`(field, key) ${afterOperator} (?, ?)`);
  else if (first !== undefined) conditions.push(`field ${afterOperator}= ?`);
  if (last !== undefined) conditions.push(`field ${beforeOperator}= ?`);
  return {
    sql: `${conditions.join(" AND ")} ORDER BY field${direction}, key${direction}`,
    values: [...equal, first, afterKey, last].filter((value) => value !== undefined)
      .map((value) => value ?? -Infinity),
  };
}
