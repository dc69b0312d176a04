/**
 * The parts of an index that a search of the store `sqlite` reads, and their SQL.
 *
 * @module
 */

import type { IndexRange } from "./compound_index.ts";
import type { DbCondition, DbItem, DbValue } from "./db.ts";
import { compare } from "./memory_search.ts";
import { inTable } from "./sql_search.ts";
import { amongSql, equalColumns, type Index } from "./sqlite_index.ts";

/** A field's value in SQL, where `null` is minus infinity. */
export type Value = string | number;

/** Entries that follow each other in an index. SQLite can seek to the start of each of these forms. */
export type Range =
  /** Those with one value, after a key. Without a value: those of the table. */
  | { readonly is: Value | undefined; readonly after?: string | undefined }
  /** Those with one of several values, each after a key. */
  | { readonly among: readonly DbValue[]; readonly after?: string | undefined }
  /** Those between two values, in the direction of reading. */
  | { readonly first: Value | undefined; readonly last: Value | undefined; readonly withoutFirst?: boolean }
  /** Those of an index of several fields. */
  | IndexRange;

/** Returns the ranges that meet a condition, in the order of reading. Without one, that is the whole index. */
export function rangesOf(condition: DbCondition | DbItem | undefined, descending: boolean): Range[] {
  if (condition !== undefined && "item" in condition) return [{ is: condition.item }];
  if (condition !== undefined && "in" in condition) {
    const values = [...new Set(condition.in)];
    return values.length > 1 ? [{ among: values }] : values.map((value) => ({ is: value ?? -Infinity }));
  }
  const { from, to } = condition ?? {};
  return [descending ? { first: to, last: from } : { first: from, last: to }];
}

/** Returns what follows a position in a range. */
export function rest(
  range: Range,
  { key, value }: { readonly key: string; readonly value: Value },
  descending: boolean,
): Range[] {
  if ("equal" in range) return [{ ...range, first: value, afterKey: key }];
  /** Above 0 if the position is beyond `other`. */
  const beyond = (other: DbValue) => (descending ? -1 : 1) * compare(value, other ?? -Infinity);
  const same = { is: value, after: key };
  if ("among" in range) {
    const later = { ...range, among: range.among.filter((other) => beyond(other) < 0) };
    return range.among.some((other) => beyond(other) === 0) ? [same, later] : [later];
  }
  const [first, last] = "is" in range ? [range.is, range.is] : [range.first, range.last];
  if (first !== undefined && beyond(first) < 0) return [range];
  if (last !== undefined && beyond(last) > 0) return [];
  return "is" in range ? [same] : [same, { first: value, last, withoutFirst: true }];
}

/** Returns the part of a `SELECT` after `WHERE` that reads a range in order. */
export function rangeSql(
  range: Range,
  { table, index, descending }: {
    readonly table: string;
    readonly index: Index | undefined;
    readonly descending: boolean;
  },
): { readonly sql: string; readonly values: readonly Value[] } {
  const [after, before, direction] = descending ? ["<", ">", " DESC"] : [">", "<", ""];
  if ("equal" in range) return compoundRangeSql(range, descending);
  const field = index?.field;
  const terms: [string, Value | undefined][] = "is" in range
    ? [[`${field} = ?`, range.is], [`key ${after} ?`, range.after]]
    : "among" in range
    ? [[amongSql(field!, "?"), JSON.stringify(range.among)], [`key ${after} ?`, range.after]]
    : [[`${field} ${after}${range.withoutFirst ? "" : "="} ?`, range.first], [
      `${field} ${before}= ?`,
      range.last,
    ]];
  const given = terms.filter((term): term is [string, Value] => term[1] !== undefined);
  // The table's bounds come last: of two on the same side, SQLite seeks by the first.
  const conditions = [...given.map(([sql]) => sql), inTable(table)].join(" AND ");
  const by = "is" in range ? `key${direction}` : `${field}${direction}, key${direction}`;
  return { sql: `${conditions} ORDER BY ${by}`, values: given.map(([, value]) => value) };
}

function compoundRangeSql(
  { equal, first, afterKey, last }: IndexRange,
  descending: boolean,
): { readonly sql: string; readonly values: readonly Value[] } {
  const [after, before, direction] = descending ? ["<", ">", " DESC"] : [">", "<", ""];
  const conditions = equalColumns(equal).map((column) => `${column} = ?`);
  if (afterKey !== undefined) conditions.push(`(field, key) ${after} (?, ?)`);
  else if (first !== undefined) conditions.push(`field ${after}= ?`);
  if (last !== undefined) conditions.push(`field ${before}= ?`);
  return {
    sql: `${conditions.join(" AND ")} ORDER BY field${direction}, key${direction}`,
    values: [...equal, first, afterKey, last].filter((value) => value !== undefined)
      .map((value) => value ?? -Infinity),
  };
}
