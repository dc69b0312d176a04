/**
 * Searches and indexes of the `mysql` store.
 *
 * Searches do not use JSON functions, because those of MySQL and MariaDB differ, and fail on deeply nested values.
 * Instead, each row has the column `fields`. For each searchable field, it contains a NUL, the field's name, `=`, and a
 * text that sorts in the same order as the field's value.
 *
 * @module
 */

import type { MysqlClient } from "../client/mysql.ts";
import { codeOf } from "../client/errors.ts";
import { literal } from "../client/literal.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { looseText, toHex, utf8 } from "../../../runtime/base/util/bytes.ts";
import { sha256 } from "../../../runtime/base/util/sha256.ts";
import {
  compoundFieldsOf,
  type IndexPlan,
  indexPlansFor,
  type IndexRange,
} from "../../../os/store/search.ts";
import type { DbCondition, DbFilter, DbQuery, DbValue } from "../../../os/store/db.ts";
import {
  headStartRowsOf,
  isMultiValueCondition,
  keyInTableSql,
  searchSql,
  sortableText,
  type SqlSearchDialect,
} from "../../../os/store/sql.ts";
import type { KvOptions } from "../../../os/store/kv.ts";
import { jsonSubstringsOf } from "../../../os/store/driver.ts";
import { isFieldName } from "../../../os/store/names.ts";
import type { Alterations } from "./alterations.ts";
import { IS_ALIVE_SQL, KEY_COLUMN } from "./table.ts";

/**
 * How many leading bytes of a field are indexed and used for sorting. This is more than the longest text that a table
 * allows in an indexed field.
 */
const INDEXED_PREFIX_BYTES = 1_026;
/**
 * The limits for counting the entries of each candidate index: the limit in the first round, the factor by which it
 * grows in each round, and the limit at which an ordered page stops counting.
 */
const PLAN_COUNT_LIMITS = { first: 256, growth: 4, ordered: 4_096 } as const;

/** Encodes a value as a text without NUL, whose UTF-8 bytes sort in the same order as the values. */
function toSortableText(value: DbValue): string {
  return sortableText(
    typeof value === "string" ? value.replaceAll("\x01", "\x01\x02").replaceAll("\0", "\x01\x01") : value,
  );
}

/** Whether a value is short enough to be indexed without truncation. */
function isFullyIndexed(value: DbValue): boolean {
  return utf8(toSortableText(value)).length < INDEXED_PREFIX_BYTES;
}

/** Whether all values of a condition are short enough that an index alone can decide the condition. */
function fitsIndex(condition: DbCondition): boolean {
  const values = "in" in condition ? condition.in : [condition.from, condition.to ?? null];
  return values.every(isFullyIndexed);
}

/**
 * Returns the SQL condition for a range of a compound index. The index's column holds the SHA-256 of each field but the
 * last, followed by the beginning of the last field. Hashes are needed because an index may have only 3,072 bytes, of
 * which the key takes half.
 */
function rangeSql(column: string, { equal, first, afterKey, last }: IndexRange, descending: boolean): string {
  const hashPrefixHex = equal.map((value) => toHex(sha256(utf8(toSortableText(value))))).join("");
  const [beyondOperator, upToOperator] = descending ? ["<", ">="] : [">", "<="];
  // The text `t` sorts after every encoded value, so it serves as an open upper bound.
  const boundSql = (value: DbValue | undefined, openBound: string): string =>
    `X'${hashPrefixHex}${toHex(utf8(value === undefined ? openBound : toSortableText(value)))}'`;
  const [startBoundSql, endBoundSql] = [
    boundSql(first, descending ? "t" : ""),
    boundSql(last, descending ? "" : "t"),
  ];
  const cursor = afterKey === undefined
    ? ""
    : ` AND (${column} ${beyondOperator} ${startBoundSql} OR ${column} = ${startBoundSql} AND ${KEY_COLUMN} ${beyondOperator} ${
      literal(afterKey)
    })`;
  return `${column} ${beyondOperator}= ${startBoundSql} AND ${column} ${upToOperator} ${endBoundSql}${cursor}`;
}

