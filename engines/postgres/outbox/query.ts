/**
 * Runs statements of PostgreSQL through any database layer.
 *
 * Layers (client libraries and ORMs) differ in how they encode values and decode rows, and a program's settings can
 * change that. So all values are sent as text, and each row comes back as one JSON string. That string has a prefix,
 * which keeps plugins from parsing it.
 *
 * @module
 */

import { type Row, type Statement, unexpectedRowsError } from "../../../os/outbox/driver.ts";
import type { RunSql } from "./borrowed_connections.ts";

/**
 * The first of the two keys of each advisory lock. The numbers are arbitrary; they only must not be used by other
 * software.
 */
export const ADVISORY_LOCK_KEYS = {
  tables: 1_836_412_001,
  key: 1_836_412_003,
  notify: 1_836_412_004,
} as const;

/** The quoted schema of each table. */
export type TableSchemas = Readonly<Record<"muon_outbox" | "muon_handled", string>>;

/**
 * Matches the name of an outbox table in a statement. It cannot match inside a value, because all values are
 * parameters.
 */
const TABLE_NAME_PATTERN = /(?<=\b(?:FROM|INTO|UPDATE|ON|TABLE) )muon_(?:outbox|handled)\b/g;

/** Returns the name of a table with its schema. */
export function qualifiedTableName(schemas: TableSchemas, table: keyof TableSchemas): string {
  return `${schemas[table]}.${table}`;
}

/** Runs the outbox's statements on a pool or in a transaction. */
export class PostgresConnection {
  readonly #run: RunSql;
  readonly #schemas: TableSchemas | undefined;

  /** @param schemas The schema of each table. @default {the connection's search path finds the tables} */
  constructor(run: RunSql, schemas?: TableSchemas) {
    this.#run = run;
    this.#schemas = schemas;
  }

  /** Returns a copy of this connection whose statements qualify each table with its schema. */
  withSchemas(schemas: TableSchemas): PostgresConnection {
    return new PostgresConnection(this.#run, schemas);
  }

  /**
   * Runs a query, or a change with `RETURNING`, and returns its rows.
   *
   * @param commonTables The statement's common table expressions, by name. They are passed separately, because
   *   PostgreSQL allows data changes only in the outermost `WITH`.
   */
  async query(
    [sql, ...values]: Statement,
    commonTables: Readonly<Record<string, string>> = {},
  ): Promise<readonly Row[]> {
    const commonTableExpressions = Object.entries({ ...commonTables, outcome: sql }).map(([name, text]) =>
      `${name} AS (${text})`
    );
    const parameters: string[] = [];
    const statement = `WITH ${
      commonTableExpressions.join(", ")
    } SELECT '=' || to_json(outcome)::text AS result FROM outcome`
      .replaceAll(/\$(\d+)/g, (_, number) => `$${parameters.push(String(values[number - 1]))}::text`);
    const rows = await this.#run(this.#withSchemas(statement), parameters);
    try {
      return [...rows].map((row) => JSON.parse(Object.values(row)[0].slice(1)));
    } catch {
      throw unexpectedRowsError();
    }
  }

  /** Runs a change that has no `RETURNING`. */
  async change([sql, ...values]: Statement): Promise<void> {
    await this.query(["SELECT", ...values], { changed: sql });
  }

  /** Runs a statement unchanged, without wrapping it in another statement or block. */
  async runUnwrapped(sql: string): Promise<void> {
    await this.#run(this.#withSchemas(sql), []);
  }

  /**
   * Runs PL/pgSQL statements atomically in one `DO` block. The block uses single quotes instead of dollar quotes,
   * because some layers treat every `$` as a parameter.
   */
  async runBlock(statements: readonly string[]): Promise<void> {
    const body = this.#withSchemas(statements.join("; "));
    await this.#run(`DO 'BEGIN ${body.replaceAll("'", "''")}; END'`, []);
  }

  #withSchemas(sql: string): string {
    const schemas = this.#schemas;
    if (schemas === undefined) return sql;
    return sql.replaceAll(
      TABLE_NAME_PATTERN,
      (table) => `${escapePlaceholders(schemas[table as keyof TableSchemas])}.${table}`,
    );
  }
}

/** Escapes the characters `$` and `?` in a quoted identifier, because a layer could mistake them for parameters. */
function escapePlaceholders(name: string): string {
  if (!/[$?]/.test(name)) return name;
  return `U&${name.replaceAll(/[$?\\]/g, (character) => `\\00${character.charCodeAt(0).toString(16)}`)}`;
}

/** Whether an error has the given SQLSTATE. Each database layer stores that code in a different property. */
export function hasSqlState(error: unknown, state: string): boolean {
  const { code, sqlState, meta, cause } = Object(error);
  return [code, sqlState, meta?.code, meta?.driverAdapterError?.cause?.originalCode, cause?.code].includes(
    state,
  );
}
