/**
 * Runs SQL through the program's database layer. muon imports no layer, and recognizes each by the shape of its objects.
 *
 * @module
 */

import { checkConnected } from "./postgres_3.ts";
import { checkDrizzle, isDrizzleTracked } from "./drizzle_sessions.ts";
import { checkKysely, isKyselyTracked } from "./kysely_transactions.ts";
import type { PostgresLayer, PostgresQueries } from "./layer_types.ts";

/** An object that may belong to any layer. */
type Shape = Readonly<Record<string, unknown>>;

/** How to recognize the objects of a layer, and how to run SQL on them. */
export interface Layer<On = never> extends PostgresLayer<On> {
  /** Whether an object is the layer's pool for PostgreSQL. */
  isPostgresPool(given: Shape): boolean;
  /** Whether an object is a transaction of the layer, as far as that can be told without asking the server. */
  isTransaction(given: Shape): boolean;
  /** Runs a statement of MySQL that has no parameters, and returns the number of affected rows. */
  change?(on: On, sql: string): Promise<number>;
}

const POSTGRES: Layer<PostgresQueries> = {
  isPostgresPool: (given) => hasMethods(given, "unsafe", "begin"),
  // A reserved connection is disposable only from version 4 on. Before, nothing shows that it was lost.
  isTransaction: (given) =>
    hasMethods(given, "unsafe", "savepoint") ||
    (hasMethods(given, "unsafe", "release") && Symbol.asyncDispose in given),
  async run(on, sql, values) {
    checkConnected(on);
    return await on.unsafe(sql, values as never[]) as object[];
  },
};

const PG: Layer<{ query(sql: string, values: string[]): Promise<{ rows: object[] }> }> = {
  // On a single client, the relay would see the events of a transaction that is still open.
  isPostgresPool: (given) => hasMethods(given, "query") && typeof given.totalCount === "number",
  isTransaction: (given) => hasMethods(given, "query", "escapeLiteral"),
  run: async (on, sql, values) => (await on.query(sql, values)).rows,
};

/** PGlite has one connection. It queues other statements while a transaction is open, and refuses a transaction that has ended. */
const PGLITE: typeof PG = {
  isPostgresPool: (given) => hasMethods(given, "query", "transaction", "execProtocol"),
  isTransaction: (given) => hasMethods(given, "query", "rollback") && typeof given.closed === "boolean",
  run: async (on, sql, values) => (await on.query(sql, values)).rows,
};

interface Kysely {
  executeQuery(query: object): Promise<{ rows: object[]; numAffectedRows?: bigint }>;
  getExecutor(): { adapter: { supportsTransactionalDdl: boolean } };
}

const KYSELY: Layer<Kysely> = {
  // Kysely does not name its dialect. Its adapters for MySQL and SQLite lack this ability.
  isPostgresPool: (given) =>
    hasMethods(given, "executeQuery", "getExecutor") &&
    (given as unknown as Kysely).getExecutor().adapter.supportsTransactionalDdl,
  isTransaction: (given) => hasMethods(given, "executeQuery") && given.isTransaction === true,
  run: async (on, sql, values) => (await runOnKysely(on, sql, values)).rows,
  change: async (on, sql) => Number((await runOnKysely(on, sql, [])).numAffectedRows),
};

function runOnKysely(
  on: Kysely,
  sql: string,
  parameters: readonly string[],
): ReturnType<Kysely["executeQuery"]> {
  checkKysely(on);
  // This is what `CompiledQuery.raw` of Kysely returns.
  const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
  return on.executeQuery({ sql, parameters, query, queryId: { queryId: "muon" } });
}

interface Prisma7 {
  $queryRawUnsafe(sql: string, ...values: string[]): Promise<object[]>;
  $executeRawUnsafe(sql: string): Promise<number>;
}

const PRISMA_7: Layer<Prisma7> = {
  isPostgresPool: (given) =>
    hasMethods(given, "$queryRawUnsafe") && !["mysql", "sqlite"].includes(String(given._activeProvider)),
  isTransaction: (given) => hasMethods(given, "$queryRawUnsafe") && !hasMethods(given, "$connect"),
  run: (on, sql, values) => on.$queryRawUnsafe(sql, ...values),
  change: (on, sql) => on.$executeRawUnsafe(sql),
};

