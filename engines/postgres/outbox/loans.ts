/**
 * Takes connections from the program's pool for PostgreSQL, so that a connection that has fallen silent can be closed.
 *
 * @module
 */

import type { PostgresLayer, PostgresQueries } from "../../../os/outbox/orm/layer_types.ts";
import { hasMethods, layerOfPool } from "../../../os/outbox/orm/layers.ts";
import type { Loan } from "../../../os/outbox/sql/borrowed_pool.ts";

/** Runs one statement, and returns its rows. */
export type RunSql = (sql: string, values: string[]) => PromiseLike<Iterable<object>>;

interface PgPool {
  connect(): Promise<{
    query(sql: string, values: string[]): Promise<{ rows: object[] }>;
    on(event: "error", listener: () => void): unknown;
    removeListener(event: "error", listener: () => void): unknown;
    release(discard: boolean): void;
  }>;
}

interface Postgres4Pool {
  reserve(): Promise<PostgresQueries & { release(): void }>;
}

/** Returns a function that takes a connection from a pool. */
export function lenderOf(pool: unknown, layer: PostgresLayer<never>): () => Promise<Loan<RunSql>> {
  // A layer of the program must get all statements.
  const isPlain = layer === layerOfPool(pool);
  if (isPlain && hasMethods(pool, "query", "connect") && "totalCount" in Object(pool)) {
    return () => fromPg(pool as PgPool);
  }
  // In version 3, a reserved connection does not show that it was lost.
  if (isPlain && hasMethods(pool, "unsafe", "reserve") && "stats" in Object(pool)) {
    return () => fromPostgres4(pool as Postgres4Pool);
  }
  // Other layers hide their connections. A silent connection stays taken until the pool's own timeout.
  const loan: Loan<RunSql> = {
    on: (sql, values) => layer.run(pool as never, sql, values),
    isPool: true,
    end() {},
  };
  return () => Promise.resolve(loan);
}

async function fromPg(pool: PgPool): Promise<Loan<RunSql>> {
  const client = await pool.connect();
  // The statement gets the error, too. Without a listener, it would end the process.
  const ignore = (): void => {};
  client.on("error", ignore);
  return {
    on: async (sql, values) => (await client.query(sql, values)).rows,
    end(how) {
      // As in `pool.query`, the connection is closed after any error.
      client.release(how !== "done");
      client.removeListener("error", ignore);
    },
  };
}

async function fromPostgres4(pool: Postgres4Pool): Promise<Loan<RunSql>> {
  const reserved = await pool.reserve();
  let running: (PromiseLike<object[]> & { cancel(): Promise<unknown> }) | undefined;
  return {
    on: (sql, values) => running = reserved.unsafe(sql, values as never[]) as NonNullable<typeof running>,
    end(how) {
      if (how !== "silent") return reserved.release();
      // The package closes a connection whose statement does not end after a request to cancel it.
      running?.cancel().catch(() => {});
      void Promise.allSettled([running]).then(() => reserved.release());
    },
  };
}
