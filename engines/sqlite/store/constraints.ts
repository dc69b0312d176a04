/**
 * Enforces the unique fields of the store `sqlite`. `CREATE UNIQUE INDEX` would block all writers while it reads the
 * whole file. Instead, two triggers check the field's ordinary index, which is built in slices. That is just as safe,
 * because SQLite has one writer at a time.
 *
 * @module
 */

import { messageOf } from "../../../runtime/base/model/errors.ts";
import type { SqlRunner } from "../../../runtime/base/system/database.ts";
import type { DbField, DbFilter } from "../../../os/store/db.ts";
import {
  keyInTableSql,
  searchSql,
  type UniqueConstraint,
  type UniqueConstraints,
} from "../../../os/store/sql.ts";
import { findIndex, indexNameOf, rowFieldSql, SQLITE_DIALECT } from "./indexes.ts";

/** The start of the error message that a trigger raises for a duplicate. */
const VIOLATION_MESSAGE = "another row has the same value in the unique field";
/** The SQL event of each trigger, by the last part of the trigger's name. */
const TRIGGER_EVENTS = { unique_insert: "INSERT", unique_update: "UPDATE OF value" } as const;

/** What {@link SqliteConstraints} needs from its store. */
export interface SqliteFile {
  /** Runs statements that only read. */
  read<T>(work: (database: SqlRunner) => T): Promise<T>;
  /** Runs statements in a transaction. */
  write<T>(work: (database: SqlRunner) => T): Promise<T>;
  /** Creates the index of a field, as `Db.index` does. */
  index(table: string, field: string): Promise<void>;
  /** Returns the time, in ms since the epoch. */
  now(): number;
}

/** Whether an error comes from a trigger that has refused a duplicate. */
export function isUniqueViolation(error: unknown): boolean {
  return messageOf(error).includes(VIOLATION_MESSAGE);
}

/** The unique constraints of one SQLite file. */
export class SqliteConstraints implements UniqueConstraints {
  readonly isViolation = isUniqueViolation;
  readonly #file: SqliteFile;

  constructor(file: SqliteFile) {
    this.#file = file;
  }

  async list(): Promise<UniqueConstraint[]> {
    const sql = "SELECT name FROM sqlite_master WHERE type='trigger' AND name GLOB 'kv/*/*/unique_insert'";
    return (await this.#file.read((database) => database.prepare(sql).all())).map(({ name }) => {
      const [, table = "", field = ""] = String(name).replaceAll("^", "").split("/");
      return { table, field, name: labelOf({ table, field }), complete: true };
    });
  }

  async create(unique: DbField): Promise<boolean> {
    const { table, field } = unique;
    await this.#file.index(table, field);
    return await this.#file.write((database) => {
      if (duplicateKeysIn(database, unique, 1).length > 0) return false;
      const index = findIndex(database, table, field)!;
      const value = rowFieldSql("new", field);
      for (const [name, event] of Object.entries(TRIGGER_EVENTS)) {
        database.exec(
          `CREATE TRIGGER IF NOT EXISTS "${indexNameOf(table, field)}/${name}" AFTER ${event} ON kv
          WHEN ${keyInTableSql(table, "new.key")} AND ${value} > -9e999 BEGIN
            SELECT RAISE(ABORT, '${VIOLATION_MESSAGE} ${labelOf(unique)}') FROM ${index.from}
            WHERE ${index.field} = ${value} AND ${keyInTableSql(table)} AND key <> new.key;
          END`,
        );
      }
      return true;
    });
  }

  drop({ table, field }: DbField): Promise<void> {
    return this.#file.write((database) => {
      for (const name of Object.keys(TRIGGER_EVENTS)) {
        database.exec(`DROP TRIGGER IF EXISTS "${indexNameOf(table, field)}/${name}"`);
      }
    });
  }

  async repeated(unique: DbField, limit: number): Promise<string[]> {
    await this.#file.index(unique.table, unique.field);
    return await this.#file.read((database) => duplicateKeysIn(database, unique, limit));
  }

  expired(filter: DbFilter, limit: number): Promise<string[]> {
    const { sql, parameters } = searchSql(SQLITE_DIALECT, filter);
    return this.#file.read((database) =>
      database.prepare(`SELECT key FROM kv INDEXED BY kv_expires WHERE expires<=? AND ${sql} LIMIT ?`)
        .all(this.#file.now(), ...parameters, limit).map(({ key }) => String(key))
    );
  }
}

/** Returns the label of a unique field in error messages. The quotes ensure that no label is a substring of another. */
function labelOf({ table, field }: DbField): string {
  return `"${table}/${field}"`;
}

function duplicateKeysIn(database: SqlRunner, { table, field }: DbField, limit: number): string[] {
  const index = findIndex(database, table, field)!;
  return database.prepare(
    `SELECT min(key) AS key FROM ${index.from} WHERE ${index.field} > -9e999 AND ${keyInTableSql(table)}
    GROUP BY ${index.field} HAVING count(*) > 1 LIMIT ?`,
  ).all(limit).map(({ key }) => String(key));
}
