/**
 * The unique fields of the store `mysql`: each has a unique index on a generated column with the hash of its value.
 *
 * Such an index alone would destroy data. Earlier releases write with `INSERT … ON DUPLICATE KEY UPDATE`, which updates
 * the row of any unique index that is in the way, so a duplicate would replace the other row. Two triggers make that an
 * error, and they are created before the first index.
 *
 * @module
 */

import type { DbField, DbFilter } from "../../../os/store/db.ts";
import { checkedField } from "../../../os/store/query.ts";
import { inTable } from "../../../os/store/sql_search.ts";
import type { Constraint, Constraints } from "../../../os/store/sql_unique.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { codeOf } from "../../../runtime/engine_support/mysql_errors.ts";
import { literal, NOW } from "../../../runtime/engine_support/mysql_literal.ts";
import { text } from "../../../runtime/util/bytes.ts";
import type { MysqlLink } from "../client/mysql.ts";
import { type Alterations, ALTERING } from "./alterations.ts";
import { expressionOf, type MysqlSearch } from "./search.ts";
import { ALIVE, KEY, type Row } from "./table.ts";

/** The error for a duplicate in a unique index. */
export const DUPLICATE = "1062";
/** The error if the server has a binary log, and lets only administrators create triggers. */
const NEEDS_SUPER = "1419";

/** The parts of the store that {@link MysqlConstraints} uses. */
export interface StoreParts {
  /** Runs queries. */
  readonly reader: MysqlLink<unknown>;
  /** Finds rows. */
  readonly search: MysqlSearch;
  /** Changes the table. */
  readonly alterations: Alterations;
}

/** The constraints of one store. */
export class MysqlConstraints implements Constraints {
  readonly #table: string;
  readonly #parts: StoreParts;
  #mayCreateTriggers = true;

  constructor(table: string, parts: StoreParts) {
    this.#table = table;
    this.#parts = parts;
  }

  async list(): Promise<Constraint[]> {
    const indexes = await this.#select<Record<"name" | "id", string>>(
      `SELECT index_name AS name, index_comment AS id FROM information_schema.statistics
      WHERE table_schema = DATABASE() AND table_name = '${this.#table}' AND non_unique = 0`,
    );
    return indexes.filter(({ name }) => /^u_[0-9a-f]{24}$/.test(name)).map(({ name, id }) => {
      const [table = "", field = ""] = id.split("/");
      return { table, field, name, complete: true };
    });
  }

  async create(unique: DbField): Promise<boolean> {
    const id = `${unique.table}/${unique.field}`;
    const [named] = await this.#select<{ name: string; hasColumn: number }>(
      `SELECT name, EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE()
        AND table_name = '${this.#table}' AND BINARY column_name = name) AS hasColumn
      FROM (SELECT CONCAT('u_', LEFT(SHA2(${literal(id)}, 256), 24)) AS name) named`,
    );
    const { name, hasColumn } = named!;
    const value = `IF(${inTable(unique.table, KEY)}, ${hashOf(unique.field)}, NULL)`;
    try {
      await this.#alter([
        ...await this.#missingTriggers(),
        ...hasColumn
          ? []
          : [`ALTER TABLE ${this.#table} ADD COLUMN ${name} VARBINARY(32) AS (${value}) VIRTUAL`],
        `ALTER TABLE ${this.#table} ADD UNIQUE INDEX ${name} (${name}) COMMENT '${id}', LOCK = NONE`,
      ]);
      return true;
    } catch (error) {
      if (this.isViolation(error)) return false;
      throw error;
    }
  }

  /** Creates the triggers again if a copy of the database has lost them. An account that may not do so may not see them. */
  async restoreTriggers(): Promise<void> {
    if (!this.#mayCreateTriggers) return;
    await this.#alter(await this.#missingTriggers()).catch((error) => {
      if (failureOf(error) !== "denied") throw error;
      this.#mayCreateTriggers = false;
    });
  }

  /** The triggers stay, because another process may be adding an index. The column takes no space. */
  drop({ name }: Constraint): Promise<void> {
    return this.#alter([`ALTER TABLE ${this.#table} DROP INDEX ${name}`]);
  }

  isViolation(error: unknown): boolean {
    return codeOf(Object(error).cause) === DUPLICATE;
  }

  async repeated({ table, field }: DbField, limit: number): Promise<string[]> {
    const sql = `SELECT MIN(${KEY}) AS ${KEY} FROM ${this.#table}
      WHERE ${inTable(table, KEY)} AND ${ALIVE} AND ${hashOf(field)} IS NOT NULL
      GROUP BY ${hashOf(field)} HAVING COUNT(*) > 1 LIMIT ${limit}`;
    return (await this.#select<Pick<Row, "key">>(sql, ALTERING)).map(({ key }) => text(key));
  }

  async expired(filter: DbFilter, limit: number): Promise<string[]> {
    const state = `value IS NOT NULL AND expires <= ${NOW}`;
    const rows = await this.#parts.search.select<Pick<Row, "key">>(KEY, { ...filter, limit, state });
    return rows.map(({ key }) => text(key));
  }

  async #missingTriggers(): Promise<string[]> {
    const found = await this.#select<{ name: string }>(
      `SELECT trigger_name AS name FROM information_schema.triggers
      WHERE event_object_schema = DATABASE() AND event_object_table = '${this.#table}'`,
    );
    return Object.entries(triggersOf(this.#table))
      .filter(([name]) => !found.some((trigger) => trigger.name === name))
      .map(([name, definition]) => `CREATE TRIGGER IF NOT EXISTS ${name} ${definition}`);
  }

  async #alter(statements: readonly string[]): Promise<void> {
    for (const [at, statement] of statements.entries()) {
      await this.#parts.alterations.run(statement).catch((error) => {
        if (failureOf(error) !== "denied" && codeOf(error.cause) !== NEEDS_SUPER) throw error;
        const script = ["DELIMITER", ...statements.slice(at)].map((line) => `${line} //`).join("\n");
        const reason =
          `this account may not change which fields are unique. Run as an administrator:\n${script}`;
        throw this.#parts.reader.error("denied", reason);
      });
    }
  }

  #select<Result>(sql: string, timeout?: number): Promise<Result[]> {
    return this.#parts.reader.run((query) => query<Result[]>(sql), { timeout });
  }
}

/** The hash is NULL for a missing value. An index of a prefix would take long values with the same beginning for equal. */
function hashOf(field: string): string {
  return `UNHEX(SHA2(NULLIF(${expressionOf(checkedField(field))}, X''), 256))`;
}

/**
 * Returns the triggers by name. The first adds the key of an insert to `fields`, under a name that no field can have. If
 * the insert becomes an update, the second sees there which row was meant.
 */
function triggersOf(table: string): Record<string, string> {
  const label = literal("\0/=");
  return {
    [`${table}_mark`]: `BEFORE INSERT ON ${table} FOR EACH ROW ` +
      `SET NEW.fields = CONCAT(NEW.fields, ${label}, NEW.${KEY})`,
    [`${table}_guard`]: `BEFORE UPDATE ON ${table} FOR EACH ROW ` +
      `IF NEW.fields <> OLD.fields AND LOCATE(${label}, NEW.fields) ` +
      `AND SUBSTRING_INDEX(NEW.fields, ${label}, -1) <> OLD.${KEY} THEN SIGNAL SQLSTATE '23000' ` +
      `SET MYSQL_ERRNO = ${DUPLICATE}, MESSAGE_TEXT = 'another row has the same value in a unique field'; END IF`,
  };
}
