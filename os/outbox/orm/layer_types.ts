/**
 * The types of the databases and transactions that an outbox accepts. muon imports no database layer (client library or
 * ORM), so each type lists just enough members to distinguish that layer's objects from others.
 *
 * @module
 */

/** An object of the package `postgres` that can run queries: a pool or a transaction. */
export interface PostgresQueries {
  /** Runs a statement. */
  unsafe(query: string, parameters?: never[], options?: { readonly prepare?: boolean }): PromiseLike<unknown>;
}

/** A connection pool of the package `postgres`: what `postgres(url)` returns. */
export interface PostgresPool extends PostgresQueries {
  /** Runs a function in a transaction. */
  begin(...work: never[]): Promise<unknown>;
  /** Listens for notifications. */
  listen(channel: string, notified: () => void): Promise<{ unlisten(): Promise<void> }>;
}

/** A transaction of the package `postgres`: the object that `sql.begin` passes to its callback. */
export interface PostgresTransaction extends PostgresQueries {
  /** Distinguishes a transaction from a pool, which has no savepoints. */
  savepoint: unknown;
}

/** An object of `mysql2/promise` that can run queries: a pool or a connection. */
export interface MysqlQueries {
  /** Runs a statement. */
  query(options: { sql: string; rowsAsArray: boolean }): Promise<unknown>;
}

/** A connection of `mysql2/promise` with an open transaction. */
export interface MysqlTransaction extends MysqlQueries {
  /** Begins a transaction. */
  beginTransaction(): Promise<void>;
}

/** A connection pool of the package `mysql2`: what `createPool` of `mysql2/promise` returns. */
export interface MysqlPool extends MysqlQueries {
  /** Takes a connection from the pool. */
  getConnection(): Promise<MysqlQueries & { release(): void; destroy(): void }>;
}

/** A database of `node:sqlite`: a `DatabaseSync`. */
export interface SqliteDatabase {
  /** Runs statements that return nothing. */
  exec(sql: string): void;
  /** Prepares a statement. */
  prepare(sql: string): {
    run(...values: never[]): { readonly changes: number | bigint };
    all(...values: never[]): readonly unknown[];
  };
  /** Whether a transaction is open. */
  readonly isTransaction: boolean;
}

/** An object that has these members, whatever their types. */
type WithMembers<Member extends string> = { readonly [M in Member]: unknown };

type PostgresReserved = WithMembers<"unsafe" | "release">;
type PgPool = WithMembers<"query" | "totalCount">;
type PgClient = WithMembers<"query" | "escapeLiteral">;
type MysqlCallbackPool = WithMembers<"getConnection" | "promise">;
/** A database of `bun:sqlite` or `better-sqlite3`. */
type OtherSqliteDatabase = WithMembers<"prepare" | "exec" | "inTransaction">;
type DrizzleServer = WithMembers<"selectDistinct" | "execute">;
/**
 * The compiler explains a wrong value by the type with which it shares the most members. `select` and `insert` make that
 * this type for Drizzle's database, which also shares `query` with other layers.
 */
type DrizzleTransaction = WithMembers<"selectDistinct" | "select" | "insert" | "rollback">;
type DrizzleSqlite = WithMembers<"selectDistinct" | "run">;
type Kysely = WithMembers<"executeQuery" | "isTransaction">;
type Prisma7 = WithMembers<"$queryRawUnsafe">;
type Prisma8 = WithMembers<"orm" | "raw" | "query">;
type TypeOrmDataSource = WithMembers<"query" | "createQueryRunner">;
type TypeOrmManager = WithMembers<"query" | "getRepository" | "save">;
type TypeOrmQueryRunner = WithMembers<"query" | "isTransactionActive">;

/** A transaction of Drizzle, Kysely, Prisma or TypeORM. */
export type OrmTransaction =
  | DrizzleTransaction
  | (Kysely & { readonly isTransaction: true })
  | (Prisma7 & { readonly $connect?: never })
  | (Prisma8 & WithMembers<"invalidated">)
  | TypeOrmManager
  | TypeOrmQueryRunner;

/**
 * A pool of `postgres`, `pg` or `mysql2`, or a database object of Drizzle, Kysely, Prisma or TypeORM on top of such a
 * pool.
 */
export type ServerDatabase =
  | PostgresPool
  | PgPool
  | MysqlPool
  | MysqlCallbackPool
  | DrizzleServer
  | Kysely
  | Prisma7
  | Prisma8
  | TypeOrmDataSource;

/** A transaction of a {@link ServerDatabase}. */
export type ServerTransaction =
  | PostgresTransaction
  | PostgresReserved
  | PgClient
  | MysqlTransaction
  | OrmTransaction;

/** A database of `node:sqlite`, `bun:sqlite` or `better-sqlite3`, or a Drizzle database on top of one of these. */
export type EmbeddedDatabase = SqliteDatabase | OtherSqliteDatabase | DrizzleSqlite;

/** Connects an outbox to a PostgreSQL client library or ORM that muon has no built-in support for. */
export interface PostgresLayer<On> {
  /**
   * Runs one statement, and returns its rows.
   *
   * @param on Where to run the statement: a transaction of the program, or the database. On the database, the statement
   *   must be committed at once.
   * @param sql The statement. Its parameters `$1`, `$2`… appear in this order, each once. Its result has at most one
   *   column, of type `text`.
   * @param values The values of the parameters.
   */
  readonly run: (on: On, sql: string, values: string[]) => PromiseLike<Iterable<object>>;
}
