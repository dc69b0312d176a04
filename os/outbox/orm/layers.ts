/**
 * Runs SQL through the program's database layer, which is a client library or an ORM. muon imports no layer, and
 * recognizes each layer by the shape of its objects.
 *
 * @module
 */

import { checkDrizzle, isDrizzleTracked } from "./drizzle_sessions.ts";
import { checkKysely, isKyselyTracked } from "./kysely_transactions.ts";
import type { PostgresLayer, PostgresQueries } from "./layer_types.ts";

/** An object whose database layer is not known yet. */
type UnknownObject = Readonly<Record<string, unknown>>;

/** How to recognize the objects of one database layer (client library or ORM), and how to run SQL on them. */
export interface DatabaseLayer<On = never> extends PostgresLayer<On> {
  /** Whether an object is a PostgreSQL pool of this layer. */
  isPostgresPool(candidate: UnknownObject): boolean;
  /** Whether an object is a transaction of this layer, as far as that can be determined without asking the server. */
  isTransaction(candidate: UnknownObject): boolean;
  /** Runs a statement of MySQL that has no parameters, and returns the number of affected rows. */
  change?(target: On, sql: string): Promise<number>;
}

const POSTGRES_LAYER: DatabaseLayer<PostgresQueries> = {
  isPostgresPool: (candidate) => hasMethods(candidate, "unsafe", "begin"),
  // Accept a reserved connection only from version 4 on, where it is disposable. In version 3, nothing shows
  // that the connection was lost.
  isTransaction: (candidate) =>
    hasMethods(candidate, "unsafe", "savepoint") ||
    (hasMethods(candidate, "unsafe", "release") && Symbol.asyncDispose in candidate),
  run: async (target, sql, values) => await target.unsafe(sql, values as never[]) as object[],
};

const PG_LAYER: DatabaseLayer<{ query(sql: string, values: string[]): Promise<{ rows: object[] }> }> = {
  // Require a pool and not a single client. On a single client, the relay would see the events of a transaction that is
  // still open.
  isPostgresPool: (candidate) => hasMethods(candidate, "query") && typeof candidate.totalCount === "number",
  isTransaction: (candidate) => hasMethods(candidate, "query", "escapeLiteral"),
  run: async (target, sql, values) => (await target.query(sql, values)).rows,
};

/** PGlite has one connection. It queues other statements while a transaction is open, and refuses a transaction that has ended. */
const PGLITE_LAYER: typeof PG_LAYER = {
  isPostgresPool: (candidate) => hasMethods(candidate, "query", "transaction", "execProtocol"),
  isTransaction: (candidate) =>
    hasMethods(candidate, "query", "rollback") && typeof candidate.closed === "boolean",
  run: async (target, sql, values) => (await target.query(sql, values)).rows,
};

interface Kysely {
  executeQuery(query: object): Promise<{ rows: object[]; numAffectedRows?: bigint }>;
  getExecutor(): { adapter: { supportsTransactionalDdl: boolean } };
}

const KYSELY_LAYER: DatabaseLayer<Kysely> = {
  // Kysely does not expose its dialect. PostgreSQL is recognized by transactional DDL, which the adapters for MySQL and
  // SQLite lack.
  isPostgresPool: (candidate) =>
    hasMethods(candidate, "executeQuery", "getExecutor") &&
    (candidate as unknown as Kysely).getExecutor().adapter.supportsTransactionalDdl,
  isTransaction: (candidate) => hasMethods(candidate, "executeQuery") && candidate.isTransaction === true,
  run: async (target, sql, values) => (await runOnKysely(target, sql, values)).rows,
  change: async (target, sql) => Number((await runOnKysely(target, sql, [])).numAffectedRows),
};

function runOnKysely(
  target: Kysely,
  sql: string,
  parameters: readonly string[],
): ReturnType<Kysely["executeQuery"]> {
  checkKysely(target);
  // Build the same object that Kysely's `CompiledQuery.raw` returns.
  const query = { kind: "RawNode", sqlFragments: [sql], parameters: [] };
  return target.executeQuery({ sql, parameters, query, queryId: { queryId: "muon" } });
}

interface Prisma7 {
  $queryRawUnsafe(sql: string, ...values: string[]): Promise<object[]>;
  $executeRawUnsafe(sql: string): Promise<number>;
}

const PRISMA_7: DatabaseLayer<Prisma7> = {
  isPostgresPool: (candidate) =>
    hasMethods(candidate, "$queryRawUnsafe") &&
    !["mysql", "sqlite"].includes(String(candidate._activeProvider)),
  isTransaction: (candidate) =>
    hasMethods(candidate, "$queryRawUnsafe") && !hasMethods(candidate, "$connect"),
  run: (target, sql, values) => target.$queryRawUnsafe(sql, ...values),
  change: (target, sql) => target.$executeRawUnsafe(sql),
};

interface Prisma8 {
  raw: { sql(parts: string[], ...values: string[]): { returnsRow(columns: object): { build(): object } } };
  query(plan: object): PromiseLike<object[]>;
}

