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
import type { DbCondition, DbFilter, DbQuery, DbValue } from "../../../os/store/db.ts";
import { type Dialect, headStartOf, inTable, isList, searchSql } from "../../../os/store/sql_search.ts";
import type { KvOptions } from "../../../os/store/kv.ts";
import { tracesOf } from "../../../os/store/list_scan.ts";
import { isField } from "../../../os/store/names.ts";
import type { Alterations } from "./alterations.ts";
import { ALIVE, KEY } from "./table.ts";

/** How many bytes of a field an index has, and sorting looks at. That is more than any indexed text of a table has. */
const PREFIX = 1_026;

const bits = new DataView(new ArrayBuffer(8));

/** Returns a text without NUL whose UTF-8 sorts as a value does. */
function sortable(value: DbValue): string {
  if (value === null) return "";
  if (typeof value === "string") {
    return `s${value.replaceAll("\x01", "\x01\x02").replaceAll("\0", "\x01\x01")}`;
  }
  bits.setFloat64(0, value < 0 ? value : Math.abs(value));
  const bytes = new Uint8Array(bits.buffer);
  return `n${toHex(bytes.map((byte, at) => value < 0 ? ~byte : at === 0 ? byte | 0x80 : byte))}`;
}

/** Whether an index has enough of each text to decide a condition. */
function fitsIndex(condition: DbCondition): boolean {
  const values = "in" in condition ? condition.in : [condition.from, condition.to ?? null];
  return values.every((value) => utf8(sortable(value)).length < PREFIX);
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
   * Creates the index of a field, unless it exists. Writes go on meanwhile.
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
      const value = `IF(${inTable(table, KEY)}, LEFT(${expressionOf(field)}, ${PREFIX}), NULL)`;
      await this.#alter([
        `ALTER TABLE ${this.#table} ADD COLUMN ${name} VARBINARY(${PREFIX}) AS (${value}) VIRTUAL`,
        `ALTER TABLE ${this.#table} ADD INDEX ${name} (${name}, ${KEY}) COMMENT '${id}', LOCK = NONE`,
      ]);
    }
    this.#columns.set(id, name);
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
