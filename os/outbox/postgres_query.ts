/**
 * Runs statements of PostgreSQL through any database layer.
 *
 * Layers differ in how they encode values and decode rows, and programs change that with their settings. So all values
 * travel as text, and each row comes back as one text of JSON. A prefix keeps plugins from parsing that text.
 *
 * @module
 */

import type { PostgresLayer } from "./layer_types.ts";
import { oddRows, type Row, type Statement } from "./sql_outbox.ts";

/** First keys of the advisory locks. Any numbers that nobody else uses. */
export const LOCKS = {
  tables: 1_836_412_001,
  relay: 1_836_412_002,
  key: 1_836_412_003,
  notify: 1_836_412_004,
} as const;

/** A pool or a transaction, with its layer. */
export class PostgresConnection {
  readonly #layer: PostgresLayer<never>;
  readonly #on: unknown;

  constructor(layer: PostgresLayer<never>, on: unknown) {
    this.#layer = layer;
    this.#on = on;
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
    const rows = await this.#layer.run(this.#on as never, statement, texts);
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

  /** Runs a statement that may be neither in a transaction nor in a block. */
  async alone(sql: string): Promise<void> {
    await this.#layer.run(this.#on as never, sql, []);
  }

  /** Runs statements of PL/pgSQL, all or none. Some layers take each `$` for a parameter, so the block is in plain quotes. */
  async block(statements: readonly string[]): Promise<void> {
    await this.#layer.run(
      this.#on as never,
      `DO 'BEGIN ${statements.join("; ").replaceAll("'", "''")}; END'`,
      [],
    );
  }
}
