/**
 * The unique fields of the `postgres` store. Each has a unique index over the rows of its table.
 *
 * @module
 */

import type { DbField, DbFilter } from "../../../os/store/db.ts";
import {
  fieldExpressionsOf,
  keyInTableSql,
  searchSql,
  type UniqueConstraint,
  type UniqueConstraints,
} from "../../../os/store/sql.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import {
  buildIndex,
  explainLongTexts,
  findMissingIndex,
  INDEX_BUILD_TIMEOUT,
  type MaintenanceDependencies,
  type PostgresStoreClient,
  refuseUnreadableRows,
} from "./schema.ts";
import { DIALECT, dialectIn, IS_ALIVE_SQL } from "./sql.ts";

/** Lists the unique indexes. An index's name is a hash, so its table and field are extracted from its definition. */
const LIST_UNIQUE_INDEXES_SQL = `SELECT relname AS name, indisvalid AS complete,
    substring(pg_get_expr(indpred, indrelid) FROM '''([^'']+)/''') AS "table",
    substring(pg_get_expr(indexprs, indrelid) FROM '''([^'']+)''') AS field
  FROM pg_index JOIN pg_class ON pg_class.oid = indexrelid
  WHERE indrelid = 'muon_kv'::regclass AND indisunique AND relname ~ '^muon_kv_[0-9a-f]{32}$'`;

/** Creates, lists and drops the unique constraints of one store. */
export class PostgresConstraints implements UniqueConstraints {
  readonly #reader: PostgresStoreClient;
  readonly #maintenance: MaintenanceDependencies;

  constructor(reader: PostgresStoreClient, maintenance: MaintenanceDependencies) {
    this.#reader = reader;
    this.#maintenance = maintenance;
  }

  list(): Promise<UniqueConstraint[]> {
    return this.#reader.run((session) => session.query<UniqueConstraint>(LIST_UNIQUE_INDEXES_SQL));
  }

  async create({ table, field }: DbField): Promise<boolean> {
    const missingIndexName = await findMissingIndex(this.#reader, table, `${field}/unique`);
    if (missingIndexName === undefined) return true;
    await refuseUnreadableRows(this.#maintenance, { table, field });
    const definitionSqlIn = (schema: string): string => {
      const [rankSql, textSql] = fieldExpressionsOf(dialectIn(schema), field);
      return `(nullif(${rankSql}, '-Infinity'), ${textSql}) WHERE ${keyInTableSql(table)}`;
    };
    try {
      await buildIndex(this.#maintenance, {
        name: missingIndexName,
        definition: definitionSqlIn,
        kind: "UNIQUE INDEX",
      });
      return true;
    } catch (error) {
      if (!this.isViolation(error)) {
        throw await explainLongTexts(this.#maintenance, error, { name: missingIndexName, table, field });
      }
      // Drop the invalid index that a failed concurrent build leaves behind, because it may go on refusing writes.
      const incompleteConstraint = (await this.list()).find((constraint) =>
        constraint.name === missingIndexName && !constraint.complete
      );
      if (incompleteConstraint !== undefined) await this.drop(incompleteConstraint);
      return false;
    }
  }

  async drop({ name }: UniqueConstraint): Promise<void> {
    const { client } = this.#maintenance;
    const schema = await client.run((_, { schema }) => Promise.resolve(schema));
    const dropSql = `DROP INDEX CONCURRENTLY IF EXISTS ${schema}.${name}`;
    await client.run((session) => session.query(dropSql), { timeout: INDEX_BUILD_TIMEOUT }).catch((error) => {
      if (failureOf(error) !== "denied") throw error;
      throw client.error(
        "denied",
        `only the owner of muon_kv can drop an index. Run as the owner: ${dropSql}`,
      );
    });
  }

  isViolation(error: unknown): boolean {
    return Object(error).cause?.code === "23505";
  }

  async repeated({ table, field }: DbField, limit: number): Promise<string[]> {
    const [rankSql, textSql] = fieldExpressionsOf(DIALECT, field);
    const sql = `SELECT min(key) AS key FROM muon_kv WHERE ${IS_ALIVE_SQL} AND ${
      keyInTableSql(table)
    } AND ${rankSql} > '-Infinity'
      GROUP BY ${rankSql}, ${textSql} HAVING count(*) > 1 LIMIT ${limit}`;
    const rows = await this.#maintenance.client.run((session) => session.query<{ key: string }>(sql), {
      timeout: INDEX_BUILD_TIMEOUT,
    });
    return rows.map(({ key }) => key);
  }

  async expired(filter: DbFilter, limit: number): Promise<string[]> {
    const { sql, parameters } = searchSql(DIALECT, filter);
    const selectSql = `SELECT key FROM muon_kv
      WHERE value IS NOT NULL AND expires <= statement_timestamp() AND ${sql} LIMIT ${limit}`;
    const rows = await this.#reader.run((session) => session.query<{ key: string }>(selectSql, parameters));
    return rows.map(({ key }) => key);
  }
}