interface Prisma8 {
  raw: { sql(parts: string[], ...values: string[]): { returnsRow(columns: object): { build(): object } } };
  query(plan: object): PromiseLike<object[]>;
}

const PRISMA_8: Layer<Prisma8> = {
  isPostgresPool: (given) =>
    hasMethods(given.raw, "sql") && member(given, "contract", "target") === "postgres",
  isTransaction: (given) => hasMethods(given.raw, "sql") && typeof given.invalidated === "boolean",
  run(on, sql, values) {
    const parts = sql.split(/\$\d+/);
    const template = Object.assign(parts, { raw: parts });
    return on.query(on.raw.sql(template, ...values).returnsRow({ result: "pg/text@1" }).build());
  },
};

const TYPEORM: Layer<{ query<Result>(sql: string, values?: string[]): Promise<Result> }> = {
  isPostgresPool: (given) =>
    hasMethods(given, "createQueryRunner") && member(given, "options", "type") === "postgres",
  // A transaction is an `EntityManager`, or its `QueryRunner`.
  isTransaction: (given) => member(given.queryRunner ?? given, "isTransactionActive") === true,
  run: (on, sql, values) => on.query<object[]>(sql, values),
  change: async (on, sql) => (await on.query<{ affectedRows: number }>(sql)).affectedRows,
};

const LAYERS: readonly Layer[] = [POSTGRES, PG, KYSELY, PRISMA_7, PRISMA_8, TYPEORM, PGLITE];

/** Returns the layer of which an object is the pool for PostgreSQL. */
export function layerOfPool(given: unknown): Layer | undefined {
  return LAYERS.find((layer) => layer.isPostgresPool(Object(given)));
}

/** Whether an object is a `Bun.SQL` for another database than PostgreSQL. It has the same methods as the package `postgres`. */
export function isBunSqlWithoutPostgres(given: unknown): boolean {
  return POSTGRES.isPostgresPool(Object(given)) &&
    ["mysql", "mariadb", "sqlite"].includes(String(member(given, "options", "adapter")));
}

/** Returns the layer of which an object is a transaction. */
export function layerOfTransaction(given: unknown): Layer | undefined {
  return LAYERS.find((layer) => layer.isTransaction(Object(given)));
}

/**
 * Returns the client below a database or a transaction of Drizzle, or the pool below TypeORM's `DataSource` for MySQL.
 * Returns any other value as it is.
 *
 * @throws {MuonError} `aborted`, for a transaction of Drizzle or Kysely that has ended.
 * @throws {TypeError} If a version of these two does not show when its transactions end.
 */
export function clientOf(given: unknown): unknown {
  if (hasMethods(given, "executeQuery", "selectFrom")) checkKysely(given as object);
  if (hasMethods(given, "selectDistinct")) {
    const client = member(given, "session", "client");
    const isSynchronous = hasMethods(client, "prepare", "exec");
    if (isDrizzleOnConnections(given)) checkDrizzle(given as object, { isSynchronous });
    return client ?? given;
  }
  if (!hasMethods(given, "createQueryRunner")) return given;
  return member(given, "driver", "pool") ??
    member(given, "driver", "poolCluster", "_nodes", "MASTER", "pool") ?? given;
}

/** Returns the name of an object's ORM if {@link clientOf} has yet to see it, and so to track its transactions. */
export function untrackedOrmOf(given: unknown): string | undefined {
  if (hasMethods(given, "executeQuery", "selectFrom") && !isKyselyTracked(given as object)) return "Kysely";
  return isDrizzleOnConnections(given) && !isDrizzleTracked(given as object) ? "Drizzle" : undefined;
}

/** The package `postgres` has an object for each transaction. The other clients are only connections. */
function isDrizzleOnConnections(given: unknown): boolean {
  if (!hasMethods(given, "selectDistinct")) return false;
  const client = member(given, "session", "client");
  return hasMethods(client, "prepare", "exec") || hasMethods(client, "query");
}

/** Whether a value has methods of these names. */
export function hasMethods(given: unknown, ...names: readonly string[]): boolean {
  return names.every((name) => typeof member(given, name) === "function");
}

function member(given: unknown, ...path: readonly string[]): unknown {
  return path.reduce((value, name) => Object(value)[name], given);
}