const PRISMA_8: DatabaseLayer<Prisma8> = {
  isPostgresPool: (candidate) =>
    hasMethods(candidate.raw, "sql") && propertyAt(candidate, "contract", "target") === "postgres",
  isTransaction: (candidate) =>
    hasMethods(candidate.raw, "sql") && typeof candidate.invalidated === "boolean",
  run(target, sql, values) {
    const sqlParts = sql.split(/\$\d+/);
    const templateStrings = Object.assign(sqlParts, { raw: sqlParts });
    return target.query(
      target.raw.sql(templateStrings, ...values).returnsRow({ result: "pg/text@1" }).build(),
    );
  },
};

const TYPEORM_LAYER: DatabaseLayer<{ query<Result>(sql: string, values?: string[]): Promise<Result> }> = {
  isPostgresPool: (candidate) =>
    hasMethods(candidate, "createQueryRunner") && propertyAt(candidate, "options", "type") === "postgres",
  // In TypeORM, a transaction is an `EntityManager` or its `QueryRunner`.
  isTransaction: (candidate) =>
    propertyAt(candidate.queryRunner ?? candidate, "isTransactionActive") === true,
  run: (target, sql, values) => target.query<object[]>(sql, values),
  change: async (target, sql) => (await target.query<{ affectedRows: number }>(sql)).affectedRows,
};

const DATABASE_LAYERS: readonly DatabaseLayer[] = [
  POSTGRES_LAYER,
  PG_LAYER,
  KYSELY_LAYER,
  PRISMA_7,
  PRISMA_8,
  TYPEORM_LAYER,
  PGLITE_LAYER,
];

/** Returns the layer that a PostgreSQL pool belongs to, or `undefined` if the object is not such a pool. */
export function layerOfPool(candidate: unknown): DatabaseLayer | undefined {
  return DATABASE_LAYERS.find((layer) => layer.isPostgresPool(Object(candidate)));
}

/**
 * Whether an object is a `Bun.SQL` for a database other than PostgreSQL. This needs its own check, because `Bun.SQL`
 * has the same methods as the package `postgres`.
 */
export function isBunSqlWithoutPostgres(candidate: unknown): boolean {
  return POSTGRES_LAYER.isPostgresPool(Object(candidate)) &&
    ["mysql", "mariadb", "sqlite"].includes(String(propertyAt(candidate, "options", "adapter")));
}

/** Returns the layer that a transaction belongs to, or `undefined` if the object is not a transaction. */
export function layerOfTransaction(candidate: unknown): DatabaseLayer | undefined {
  return DATABASE_LAYERS.find((layer) => layer.isTransaction(Object(candidate)));
}

/**
 * Returns the underlying client of a Drizzle database or transaction, or the underlying pool of a TypeORM `DataSource`
 * for MySQL. Any other value is returned unchanged.
 *
 * @throws {MuonError} `aborted`, for a transaction of Drizzle or Kysely that has ended.
 * @throws {TypeError} If the installed version of Drizzle or Kysely does not let the outbox detect when a transaction
 *   ends.
 */
export function underlyingClientOf(candidate: unknown): unknown {
  if (hasMethods(candidate, "executeQuery", "selectFrom")) checkKysely(candidate as object);
  if (hasMethods(candidate, "selectDistinct")) {
    const client = propertyAt(candidate, "session", "client");
    const isSynchronous = hasMethods(client, "prepare", "exec");
    // Track Drizzle on `postgres` too. Before 4.1.1, that package accepts statements from a nested transaction that was
    // rolled back.
    if (isDrizzleOnConnections(candidate) || hasMethods(client, "unsafe")) {
      checkDrizzle(candidate as object, { isSynchronous });
    }
    return client ?? candidate;
  }
  if (!hasMethods(candidate, "createQueryRunner")) return candidate;
  return propertyAt(candidate, "driver", "pool") ??
    propertyAt(candidate, "driver", "poolCluster", "_nodes", "MASTER", "pool") ?? candidate;
}

/**
 * Returns "Kysely" or "Drizzle" if the object belongs to that ORM and its transactions are not tracked yet. Tracking
 * starts when {@link underlyingClientOf} first sees an object of the ORM.
 */
export function untrackedOrmOf(candidate: unknown): string | undefined {
  if (hasMethods(candidate, "executeQuery", "selectFrom") && !isKyselyTracked(candidate as object)) {
    return "Kysely";
  }
  return isDrizzleOnConnections(candidate) && !isDrizzleTracked(candidate as object) ? "Drizzle" : undefined;
}

/**
 * Whether an object is Drizzle on a client whose transactions are plain connections, and so must be tracked. That is
 * every client except the package `postgres`, which has a separate object for each transaction.
 */
function isDrizzleOnConnections(candidate: unknown): boolean {
  if (!hasMethods(candidate, "selectDistinct")) return false;
  const client = propertyAt(candidate, "session", "client");
  return hasMethods(client, "prepare", "exec") || hasMethods(client, "query");
}

/** Whether a value has methods with all these names. */
export function hasMethods(candidate: unknown, ...names: readonly string[]): boolean {
  return names.every((name) => typeof propertyAt(candidate, name) === "function");
}

function propertyAt(candidate: unknown, ...path: readonly string[]): unknown {
  return path.reduce((parent, name) => Object(parent)[name], candidate);
}
