/**
 * Each database layer as the tests drive it. The tests copy this file next to the layers' packages.
 *
 * A client has `database` for the outbox, `transact(work)`, `run(transaction, sql)` and `close()`. With `isPlain`, a
 * transaction is only a connection, which cannot show that it now has another caller's transaction. `custom` is the second
 * argument of `outbox`. `transactUnseen(work)` begins a transaction as before the outbox has first seen the layer.
 */
import { createRequire } from "node:module";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { PrismaPg } from "@prisma/adapter-pg";
import BetterSqlite from "better-sqlite3";
import { drizzle as drizzleOnSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as drizzleOnMysql, MySql2Session } from "drizzle-orm/mysql2";
import { drizzle as drizzleOnPg, NodePgSession } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgres } from "drizzle-orm/postgres-js";
import knex from "knex";
import {
  CamelCasePlugin,
  CompiledQuery,
  Kysely,
  MysqlDialect,
  ParseJSONResultsPlugin,
  PostgresDialect,
  SqliteDialect,
  TransactionBuilder,
} from "kysely";
import mysql from "mysql2";
import pg from "pg";
import postgres from "postgres";
import postgres3 from "postgres3";
import { DataSource } from "typeorm";

export {
  BetterSqlite,
  drizzleOnPg,
  drizzleOnPostgres,
  drizzleOnSqlite,
  Kysely,
  pg,
  postgres3,
  SqliteDialect,
  typeOrm,
};

/** The methods that the outbox wraps, as the layers have them. */
const UNWRAPPED = {
  kysely: TransactionBuilder.prototype.execute,
  drizzleOnMysql: MySql2Session.prototype.transaction,
  drizzleOnPg: NodePgSession.prototype.transaction,
};

const ignore = () => {};
// Drizzle keeps a connection whose BEGIN has failed, so the pool has room for many.
const pgPool = (url) =>
  new pg.Pool({ connectionString: url, max: 1_000 }).on("error", ignore).on(
    "connect",
    (client) => client.on("error", ignore),
  );

function plain(database, connect) {
  async function transact(work) {
    const connection = await connect(database);
    try {
      await connection.query("BEGIN");
      const result = await work(connection);
      await connection.query("COMMIT");
      return result;
    } catch (error) {
      await connection.query("ROLLBACK");
      throw error;
    } finally {
      connection.release();
    }
  }
  return { isPlain: true, database, transact, run: (on, sql) => on.query(sql), close: () => database.end() };
}

const tagged = (database) => ({
  database,
  transact: (work) => database.begin(work),
  run: (on, sql) => on.unsafe(sql),
  close: () => database.end({ timeout: 0 }),
});

const drizzle = (database, unwrapped) => ({
  database,
  transactUnseen: unwrapped && ((work) => unwrapped.call(database.session, work)),
  transact: (work) => database.transaction(work),
  run: (on, sql) => on.execute(sql),
  // Drizzle never releases a connection whose BEGIN has failed, and a pool of pg would wait for it. Without a
  // callback, a pool of mysql2 throws if the proxy closes first.
  close: () => void database.$client.end(ignore),
});

/** Puts Drizzle's own method `transaction` on the session, as a tracer does that has come before the outbox. */
function traced(database, unwrapped) {
  database.session.transaction = function (work, config) {
    return unwrapped.call(this, (open) => work(open), config);
  };
  return drizzle(database, unwrapped);
}

function kysely(dialect, pool) {
  const layer = new Kysely({ dialect, plugins: [new CamelCasePlugin(), new ParseJSONResultsPlugin()] });
  return {
    layer,
    database: pool ?? layer,
    transact: (work) => layer.transaction().execute(work),
    transactUnseen: (work) => UNWRAPPED.kysely.call(layer.transaction(), work),
    run: (on, sql) => on.executeQuery(CompiledQuery.raw(sql)),
    close: () => layer.destroy(),
  };
}

