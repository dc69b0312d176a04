/**
 * Translates searches to SQL. Values become parameters. Names become literals, because an index on an expression is
 * used only for an identical expression.
 *
 * @module
 */

import { isFieldName, isName } from "../names.ts";
import type { DbCondition, DbFilter, DbItem, DbQuery, DbValue } from "../db.ts";

/** The bounds of a range: two numbers, or a string with an optional upper bound. */
type Range = { readonly from: number | string; readonly to?: number | string | undefined };

/** How many rows a search reads for each value in a list condition before it also tries the index of its order. */
const ROWS_PER_VALUE = 8;

/** The parts of the SQL that differ between databases. */
export interface SqlSearchDialect {
  /** Returns the SQL expressions by which a field is compared, as {@link DbValue} describes. */
  field(name: string): readonly string[];
  /** Returns the parameters that represent a value in a comparison with a field's expressions. */
  value(value: DbValue): readonly (string | number)[];
  /** Returns the SQL condition that a list contains an item. `bind` adds a parameter, and returns its placeholder. */
  has(item: DbItem, bind: (parameter: string | number) => string): string;
  /** Returns the placeholder of a parameter, or its literal. Positions begin at 1. */
  placeholder(position: number, value: string | number): string;
  /** Returns the SQL condition for a range whose ends have the same type. @default {a comparison with each end} */
  range?(columns: readonly string[], range: Range, bind: (parameter: string | number) => string): string;
  /**
   * Returns the SQL condition that a field has one of several values.
   * @default {`IN`, with the parameters of each value}
   */
  among?(columns: readonly string[], values: readonly DbValue[], bind: (parameter: string) => string): string;
  /** The name of the key column. @default {"key"} */
  readonly key?: string;
  /**
   * Whether an index can serve a row value comparison, such as `(a, b) > (1, 2)`. If not, each field must be a single
   * expression. @default {true}
   */
  readonly comparesRows?: boolean;
}

/**
 * Returns the SQL condition that a key belongs to a table. The upper bound ends in `0`, which is the character after
 * `/`.
 */
export function keyInTableSql(table: string, key = "key"): string {
  if (!isName(table)) throw new TypeError(`Invalid name of a table: ${JSON.stringify(table)}`);
  return `${key} >= '${table}/' AND ${key} < '${table}0'`;
}

/** Whether a condition is an `in` with more than one value. */
export function isMultiValueCondition(
  condition: DbCondition,
): condition is Extract<DbCondition, { in: unknown }> {
  return "in" in condition && condition.in.length > 1;
}

/**
 * Returns how many rows a search reads along the index of its only indexed condition before it also tries the index of
 * its order. Each value in a list usually matches a few rows, and the index of the order would read many other rows
 * between them.
 */
export function headStartRowsOf(condition: DbCondition, { offset = 0, limit = 0 }: Partial<DbQuery>): number {
  return isMultiValueCondition(condition) ? ROWS_PER_VALUE * condition.in.length + offset + limit : 0;
}

/** Validates the name of a field, and returns its SQL expressions. */
export function fieldExpressionsOf(dialect: SqlSearchDialect, field: string): readonly string[] {
  checkField(field);
  return dialect.field(field);
}

function checkField(field: string): void {
  if (!isFieldName(field)) throw new TypeError(`Invalid name of a field: ${JSON.stringify(field)}`);
}

/** Returns the part of a `SELECT` after `WHERE`, and its parameters. If the search has a `limit`, the SQL also sorts. */
export function searchSql(
  dialect: SqlSearchDialect,
  { table, where, has = [], order, after, offset, limit }: DbFilter & Partial<DbQuery>,
): { readonly sql: string; readonly parameters: (string | number)[] } {
  const { key = "key", comparesRows = true } = dialect;
  const parameters: (string | number)[] = [];
  const bindTuple = (values: readonly (string | number)[]) =>
    `(${values.map((value) => dialect.placeholder(parameters.push(value), value)).join()})`;
  const bind = (value: DbValue) => bindTuple(dialect.value(value));
  const conditions = [keyInTableSql(table, key)];
  const sortColumns = order === undefined ? [] : fieldExpressionsOf(dialect, order.field);
  if (after !== undefined) {
    const afterOperator = order?.descending ? "<" : ">";
    // This condition is logically redundant, but SQLite does not seek in an expression index for a row value
    // comparison.
    if (order !== undefined) {
      conditions.push(`(${sortColumns.join()}) ${afterOperator}= ${bind(after.value)}`);
    }
    const position = [...order === undefined ? [] : dialect.value(after.value), after.key];
    conditions.push(
      comparesRows || order === undefined
        ? `(${[...sortColumns, key].join()}) ${afterOperator} ${bindTuple(position)}`
        : `(${sortColumns[0]} ${afterOperator} ${bind(after.value)} OR ${sortColumns[0]} = ${
          bind(after.value)
        } ` +
          `AND ${key} ${afterOperator} ${bindTuple([after.key])})`,
    );
  }
  for (const condition of where) {
    const field = `(${fieldExpressionsOf(dialect, condition.field).join()})`;
    if (dialect.among !== undefined && isMultiValueCondition(condition)) {
      conditions.push(
        dialect.among(dialect.field(condition.field), condition.in, (list) => bindTuple([list])),
      );
      continue;
    }
    if ("in" in condition) {
      conditions.push(condition.in.length === 0 ? "1 = 0" : `${field} IN (${condition.in.map(bind).join()})`);
      continue;
    }
    if (dialect.range !== undefined && typeof condition.from === typeof (condition.to ?? "")) {
      conditions.push(dialect.range(dialect.field(condition.field), condition, (end) => bindTuple([end])));
      continue;
    }
    conditions.push(`${field} >= ${bind(condition.from)}`);
    if (condition.to !== undefined) conditions.push(`${field} <= ${bind(condition.to)}`);
  }
  for (const item of has) {
    checkField(item.field);
    conditions.push(`(${dialect.has(item, (parameter) => bindTuple([parameter]))})`);
  }
  const offsetClause = offset ? ` OFFSET ${Number(offset)}` : "";
  const orderBy = [...sortColumns, key].map((column) => order?.descending ? `${column} DESC` : column);
  const pageClause = limit === undefined
    ? ""
    : ` ORDER BY ${orderBy.join()} LIMIT ${Number(limit)}${offsetClause}`;
  return { sql: conditions.join(" AND ") + pageClause, parameters };
}
