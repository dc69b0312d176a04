/**
 * The types of the databases and transactions that an outbox takes. muon imports no database layer, so each type names
 * just enough members to tell the layer's objects from others.
 *
 * @module
 */

/** What a query of the package `postgres` runs on. */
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

/** A transaction of the package `postgres`: what `sql.begin` passes on. */
export interface PostgresTransaction extends PostgresQueries {
  /** Only a transaction has savepoints. */
  savepoint: unknown;
}

/** What a query of `mysql2/promise` runs on. */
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
  /** Takes a connection. */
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
type Having<Member extends string> = { readonly [M in Member]: unknown };

type PostgresReserved = Having<"unsafe" | "release">;
type PgPool = Having<"query" | "totalCount">;
type PgClient = Having<"query" | "escapeLiteral">;
type MysqlCallbackPool = Having<"getConnection" | "promise">;
/** Of `bun:sqlite` or `better-sqlite3`. */
type OtherSqliteDatabase = Having<"prepare" | "exec" | "inTransaction">;
type DrizzleServer = Having<"selectDistinct" | "execute">;
type DrizzleSqlite = Having<"selectDistinct" | "run">;
type Kysely = Having<"executeQuery" | "isTransaction">;
type Prisma7 = Having<"$queryRawUnsafe">;
type Prisma8 = Having<"orm" | "raw" | "query">;
type TypeOrmDataSource = Having<"query" | "createQueryRunner">;
type TypeOrmManager = Having<"query" | "getRepository" | "save">;
type TypeOrmQueryRunner = Having<"query" | "isTransactionActive">;

/** A transaction of Drizzle, Kysely, Prisma or TypeORM. */
export type OrmTransaction =
  | Having<"selectDistinct" | "rollback">
  | (Kysely & { readonly isTransaction: true })
  | (Prisma7 & { readonly $connect?: never })
  | (Prisma8 & Having<"invalidated">)
  | TypeOrmManager
  | TypeOrmQueryRunner;

/** A pool of `postgres`, `pg` or `mysql2`, or what Drizzle, Kysely, Prisma or TypeORM makes of such a pool. */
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

/** A database of `node:sqlite`, `bun:sqlite` or `better-sqlite3`, or what Drizzle makes of such a database. */
export type EmbeddedDatabase = SqliteDatabase | OtherSqliteDatabase | DrizzleSqlite;

/** Connects an outbox to a layer for PostgreSQL that muon does not know. */
export interface PostgresLayer<On> {
  /**
   * Runs one statement, and returns its rows.
   *
   * @param on A transaction of the program, or the database. On the database, the statement must be committed at once.
   * @param sql The statement, with `$1`, `$2`… in this order, each once. Its result has at most one column, of type `text`.
   * @param values The values of the parameters.
   */
  readonly run: (on: On, sql: string, values: string[]) => PromiseLike<Iterable<object>>;
}
