/**
 * Searches the entries of the store `sqlite`.
 *
 * @module
 */

import type { SqlDatabase } from "../../runtime/system/database.ts";
import type { KvEntry } from "../kv/kv.ts";
import { ALIVE } from "../kv/drivers/sqlite_table.ts";
import type { DbFilter, DbQuery } from "./db.ts";
import { columnsOf, type Dialect, inTable, searchSql } from "./sql_search.ts";

const JSON_TEXT = "CAST(value AS TEXT)";

/** SQLite sorts numbers before texts. `null` becomes minus infinity, and integers become doubles, as in JavaScript. */
const DIALECT: Dialect = {
  field: (name) => [
    `(CASE WHEN NOT json_valid(${JSON_TEXT}) THEN -9e999
      WHEN json_type(${JSON_TEXT},'$.${name}') = 'text' THEN json_extract(${JSON_TEXT},'$.${name}')
      WHEN json_type(${JSON_TEXT},'$.${name}') IN ('integer','real','true','false') THEN json_extract(${JSON_TEXT},'$.${name}') + 0.0
      ELSE -9e999 END)`,
  ],
  value: (value) => [value ?? -Infinity],
  placeholder: () => "?",
};

/** Searches one file. `now` is in ms since the epoch. */
export class SqliteSearch {
  readonly #database: SqlDatabase;
  readonly #index;

  constructor(database: SqlDatabase) {
    this.#database = database;
    this.#index = database.prepare("SELECT 1 FROM sqlite_master WHERE name=?");
  }

  /** Returns a page of entries. */
  find(query: DbQuery, now: number): readonly KvEntry[] {
    return this.#select("key, value, revision", query, now) as readonly KvEntry[];
  }

  /** Counts entries. */
  count({ table, where }: DbFilter, now: number): number {
    return (this.#select("count(*) AS count", { table, where }, now)[0] as { count: number }).count;
  }

  /** Whether a field has an index. */
  hasIndex(table: string, field: string): boolean {
    return this.#index.get(indexName(table, field)) !== undefined;
  }

  /** Creates an index. Must run in a transaction. */
  createIndex(table: string, field: string): void {
    const columns = columnsOf(DIALECT, field).join();
    this.#database.exec(
      `CREATE INDEX IF NOT EXISTS "${indexName(table, field)}" ON kv(${columns}, key) WHERE ${
        inTable(table)
      }`,
    );
  }

  #select(columns: string, query: DbFilter & Partial<DbQuery>, now: number): readonly unknown[] {
    const { table, where, order } = query;
    const { sql, parameters } = searchSql(DIALECT, query);
    // Without statistics, SQLite prefers the index of the keys.
    const best = [
      ...where.filter((condition) => "in" in condition),
      ...order === undefined ? [] : [order],
      ...where,
    ]
      .find(({ field }) => this.hasIndex(table, field));
    const index = best === undefined ? "" : `INDEXED BY "${indexName(table, best.field)}"`;
    return this.#database.prepare(`SELECT ${columns} FROM kv ${index} WHERE ${ALIVE} AND ${sql}`).all(
      now,
      ...parameters,
    );
  }
}

/** SQLite ignores the case of names, and muon does not. */
function indexName(table: string, field: string): string {
  return `kv/${table}/${field}`.replace(/[A-Z]/g, "^$&");
}
