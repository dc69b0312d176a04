/**
 * Searches and indexes of the store `mysql`.
 *
 * The JSON functions of MySQL and MariaDB differ, and give up on values that are nested deeply. So each row has the column
 * `fields`: for each field that can be searched, a NUL, its name, `=`, and a text that sorts as its value does.
 *
 * @module
 */

import type { MysqlLink } from "../client/mysql.ts";
import { codeOf } from "../../../runtime/engine_support/mysql_errors.ts";
import { literal } from "../../../runtime/engine_support/mysql_literal.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { looseText, toHex, utf8 } from "../../../runtime/util/bytes.ts";
import { sha256 } from "../../../runtime/util/sha256.ts";
import { compoundOf, type IndexPlan, type IndexRange, plansFor } from "../../../os/store/compound_index.ts";
import type { DbCondition, DbFilter, DbQuery, DbValue } from "../../../os/store/db.ts";
import { type Dialect, headStartOf, inTable, isList, searchSql } from "../../../os/store/sql_search.ts";
import type { KvOptions } from "../../../os/store/kv.ts";
import { tracesOf } from "../../../os/store/list_scan.ts";
import { isField } from "../../../os/store/names.ts";
import { sortableText } from "../../../os/store/sortable.ts";
import type { Alterations } from "./alterations.ts";
import { ALIVE, KEY } from "./table.ts";

/** How many bytes of a field an index has, and sorting looks at. That is more than any indexed text of a table has. */
const PREFIX = 1_026;
/** How many entries of each index that fits are counted: at first, the factor for each round, and at most for an ordered page. */
const COUNTED = { first: 256, growth: 4, ordered: 4_096 } as const;

/** Returns a text without NUL whose UTF-8 sorts as a value does. */
function sortable(value: DbValue): string {
  return sortableText(
    typeof value === "string" ? value.replaceAll("\x01", "\x01\x02").replaceAll("\0", "\x01\x01") : value,
  );
}

/** Whether an index has all of a value. */
function isWhole(value: DbValue): boolean {
  return utf8(sortable(value)).length < PREFIX;
}

/** Whether an index has enough of each text to decide a condition. */
function fitsIndex(condition: DbCondition): boolean {
  const values = "in" in condition ? condition.in : [condition.from, condition.to ?? null];
  return values.every(isWhole);
}

/**
 * Returns the condition for a range of an index of several fields. Its column has the SHA-256 of each field but the last, and
 * then the beginning of the last: an index may have only 3,072 bytes, of which the key takes half.
 */
function rangeSql(column: string, { equal, first, afterKey, last }: IndexRange, descending: boolean): string {
  const hashes = equal.map((value) => toHex(sha256(utf8(sortable(value))))).join("");
  const [beyond, upTo] = descending ? ["<", ">="] : [">", "<="];
  // `t` follows all values.
  const bound = (value: DbValue | undefined, open: string): string =>
    `X'${hashes}${toHex(utf8(value === undefined ? open : sortable(value)))}'`;
  const [start, end] = [bound(first, descending ? "t" : ""), bound(last, descending ? "" : "t")];
  const cursor = afterKey === undefined
    ? ""
    : ` AND (${column} ${beyond} ${start} OR ${column} = ${start} AND ${KEY} ${beyond} ${literal(afterKey)})`;
  return `${column} ${beyond}= ${start} AND ${column} ${upTo} ${end}${cursor}`;
}

/** Returns the column `fields` of a value; `null` if it is no JSON object. */
export function fieldsOf(value: Uint8Array): string | null {
  if (value.find((byte) => byte > 0x20) !== 0x7b) return null;
  let fields = "";
  try {
    for (const [name, part] of Object.entries<DbValue | boolean>(JSON.parse(looseText(value)))) {
      if (typeof part === "object" || !isField(name)) continue;
      fields += `\0${name}=${sortable(typeof part === "boolean" ? Number(part) : part)}`;
    }
  } catch {
    return null;
  }
  return fields;
}

