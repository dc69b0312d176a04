/**
 * Translates searches to SQL. Values become parameters. Names are literals, because an index on an expression is used
 * only for the same expression.
 *
 * @module
 */

import { isField, isName } from "./names.ts";
import type { DbCondition, DbFilter, DbItem, DbQuery, DbValue } from "./db.ts";

/** Two numbers, or a text and perhaps another. */
type Range = { readonly from: number | string; readonly to?: number | string | undefined };

/** How many rows a search reads for each value of a list before it tries the index of its order. */
const ROWS_PER_VALUE = 8;

/** What differs between databases. */
export interface Dialect {
  /** Returns the expressions that compare a field as {@link DbValue} describes. */
  field(name: string): readonly string[];
  /** Returns the parameters that are compared with these expressions. */
  value(value: DbValue): readonly (string | number)[];
  /** Returns the condition for an item of a list. `bind` returns the placeholder of a new parameter. */
  has(item: DbItem, bind: (parameter: string | number) => string): string;
  /** Returns the placeholder of a parameter, or its literal. Positions begin at 1. */
  placeholder(position: number, value: string | number): string;
  /** Returns the condition for a range whose ends have one type. @default {a comparison with each end} */
  range?(columns: readonly string[], range: Range, bind: (parameter: string | number) => string): string;
  /** Returns the condition for a list of several values. @default {`IN`, with the parameters of each value} */
  among?(columns: readonly string[], values: readonly DbValue[], bind: (parameter: string) => string): string;
  /** The column of the keys. @default {"key"} */
  readonly key?: string;
  /** Whether an index serves a comparison of rows, as `(a, b) > (1, 2)`. If not, a field is one expression. @default {true} */
  readonly comparesRows?: boolean;
}

/** Returns the condition for the keys of a table. `0` follows `/`. */
export function inTable(table: string, key = "key"): string {
  if (!isName(table)) throw new TypeError(`Invalid name of a table: ${JSON.stringify(table)}`);
  return `${key} >= '${table}/' AND ${key} < '${table}0'`;
}

/** Whether a condition lists several values. */
export function isList(condition: DbCondition): condition is Extract<DbCondition, { in: unknown }> {
  return "in" in condition && condition.in.length > 1;
}

/**
 * Returns how many rows a search reads along the index of its only indexed condition before it tries the index of its order.
 * Most lists name a few rows with each value, and the index of the order would read many others between those.
 */
export function headStartOf(condition: DbCondition, { offset = 0, limit = 0 }: Partial<DbQuery>): number {
  return isList(condition) ? ROWS_PER_VALUE * condition.in.length + offset + limit : 0;
}

/** Returns the expressions of a field. */
export function columnsOf(dialect: Dialect, field: string): readonly string[] {
  checkField(field);
  return dialect.field(field);
}

function checkField(field: string): void {
  if (!isField(field)) throw new TypeError(`Invalid name of a field: ${JSON.stringify(field)}`);
}

/** Returns the part of a `SELECT` after `WHERE`, and its parameters. With a `limit`, it also sorts. */
export function searchSql(
  dialect: Dialect,
  { table, where, has = [], order, after, offset, limit }: DbFilter & Partial<DbQuery>,
): { readonly sql: string; readonly parameters: (string | number)[] } {
  const { key = "key", comparesRows = true } = dialect;
  const parameters: (string | number)[] = [];
  const row = (values: readonly (string | number)[]) =>
    `(${values.map((value) => dialect.placeholder(parameters.push(value), value)).join()})`;
  const bind = (value: DbValue) => row(dialect.value(value));
  const conditions = [inTable(table, key)];
  const sorted = order === undefined ? [] : columnsOf(dialect, order.field);
  if (after !== undefined) {
    const beyond = order?.descending ? "<" : ">";
    // Redundant, but SQLite does not seek in an index on an expression for a comparison of rows.
    if (order !== undefined) conditions.push(`(${sorted.join()}) ${beyond}= ${bind(after.value)}`);
    const position = [...order === undefined ? [] : dialect.value(after.value), after.key];
    conditions.push(
      comparesRows || order === undefined
        ? `(${[...sorted, key].join()}) ${beyond} ${row(position)}`
        : `(${sorted[0]} ${beyond} ${bind(after.value)} OR ${sorted[0]} = ${bind(after.value)} ` +
          `AND ${key} ${beyond} ${row([after.key])})`,
    );
  }
  for (const condition of where) {
    const field = `(${columnsOf(dialect, condition.field).join()})`;
    if (dialect.among !== undefined && isList(condition)) {
      conditions.push(dialect.among(dialect.field(condition.field), condition.in, (list) => row([list])));
      continue;
    }
    if ("in" in condition) {
      conditions.push(condition.in.length === 0 ? "1 = 0" : `${field} IN (${condition.in.map(bind).join()})`);
      continue;
    }
    if (dialect.range !== undefined && typeof condition.from === typeof (condition.to ?? "")) {
      conditions.push(dialect.range(dialect.field(condition.field), condition, (end) => row([end])));
      continue;
    }
    conditions.push(`${field} >= ${bind(condition.from)}`);
    if (condition.to !== undefined) conditions.push(`${field} <= ${bind(condition.to)}`);
  }
  for (const item of has) {
    checkField(item.field);
    conditions.push(`(${dialect.has(item, (parameter) => row([parameter]))})`);
  }
  const skip = offset ? ` OFFSET ${Number(offset)}` : "";
  const by = [...sorted, key].map((column) => order?.descending ? `${column} DESC` : column);
  const page = limit === undefined ? "" : ` ORDER BY ${by.join()} LIMIT ${Number(limit)}${skip}`;
  return { sql: conditions.join(" AND ") + page, parameters };
}
