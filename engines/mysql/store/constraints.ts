/**
 * The unique fields of the `mysql` store. Each has a unique index on a generated column that holds the hash of the
 * field's value.
 *
 * @module
 */

import type { DbField, DbFilter } from "../../../os/store/db.ts";
import { checkedField } from "../../../os/store/search.ts";
import { keyInTableSql, type UniqueConstraint, type UniqueConstraints } from "../../../os/store/sql.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { codeOf } from "../client/errors.ts";
import { literal, MYSQL_NOW_MICROS } from "../client/literal.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import type { MysqlClient } from "../client/mysql.ts";
import { ALTER_TIMEOUT, type Alterations } from "./alterations.ts";
import { fieldExpressionOf, type MysqlSearch } from "./search.ts";
import { IS_ALIVE_SQL, KEY_COLUMN, type Row } from "./table.ts";

/** The error code for a duplicate in a unique index. */
export const DUPLICATE_ENTRY_CODE = "1062";

/** The dependencies of {@link MysqlConstraints}. */
export interface MysqlConstraintsDependencies {
  /** Runs queries. */
  readonly reader: MysqlClient<unknown>;
  /** Finds rows. */
  readonly search: MysqlSearch;
  /** Changes the table. */
  readonly alterations: Alterations;
}

/** Creates, lists and drops the unique constraints of one store. */
export class MysqlConstraints implements UniqueConstraints {
  readonly #table: string;
  readonly #dependencies: MysqlConstraintsDependencies;

  constructor(table: string, dependencies: MysqlConstraintsDependencies) {
    this.#table = table;
    this.#dependencies = dependencies;
  }

  async list(): Promise<UniqueConstraint[]> {
    const indexRows = await this.#selectRows<Record<"name" | "id", string>>(
      `SELECT index_name AS name, index_comment AS id FROM information_schema.statistics
      WHERE table_schema = DATABASE() AND table_name = '${this.#table}' AND non_unique = 0`,
    );
    return indexRows.filter(({ name }) => /^u_[0-9a-f]{24}$/.test(name)).map(({ name, id }) => {
      const [table = "", field = ""] = id.split("/");
      return { table, field, name, complete: true };
    });
  }

  async create(unique: DbField): Promise<boolean> {
    const id = `${unique.table}/${unique.field}`;
    const [columnInfo] = await this.#selectRows<{ name: string; hasColumn: number }>(
      `SELECT name, EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE()
        AND table_name = '${this.#table}' AND BINARY column_name = name) AS hasColumn
      FROM (SELECT CONCAT('u_', LEFT(SHA2(${literal(id)}, 256), 24)) AS name) named`,
    );
    const { name, hasColumn } = columnInfo!;
    const columnValueSql = `IF(${keyInTableSql(unique.table, KEY_COLUMN)}, ${hashSqlOf(unique.field)}, NULL)`;
    try {
      await this.#runAlterations([
        ...hasColumn
          ? []
          : [`ALTER TABLE ${this.#table} ADD COLUMN ${name} VARBINARY(32) AS (${columnValueSql}) VIRTUAL`],
        `ALTER TABLE ${this.#table} ADD UNIQUE INDEX ${name} (${name}) COMMENT '${id}', LOCK = NONE`,
      ]);
      return true;
    } catch (error) {
      if (this.isViolation(error)) return false;
      throw error;
    }
  }

  /** Drops the unique index only. The generated column stays, because it takes no space. */
  drop({ name }: UniqueConstraint): Promise<void> {
    return this.#runAlterations([`ALTER TABLE ${this.#table} DROP INDEX ${name}`]);
  }

  isViolation(error: unknown): boolean {
    return codeOf(Object(error).cause) === DUPLICATE_ENTRY_CODE;
  }

  async repeated({ table, field }: DbField, limit: number): Promise<string[]> {
    const sql = `SELECT MIN(${KEY_COLUMN}) AS ${KEY_COLUMN} FROM ${this.#table}
      WHERE ${keyInTableSql(table, KEY_COLUMN)} AND ${IS_ALIVE_SQL} AND ${hashSqlOf(field)} IS NOT NULL
      GROUP BY ${hashSqlOf(field)} HAVING COUNT(*) > 1 LIMIT ${limit}`;
    return (await this.#selectRows<Pick<Row, "key">>(sql, ALTER_TIMEOUT)).map(({ key }) => text(key));
  }

  async expired(filter: DbFilter, limit: number): Promise<string[]> {
    const isExpiredSql = `value IS NOT NULL AND expires <= ${MYSQL_NOW_MICROS}`;
    const rows = await this.#dependencies.search.select<Pick<Row, "key">>(KEY_COLUMN, {
      ...filter,
      limit,
      state: isExpiredSql,
    });
    return rows.map(({ key }) => text(key));
  }

  async #runAlterations(statements: readonly string[]): Promise<void> {
    for (const [index, statement] of statements.entries()) {
      await this.#dependencies.alterations.run(statement).catch((error) => {
        if (failureOf(error) !== "denied") throw error;
        const script = statements.slice(index).map((line) => `${line};`).join("\n");
        const reason =
          `this account may not change which fields are unique. Run as an administrator:\n${script}`;
        throw this.#dependencies.reader.error("denied", reason);
      });
    }
  }

  #selectRows<Result>(sql: string, timeout?: number): Promise<Result[]> {
    return this.#dependencies.reader.run((query) => query<Result[]>(sql), { timeout });
  }
}

/**
 * Returns the SQL expression for the hash of a field's value, which is NULL for a missing value. A prefix index is
 * unsuitable, because it would treat long values with the same beginning as equal.
 */
function hashSqlOf(field: string): string {
  return `UNHEX(SHA2(NULLIF(${fieldExpressionOf(checkedField(field))}, X''), 256))`;
}