/** Returns the content of the column `fields` for a value, or `null` if the value is not a JSON object. */
export function fieldsOf(value: Uint8Array): string | null {
  if (value.find((byte) => byte > 0x20) !== 0x7b) return null;
  let fields = "";
  try {
    for (const [name, part] of Object.entries<DbValue | boolean>(JSON.parse(looseText(value)))) {
      if (typeof part === "object" || !isFieldName(name)) continue;
      fields += `\0${name}=${toSortableText(typeof part === "boolean" ? Number(part) : part)}`;
    }
  } catch {
    return null;
  }
  return fields;
}

/**
 * Returns the SQL expression that extracts a field from the column `fields`. The result is empty for a missing field:
 * the inner function then returns the whole column, and the outer function returns what precedes its first NUL.
 */
export function fieldExpressionOf(field: string): string {
  const textAfterFieldNameSql = `SUBSTRING_INDEX(COALESCE(fields, X''), ${literal(`\0${field}=`)}, -1)`;
  return `SUBSTRING_INDEX(${textAfterFieldNameSql}, X'00', 1)`;
}

/** The input of a search: a filter, optionally with the order and paging of a query. */
export interface MysqlSearchQuery extends DbFilter, Partial<Omit<DbQuery, keyof DbFilter>> {
  /** The SQL condition that selects entries by their state, such as live or expired. @default {those that are alive} */
  readonly state?: string;
}

/** The searches and indexes of one store. */
export class MysqlSearch {
  readonly #table: string;
  readonly #reader: MysqlClient<unknown>;
  readonly #alterations: Alterations;
  /** The generated columns that are known to have an index, by `table/field`. */
  readonly #indexedColumns = new Map<string, string>();

  constructor(table: string, reader: MysqlClient<unknown>, alterations: Alterations) {
    this.#table = table;
    this.#reader = reader;
    this.#alterations = alterations;
  }

  /**
   * Returns the given columns of the matching entries. With a `has` condition, the results are only candidates, which
   * the caller must check.
   */
  async select<Row>(
    columns: string,
    search: MysqlSearchQuery,
    options?: KvOptions,
  ): Promise<Row[]> {
    const selectFrom = (source: string) =>
      this.#reader.run(
        (query) => query<Row[]>(`SELECT ${columns} FROM ${source} WHERE ${this.#whereSql(search)}`),
        options,
      );
    const run = async () => {
      const plan = await this.#shortestPlan(search, options);
      if (plan !== undefined) return await this.#selectWithPlan<Row>(plan, { columns, search }, options);
      const indexName = await this.#indexOfRareList(search, options);
      if (indexName !== undefined) return await selectFrom(`${this.#table} FORCE INDEX (${indexName})`);
      const leadingRowsSource = this.#leadingRowsSource(search);
      const page = leadingRowsSource === undefined ? undefined : await selectFrom(leadingRowsSource);
      return page !== undefined && page.length === search.limit
        ? page
        : await selectFrom(this.#defaultSource(search));
    };
    try {
      return await run();
    } catch (error) {
      // If a column or an index is unknown, forget the cached indexes and retry: the table was restored without that
      // index.
      if (!/^(1054|1176)$/.test(codeOf(Object(error).cause))) throw error;
      this.#indexedColumns.clear();
      return await run();
    }
  }