function prisma(folder, adapter, pool) {
  const { PrismaClient } = createRequire(import.meta.url)(`./${folder}/generated`);
  const layer = new PrismaClient({ adapter });
  return {
    layer,
    database: pool ?? layer,
    transact: (work) => layer.$transaction(work, { maxWait: 60_000, timeout: 60_000 }),
    run: (on, sql) => on.$executeRawUnsafe(sql),
    close: () => Promise.all([layer.$disconnect(), pool?.end(ignore)]),
  };
}

async function typeOrm(options) {
  const database = await new DataSource(options).initialize();
  return {
    database,
    layer: database.manager,
    transact: (work) => database.transaction(work),
    run: (on, sql) => on.query(sql),
    close: () => database.destroy(),
  };
}

export const CLIENTS = {
  postgres: {
    "postgres 4": (url) => tagged(postgres(url, { onnotice: ignore, backoff: false })),
    "pg": (url) => plain(pgPool(url), (pool) => pool.connect()),
    "Drizzle on postgres": (url) =>
      drizzle(drizzleOnPostgres(postgres(url, { onnotice: ignore, backoff: 0.05 }))),
    "Drizzle on pg": (url) => drizzle(drizzleOnPg(pgPool(url)), UNWRAPPED.drizzleOnPg),
    "Drizzle with a tracer": (url) => traced(drizzleOnPg(pgPool(url)), UNWRAPPED.drizzleOnPg),
    "Drizzle with the option run": (url) => ({
      ...drizzle(drizzleOnPg(pgPool(url)), UNWRAPPED.drizzleOnPg),
      custom: { run: async (on, sql, values) => (await on.session.client.query(sql, values)).rows },
    }),
    "Kysely": (url) => kysely(new PostgresDialect({ pool: pgPool(url) })),
    "Prisma"(url) {
      const pool = pgPool(url);
      const client = prisma("postgresql", new PrismaPg(pool));
      // Prisma 6 never releases a connection whose COMMIT has failed, and the pool would wait for it.
      return { ...client, close: () => client.close().then(() => void pool.end()) };
    },
    async "Prisma 8"(url) {
      // It cannot be loaded beside the lowest version of pg.
      const { default: prisma8 } = await import("@prisma/orm-postgres/runtime");
      const { contract } = await import("./contract.js");
      const database = prisma8({ contract, url });
      return {
        database,
        transact: (work) => database.transaction(work),
        run: (on, sql) => on.execute(on.raw.sql([sql]).affectedCount().build()),
        close: () => database.close(),
      };
    },
    "TypeORM": (url) => typeOrm({ type: "postgres", url }),
    "Knex"(url) {
      const database = knex({ client: "pg", connection: url, log: { warn: ignore } });
      return {
        database,
        custom: { run: async (on, sql, values) => (await on.raw(sql.replace(/\$\d+/g, "?"), values)).rows },
        transact: (work) => database.transaction(work),
        run: (on, sql) => on.raw(sql),
        close: () => database.destroy(),
      };
    },
  },
  mariadb: {
    "mysql2": (url) => plain(mysql.createPool(url).promise(), (pool) => pool.getConnection()),
    "Drizzle": (url) => drizzle(drizzleOnMysql(url), UNWRAPPED.drizzleOnMysql),
    "Drizzle with a tracer": (url) => traced(drizzleOnMysql(url), UNWRAPPED.drizzleOnMysql),
    "Kysely"(url) {
      const pool = mysql.createPool(url);
      return kysely(new MysqlDialect({ pool }), pool);
    },
    // A larger pool opens connections in the background, and the proxy would cut those instead of a statement. The
    // package mariadb 3.4 then leaves a rejection unhandled.
    "Prisma": (url) => prisma("mysql", new PrismaMariaDb(`${url}?connectionLimit=1`), mysql.createPool(url)),
    "TypeORM": (url) => typeOrm({ type: new URL(url).protocol.slice(0, -1), url }),
  },
};
