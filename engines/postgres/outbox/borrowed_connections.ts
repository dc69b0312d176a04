/**
 * Borrows single connections from the program's PostgreSQL pool, so that the outbox can close a connection that no
 * longer responds.
 *
 * @module
 */

import {
  type BorrowedConnection,
  hasMethods,
  layerOfPool,
  type PostgresLayer,
  type PostgresQueries,
} from "../../../os/outbox/driver.ts";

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

/** Returns a function that borrows a connection from the pool. */
export function connectionBorrowerOf(
  pool: unknown,
  layer: PostgresLayer<never>,
): () => Promise<BorrowedConnection<RunSql>> {
  // Bypass the layer only if it is a built-in layer. A custom layer of the program must receive all statements.
  const isBuiltInLayer = layer === layerOfPool(pool);
  if (isBuiltInLayer && hasMethods(pool, "query", "connect") && "totalCount" in Object(pool)) {
    return () => borrowFromPg(pool as PgPool);
  }
  if (isBuiltInLayer && hasMethods(pool, "unsafe", "reserve") && "stats" in Object(pool)) {
    return () => borrowFromPostgres4(pool as Postgres4Pool);
  }
  // Other layers hide their connections, so statements run on the pool itself. A connection that does not respond then
  // stays in use until the pool's own timeout.
  const wholePool: BorrowedConnection<RunSql> = {
    on: (sql, values) => layer.run(pool as never, sql, values),
    isPool: true,
    end() {},
  };
  return () => Promise.resolve(wholePool);
}

async function borrowFromPg(pool: PgPool): Promise<BorrowedConnection<RunSql>> {
  const client = await pool.connect();
  // Ignore the client's `error` event: the running statement fails with the same error. Without a listener, the event
  // would crash the process.
  const ignore = (): void => {};
  client.on("error", ignore);
  return {
    on: async (sql, values) => (await client.query(sql, values)).rows,
    end(outcome) {
      // As in `pool.query`, the connection is closed after any error.
      client.release(outcome !== "done");
      client.removeListener("error", ignore);
    },
  };
}

async function borrowFromPostgres4(pool: Postgres4Pool): Promise<BorrowedConnection<RunSql>> {
  const reservedConnection = await pool.reserve();
  let runningQuery: (PromiseLike<object[]> & { cancel(): Promise<unknown> }) | undefined;
  return {
    on: (sql, values) =>
      runningQuery = reservedConnection.unsafe(sql, values as never[]) as NonNullable<typeof runningQuery>,
    end(outcome) {
      if (outcome !== "silent") return reservedConnection.release();
      // Cancel the statement. If it does not end after that request, the package `postgres` closes the connection.
      runningQuery?.cancel().catch(() => {});
      void Promise.allSettled([runningQuery]).then(() => reservedConnection.release());
    },
  };
}