  /**
   * Creates the index of a field or of several fields, unless it exists. Writes go on meanwhile.
   *
   * @throws {MuonError} `failed_precondition`, with the SQL for the owner, if this account may not alter the table.
   */
  async index(table: string, field: string): Promise<void> {
    const id = `${table}/${field}`;
    // Name the index by a hash, because a name may have at most 64 characters and is case-insensitive.
    const [indexRow] = await this.#reader.run((query) =>
      query<{ name: string; built: number }[]>(
        `SELECT name, EXISTS (SELECT 1 FROM information_schema.statistics WHERE table_schema = DATABASE()
          AND table_name = '${this.#table}' AND BINARY index_name = name) AS built
        FROM (SELECT CONCAT('f_', LEFT(SHA2(${literal(id)}, 256), 24)) AS name) named`,
      )
    );
    const { name, built: isBuilt } = indexRow!;
    if (!isBuilt) {
      this.#indexedColumns.delete(id);
      const fields = compoundFieldsOf(field) ?? [field];
      const hashSqlExpressions = fields.slice(0, -1).map((part) =>
        `UNHEX(SHA2(${fieldExpressionOf(part)}, 256))`
      );
      const lastFieldSql = `LEFT(${fieldExpressionOf(fields.at(-1)!)}, ${INDEXED_PREFIX_BYTES})`;
      const indexedValueSql = hashSqlExpressions.length === 0
        ? lastFieldSql
        : `CONCAT(${hashSqlExpressions.join()}, ${lastFieldSql})`;
      const columnValueSql = `IF(${keyInTableSql(table, KEY_COLUMN)}, ${indexedValueSql}, NULL)`;
      await this.#runAlterations([
        `ALTER TABLE ${this.#table} ADD COLUMN ${name} VARBINARY(${
          32 * hashSqlExpressions.length + INDEXED_PREFIX_BYTES
        }) AS (${columnValueSql}) VIRTUAL`,
        `ALTER TABLE ${this.#table} ADD INDEX ${name} (${name}, ${KEY_COLUMN}) COMMENT '${id}', LOCK = NONE`,
      ]);
    }
    this.#indexedColumns.set(id, name);
  }

  #compoundIndexes(table: string): (readonly string[])[] {
    return [...this.#indexedColumns.keys()].filter((id) => id.startsWith(`${table}/`))
      .map((id) => compoundFieldsOf(id.slice(table.length + 1))).filter((fields) => fields !== undefined);
  }

  /**
   * Returns the index plan whose ranges have the fewest entries. If all plans have thousands of entries, returns the
   * plan that decides the most conditions, provided that it is ordered and can therefore stop at the end of the page.
   */
  async #shortestPlan(search: MysqlSearchQuery, options?: KvOptions): Promise<IndexPlan | undefined> {
    const plans = indexPlansFor(this.#compoundIndexes(search.table), search, { isWhole: isFullyIndexed })
      .sort((a, b) => a.rest.length - b.rest.length);
    // Skip the counting if the first plan decides every condition that any other plan decides, because it then has the
    // fewest entries.
    const [firstPlan] = plans;
    if (plans.every(({ rest }) => firstPlan!.rest.every((condition) => rest.includes(condition)))) {
      return firstPlan;
    }
    for (let maxEntries: number = PLAN_COUNT_LIMITS.first;; maxEntries *= PLAN_COUNT_LIMITS.growth) {
      const countQueries = plans.map((plan) => {
        const { index, conditions } = this.#rangesOf(plan, search.table);
        return `SELECT COUNT(*) AS n FROM (SELECT 1 FROM ${this.#table} FORCE INDEX (${index})
          WHERE ${conditions.join(" OR ")} LIMIT ${maxEntries}) entries`;
      });
      const selectSql = `SELECT ${countQueries.map((count, at) => `(${count}) AS n${at}`).join()}`;
      const [countsRow] = await this.#reader.run(
        (query) => query<Record<string, unknown>[]>(selectSql),
        options,
      );
      const rowCounts = plans.map((_, at) => Number(countsRow![`n${at}`]));
      const smallestRowCount = Math.min(...rowCounts);
      if (smallestRowCount < maxEntries) return plans[rowCounts.indexOf(smallestRowCount)];
      if (firstPlan!.isOrdered && maxEntries >= PLAN_COUNT_LIMITS.ordered) return firstPlan;
    }
  }

  /** Returns the name of a plan's index, and the condition for each of its ranges. */
  #rangesOf(
    { fields, ranges, descending }: IndexPlan,
    table: string,
  ): { readonly index: string; readonly conditions: readonly string[] } {
    const indexName = this.#indexedColumns.get(`${table}/${fields.join()}`)!;
    const conditions = ranges.map((range) => rangeSql(indexName, range, descending));
    return { index: indexName, conditions: conditions.length === 0 ? ["FALSE"] : conditions };
  }

  /**
   * Selects rows through the ranges of a compound index. From each ordered range, it reads only as many rows as the
   * page may need.
   */
  #selectWithPlan<Row>(
    plan: IndexPlan,
    { columns, search }: { readonly columns: string; readonly search: MysqlSearchQuery },
    options?: KvOptions,
  ): Promise<Row[]> {
    const { table, has, state, offset = 0, limit = 0 } = search;
    const { isOrdered, descending, rest } = plan;
    const { index, conditions } = this.#rangesOf(plan, table);
    const direction = descending ? " DESC" : "";
    const filterSql = this.#whereSql({ table, where: rest, has, ...state && { state } });
    const pageSqlOf = (condition: string): string =>
      `(SELECT ${KEY_COLUMN} AS next_key FROM ${this.#table} FORCE INDEX (${index}) WHERE ${condition} AND ${filterSql}
        ORDER BY ${index}${direction}, ${KEY_COLUMN}${direction} LIMIT ${offset + limit})`;
    // For an unordered plan, force no index, so that the server chooses between this index and the indexes of the other
    // conditions.
    const sql = isOrdered
      ? `(${conditions.map(pageSqlOf).join(" UNION ALL ")}) next_keys
        STRAIGHT_JOIN ${this.#table} FORCE INDEX (PRIMARY) ON ${KEY_COLUMN} = next_key WHERE ${
        this.#whereSql({ ...search, where: [] })
      }`
      : `${this.#table} WHERE (${conditions.join(" OR ")}) AND ${this.#whereSql({ ...search, where: rest })}`;
    return this.#reader.run((query) => query<Row[]>(`SELECT ${columns} FROM ${sql}`), options);
  }

  /**
   * Returns the index to force for a page that is filtered by a list of values, if that index has few entries for these
   * values. Otherwise, the server may scan the index of the sort order, expecting to find enough matches early. If the
   * matches are the newest rows, that scan reads the whole table.
   */
  async #indexOfRareList(search: MysqlSearchQuery, options?: KvOptions): Promise<string | undefined> {
    const { table, where, order, limit } = search;
    if (limit === undefined || order !== undefined && !this.#indexedColumns.has(`${table}/${order.field}`)) {
      return undefined;
    }
    const [indexedCondition, secondIndexedCondition] = where.filter(({ field }) =>
      this.#indexedColumns.has(`${table}/${field}`)
    );
    if (
      indexedCondition === undefined || secondIndexedCondition !== undefined ||
      !isMultiValueCondition(indexedCondition) ||
      !fitsIndex(indexedCondition)
    ) return undefined;
    const [indexName, maxEntries] = [
      this.#indexedColumns.get(`${table}/${indexedCondition.field}`),
      headStartRowsOf(indexedCondition, search),
    ];
    const excessEntrySql = `SELECT 1 FROM ${this.#table} FORCE INDEX (${indexName})
      WHERE ${
      this.#whereSql({ table, where: [indexedCondition], state: "TRUE" })
    } LIMIT 1 OFFSET ${maxEntries}`;
    const excessRows = await this.#reader.run((query) => query<unknown[]>(excessEntrySql), options);
    return excessRows.length === 0 ? indexName : undefined;
  }

  /**
   * Returns a `FROM` source with just the first rows in the query's order: enough to fill the page if half of them
   * match. For a page with a large offset, MariaDB would otherwise sort all rows that meet a condition, even if nearly
   * all do.
   */
  #leadingRowsSource({ table, where, order, after, offset, limit }: MysqlSearchQuery): string | undefined {
    const orderIndexName = order && this.#indexedColumns.get(`${table}/${order.field}`);
    const orderFieldConditions = where.filter(({ field }) => field === order?.field);
    if (
      orderIndexName === undefined || !offset || limit === undefined ||
      orderFieldConditions.length === where.length
    ) {
      return undefined;
    }
    const leadingRowsSql = this.#whereSql({
      table,
      where: orderFieldConditions,
      order,
      after,
      limit: 2 * (offset + limit),
      state: "TRUE",
    });
    return `(SELECT ${KEY_COLUMN} AS next_key FROM ${this.#table} FORCE INDEX (${orderIndexName}) WHERE ${leadingRowsSql}) next_keys
      STRAIGHT_JOIN ${this.#table} FORCE INDEX (PRIMARY) ON ${KEY_COLUMN} = next_key`;
  }

  /**
   * Returns the `FROM` source, and forces the field's index for a later page of a search for a single value. Otherwise,
   * MariaDB would read each page starting from the first row with that value.
   */
  #defaultSource({ table, where, order, after }: DbFilter & Partial<DbQuery>): string {
    const [indexedCondition, secondIndexedCondition] = where.filter(({ field }) =>
      this.#indexedColumns.has(`${table}/${field}`)
    );
    const shouldForceIndex = after && !order && indexedCondition && !secondIndexedCondition &&
      "in" in indexedCondition && indexedCondition.in.length === 1;
    return shouldForceIndex
      ? `${this.#table} FORCE INDEX (${this.#indexedColumns.get(`${table}/${indexedCondition.field}`)})`
      : this.#table;
  }

  #whereSql(
    { table, where, has, order, after, offset, limit, state = IS_ALIVE_SQL }: MysqlSearchQuery,
  ): string {
    const indexedColumnOf = (field: string) => this.#indexedColumns.get(`${table}/${field}`);
    const createDialect = (field: (name: string) => string, maxBytes = Infinity): SqlSearchDialect => ({
      field: (name) => [field(name)],
      value: (value) => [toSortableText(value)],
      has: ({ item }) =>
        jsonSubstringsOf(item).map((trace) => `LOCATE(${literal(trace)}, value)`).join(" OR "),
      // This truncates only the values of fields: no key is long enough to be cut.
      placeholder: (_, value) => literal(utf8(String(value)).subarray(0, maxBytes)),
      key: KEY_COLUMN,
      comparesRows: false,
    });
    const filters = where.map((condition) => {
      const field = (name: string) =>
        fitsIndex(condition) && indexedColumnOf(name) || fieldExpressionOf(name);
      const { sql } = searchSql(createDialect(field), { table, where: [condition] });
      // Wrap a list in `OR FALSE`. Outside of an `OR`, MariaDB turns a list of 1,000 values into a join, for which it
      // may read the whole table.
      return isMultiValueCondition(condition) ? `(${sql} OR FALSE)` : sql;
    });
    // This condition skips the index entries of muon's other tables, in whose rows the column is NULL.
    if (order !== undefined && indexedColumnOf(order.field)) {
      filters.push(`${indexedColumnOf(order.field)} >= X''`);
    }
    const sortDialect = createDialect(
      (name) => indexedColumnOf(name) ?? `LEFT(${fieldExpressionOf(name)}, ${INDEXED_PREFIX_BYTES})`,
      INDEXED_PREFIX_BYTES,
    );
    return [
      state,
      ...filters,
      searchSql(sortDialect, { table, where: [], has, order, after, offset, limit }).sql,
    ]
      .join(
        " AND ",
      );
  }

  async #runAlterations(statements: readonly string[]): Promise<void> {
    for (const statement of statements) {
      await this.#alterations.run(statement).catch((error) => {
        if (failureOf(error) !== "denied") throw error;
        const reason = `this account may not create an index. Run as the owner: ${statements.join("; ")}`;
        throw this.#reader.error("denied", reason);
      });
    }
  }
}
