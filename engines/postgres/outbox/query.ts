/**
 * Runs statements of PostgreSQL through any database layer.
 *
 * Layers differ in how they encode values and decode rows, and programs change that with their settings. So all values
 * travel as text, and each row comes back as one text of JSON. A prefix keeps plugins from parsing that text.
 *
 * @module
 */

import { oddRows, type Row, type Statement } from "../../../os/outbox/sql/rows.ts";
import type { RunSql } from "./loans.ts";

/** First keys of the advisory locks. Any numbers that nobody else uses. */
export const LOCKS = {
  tables: 1_836_412_001,
  relay: 1_836_412_002,
  key: 1_836_412_003,
  notify: 1_836_412_004,
} as const;

/** The quoted schema of each table. */
export type Place = Readonly<Record<"muon_outbox" | "muon_handled", string>>;

/** A table in a statement. Statements have no other text of this form, as all values are parameters. */
const TABLE = /(?<=\b(?:FROM|INTO|UPDATE|ON|TABLE) )muon_(?:outbox|handled)\b/g;

/** Returns the name of a table with its schema. */
export function qualified(place: Place, table: keyof Place): string {
  return `${place[table]}.${table}`;
}

/** A pool or a transaction. */
export class PostgresConnection {
  readonly #run: RunSql;
  readonly #place: Place | undefined;

  /** @param place Where statements find the tables. @default {where the connection's search path leads} */
  constructor(run: RunSql, place?: Place) {
    this.#run = run;
    this.#place = place;
  }

  /** Returns the same connection, whose statements name the schema of each table. */
  in(place: Place): PostgresConnection {
    return new PostgresConnection(this.#run, place);
  }

  /**
   * Runs a query, or a change with `RETURNING`, and returns its rows.
   *
   * @param before The statement's common table expressions, by name. PostgreSQL allows changes only in the outermost.
   */
  async query(
    [sql, ...values]: Statement,
    before: Readonly<Record<string, string>> = {},
  ): Promise<readonly Row[]> {
    const expressions = Object.entries({ ...before, outcome: sql }).map(([name, text]) =>
      `${name} AS (${text})`
    );
    const texts: string[] = [];
    const statement = `WITH ${
      expressions.join(", ")
    } SELECT '=' || to_json(outcome)::text AS result FROM outcome`
      .replaceAll(/\$(\d+)/g, (_, number) => `$${texts.push(String(values[number - 1]))}::text`);
    const rows = await this.#run(this.#withSchemas(statement), texts);
    try {
      return [...rows].map((row) => JSON.parse(Object.values(row)[0].slice(1)));
    } catch {
      throw oddRows();
    }
  }

  /** Runs a change that has no `RETURNING`. */
  async change([sql, ...values]: Statement): Promise<void> {
    await this.query(["SELECT", ...values], { changed: sql });
  }

  /** Runs a statement as it is, outside of any other statement or block. */
  async alone(sql: string): Promise<void> {
    await this.#run(this.#withSchemas(sql), []);
  }

  /** Runs statements of PL/pgSQL, all or none. Some layers take each `$` for a parameter, so the block is in plain quotes. */
  async block(statements: readonly string[]): Promise<void> {
    const body = this.#withSchemas(statements.join("; "));
    await this.#run(`DO 'BEGIN ${body.replaceAll("'", "''")}; END'`, []);
  }

  #withSchemas(sql: string): string {
    const place = this.#place;
    if (place === undefined) return sql;
    return sql.replaceAll(TABLE, (table) => `${withoutPlaceholders(place[table as keyof Place])}.${table}`);
  }
}

/** Escapes the characters of a quoted name that a layer could take for a parameter. */
function withoutPlaceholders(name: string): string {
  if (!/[$?]/.test(name)) return name;
  return `U&${name.replaceAll(/[$?\\]/g, (character) => `\\00${character.charCodeAt(0).toString(16)}`)}`;
}

/** Whether an error has an SQLSTATE, at the place where one of the layers keeps it. */
export function hasState(error: unknown, state: string): boolean {
  const { code, sqlState, meta, cause } = Object(error);
  return [code, sqlState, meta?.code, meta?.driverAdapterError?.cause?.originalCode, cause?.code].includes(
    state,
  );
}