/**
 * Returns the expression of a field. If the field is missing, the inner function returns all fields, and the outer one what
 * is before their first NUL.
 */
export function expressionOf(field: string): string {
  const from = `SUBSTRING_INDEX(COALESCE(fields, X''), ${literal(`\0${field}=`)}, -1)`;
  return `SUBSTRING_INDEX(${from}, X'00', 1)`;
}

/** A filter or a query. */
export interface Search extends DbFilter, Partial<Omit<DbQuery, keyof DbFilter>> {
  /** The condition for the state of the entries. @default {those that are alive} */
  readonly state?: string;
}

/** The searches and indexes of one store. */
export class MysqlSearch {
  readonly #table: string;
  readonly #reader: MysqlLink<unknown>;
  readonly #alterations: Alterations;
  /** The generated columns that are known to have an index, by `table/field`. */
  readonly #columns = new Map<string, string>();

  constructor(table: string, reader: MysqlLink<unknown>, alterations: Alterations) {
    this.#table = table;
    this.#reader = reader;
    this.#alterations = alterations;
  }

  /** Returns some columns of the entries that match. For `has`, these are only candidates. */
  async select<Row>(
    columns: string,
    search: Search,
    options?: KvOptions,
  ): Promise<Row[]> {
    const from = (source: string) =>
      this.#reader.run(
        (query) => query<Row[]>(`SELECT ${columns} FROM ${source} WHERE ${this.#where(search)}`),
        options,
      );
    const run = async () => {
      const plan = await this.#shortestPlan(search, options);
      if (plan !== undefined) return await this.#selectAlong<Row>(plan, { columns, search }, options);
      const index = await this.#indexOfRareList(search, options);
      if (index !== undefined) return await from(`${this.#table} FORCE INDEX (${index})`);
      const next = this.#nextInOrder(search);
      const page = next === undefined ? undefined : await from(next);
      return page !== undefined && page.length === search.limit ? page : await from(this.#from(search));
    };
    try {
      return await run();
    } catch (error) {
      // The table was restored without an index.
      if (!/^(1054|1176)$/.test(codeOf(Object(error).cause))) throw error;
      this.#columns.clear();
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
    // A name has at most 64 characters, and ignores case.
    const [found] = await this.#reader.run((query) =>
      query<{ name: string; built: number }[]>(
        `SELECT name, EXISTS (SELECT 1 FROM information_schema.statistics WHERE table_schema = DATABASE()
          AND table_name = '${this.#table}' AND BINARY index_name = name) AS built
        FROM (SELECT CONCAT('f_', LEFT(SHA2(${literal(id)}, 256), 24)) AS name) named`,
      )
    );
    const { name, built } = found!;
    if (!built) {
      this.#columns.delete(id);
      const fields = compoundOf(field) ?? [field];
      const hashes = fields.slice(0, -1).map((part) => `UNHEX(SHA2(${expressionOf(part)}, 256))`);
      const last = `LEFT(${expressionOf(fields.at(-1)!)}, ${PREFIX})`;
      const whole = hashes.length === 0 ? last : `CONCAT(${hashes.join()}, ${last})`;
      const value = `IF(${inTable(table, KEY)}, ${whole}, NULL)`;
      await this.#alter([
        `ALTER TABLE ${this.#table} ADD COLUMN ${name} VARBINARY(${
          32 * hashes.length + PREFIX
        }) AS (${value}) VIRTUAL`,
        `ALTER TABLE ${this.#table} ADD INDEX ${name} (${name}, ${KEY}) COMMENT '${id}', LOCK = NONE`,
      ]);
    }
    this.#columns.set(id, name);
  }

  #compoundIndexes(table: string): (readonly string[])[] {
    return [...this.#columns.keys()].filter((id) => id.startsWith(`${table}/`))
      .map((id) => compoundOf(id.slice(table.length + 1))).filter((fields) => fields !== undefined);
  }

  /**
   * Returns the plan whose ranges have the fewest entries. If all have thousands, a page takes the plan that decides the most
   * conditions, provided that this plan is ordered and so ends with the page.
   */
  async #shortestPlan(search: Search, options?: KvOptions): Promise<IndexPlan | undefined> {
    const plans = plansFor(this.#compoundIndexes(search.table), search, { isWhole })
      .sort((a, b) => a.rest.length - b.rest.length);
    // A plan that decides all conditions of the others has the fewest entries.
    const [first] = plans;
    if (plans.every(({ rest }) => first!.rest.every((condition) => rest.includes(condition)))) return first;
    for (let most: number = COUNTED.first;; most *= COUNTED.growth) {
      const counts = plans.map((plan) => {
        const { index, conditions } = this.#rangesOf(plan, search.table);
        return `SELECT COUNT(*) AS n FROM (SELECT 1 FROM ${this.#table} FORCE INDEX (${index})
          WHERE ${conditions.join(" OR ")} LIMIT ${most}) entries`;
      });
      const select = `SELECT ${counts.map((count, at) => `(${count}) AS n${at}`).join()}`;
      const [row] = await this.#reader.run((query) => query<Record<string, unknown>[]>(select), options);
      const sizes = plans.map((_, at) => Number(row![`n${at}`]));
      const fewest = Math.min(...sizes);
      if (fewest < most) return plans[sizes.indexOf(fewest)];
      if (first!.isOrdered && most >= COUNTED.ordered) return first;
    }
  }

  /** Returns the name of a plan's index, and the condition for each of its ranges. */
  #rangesOf(
    { fields, ranges, descending }: IndexPlan,
    table: string,
  ): { readonly index: string; readonly conditions: readonly string[] } {
    const index = this.#columns.get(`${table}/${fields.join()}`)!;
    const conditions = ranges.map((range) => rangeSql(index, range, descending));
    return { index, conditions: conditions.length === 0 ? ["FALSE"] : conditions };
  }

  /** Reads the ranges of an index of several fields. Of each ordered range, it reads only as many rows as the page may need. */
  #selectAlong<Row>(
    plan: IndexPlan,
    { columns, search }: { readonly columns: string; readonly search: Search },
    options?: KvOptions,
  ): Promise<Row[]> {
    const { table, has, state, offset = 0, limit = 0 } = search;
    const { isOrdered, descending, rest } = plan;
    const { index, conditions } = this.#rangesOf(plan, table);
    const direction = descending ? " DESC" : "";
    const filter = this.#where({ table, where: rest, has, ...state && { state } });
    const pageOf = (condition: string): string =>
      `(SELECT ${KEY} AS next_key FROM ${this.#table} FORCE INDEX (${index}) WHERE ${condition} AND ${filter}
        ORDER BY ${index}${direction}, ${KEY}${direction} LIMIT ${offset + limit})`;
    // Without an order, the server chooses between this index and those of the other conditions.
    const sql = isOrdered
      ? `(${conditions.map(pageOf).join(" UNION ALL ")}) next_keys
        STRAIGHT_JOIN ${this.#table} FORCE INDEX (PRIMARY) ON ${KEY} = next_key WHERE ${
        this.#where({ ...search, where: [] })
      }`
      : `${this.#table} WHERE (${conditions.join(" OR ")}) AND ${this.#where({ ...search, where: rest })}`;
    return this.#reader.run((query) => query<Row[]>(`SELECT ${columns} FROM ${sql}`), options);
  }

  /**
   * For a page of a list, the server may read along the index of the order, as it expects to meet enough matches early. If they
   * are the newest rows, it reads the whole table. So this returns the index of the list, if that has few entries for its values.
   */
  async #indexOfRareList(search: Search, options?: KvOptions): Promise<string | undefined> {
    const { table, where, order, limit } = search;
    if (limit === undefined || order !== undefined && !this.#columns.has(`${table}/${order.field}`)) {
      return undefined;
    }
    const [only, other] = where.filter(({ field }) => this.#columns.has(`${table}/${field}`));
    if (only === undefined || other !== undefined || !isList(only) || !fitsIndex(only)) return undefined;
    const [index, most] = [this.#columns.get(`${table}/${only.field}`), headStartOf(only, search)];
    const entries = `SELECT 1 FROM ${this.#table} FORCE INDEX (${index})
      WHERE ${this.#where({ table, where: [only], state: "TRUE" })} LIMIT 1 OFFSET ${most}`;
    const beyond = await this.#reader.run((query) => query<unknown[]>(entries), options);
    return beyond.length === 0 ? index : undefined;
  }

  /**
   * For a far page, MariaDB would sort all rows that meet a condition, even if nearly all do. So this returns the next rows in
   * the order of the query: enough to fill the page if half of them match.
   */
  #nextInOrder({ table, where, order, after, offset, limit }: Search): string | undefined {
    const index = order && this.#columns.get(`${table}/${order.field}`);
    const own = where.filter(({ field }) => field === order?.field);
    if (index === undefined || !offset || limit === undefined || own.length === where.length) {
      return undefined;
    }
    const next = this.#where({ table, where: own, order, after, limit: 2 * (offset + limit), state: "TRUE" });
    return `(SELECT ${KEY} AS next_key FROM ${this.#table} FORCE INDEX (${index}) WHERE ${next}) next_keys
      STRAIGHT_JOIN ${this.#table} FORCE INDEX (PRIMARY) ON ${KEY} = next_key`;
  }

  /** For one value of a field, MariaDB would read each page from the first row with that value. */
  #from({ table, where, order, after }: DbFilter & Partial<DbQuery>): string {
    const [only, other] = where.filter(({ field }) => this.#columns.has(`${table}/${field}`));
    const isObvious = after && !order && only && !other && "in" in only && only.in.length === 1;
    return isObvious
      ? `${this.#table} FORCE INDEX (${this.#columns.get(`${table}/${only.field}`)})`
      : this.#table;
  }

  #where({ table, where, has, order, after, offset, limit, state = ALIVE }: Search): string {
    const column = (field: string) => this.#columns.get(`${table}/${field}`);
    const dialect = (field: (name: string) => string, most = Infinity): Dialect => ({
      field: (name) => [field(name)],
      value: (value) => [sortable(value)],
      has: ({ item }) => tracesOf(item).map((trace) => `LOCATE(${literal(trace)}, value)`).join(" OR "),
      // No key is so long that it is cut.
      placeholder: (_, value) => literal(utf8(String(value)).subarray(0, most)),
      key: KEY,
      comparesRows: false,
    });
    const filters = where.map((condition) => {
      const field = (name: string) => fitsIndex(condition) && column(name) || expressionOf(name);
      const { sql } = searchSql(dialect(field), { table, where: [condition] });
      // Outside of `OR`, MariaDB turns a list of 1,000 values into a join, for which it may read the whole table.
      return isList(condition) ? `(${sql} OR FALSE)` : sql;
    });
    // The column is NULL in the rows of other tables, so this skips their part of the index.
    if (order !== undefined && column(order.field)) filters.push(`${column(order.field)} >= X''`);
    const sorted = dialect((name) => column(name) ?? `LEFT(${expressionOf(name)}, ${PREFIX})`, PREFIX);
    return [state, ...filters, searchSql(sorted, { table, where: [], has, order, after, offset, limit }).sql]
      .join(
        " AND ",
      );
  }

  async #alter(statements: readonly string[]): Promise<void> {
    for (const statement of statements) {
      await this.#alterations.run(statement).catch((error) => {
        if (failureOf(error) !== "denied") throw error;
        const reason = `this account may not create an index. Run as the owner: ${statements.join("; ")}`;
        throw this.#reader.error("denied", reason);
      });
    }
  }
}
