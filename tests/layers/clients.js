/**
 * Each database layer as the tests drive it. The tests copy this file next to the layers' packages.
 *
 * A client has `database` for the outbox, `transact(work)`, `run(transaction, sql)` and `close()`. With `isPlain`, a
 * transaction is only a connection, which cannot show that it now has another caller's transaction.
 */
import { createRequire } from "node:module";
import { PrismaMariaDb } from "@prisma/adapter-mariadb";
import { PrismaPg } from "@prisma/adapter-pg";
import prisma8 from "@prisma/orm-postgres/runtime";
import BetterSqlite from "better-sqlite3";
import { drizzle as drizzleOnSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle as drizzleOnMysql } from "drizzle-orm/mysql2";
import { drizzle as drizzleOnPg } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgres } from "drizzle-orm/postgres-js";
import {
  CamelCasePlugin,
  CompiledQuery,
  Kysely,
  MysqlDialect,
  ParseJSONResultsPlugin,
  PostgresDialect,
  SqliteDialect,
} from "kysely";
import mysql from "mysql2";
import pg from "pg";
import postgres from "postgres";
import postgres3 from "postgres3";
import { DataSource } from "typeorm";
import { contract } from "./contract.js";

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

const drizzle = (database) => ({
  database,
  transact: (work) => database.transaction(work),
  run: (on, sql) => on.execute(sql),
  // Drizzle never releases a connection whose BEGIN has failed, and a pool of pg would wait for it.
  close: () => void database.$client.end(),
});

function kysely(dialect, pool) {
  const layer = new Kysely({ dialect, plugins: [new CamelCasePlugin(), new ParseJSONResultsPlugin()] });
  return {
    layer,
    database: pool ?? layer,
    transact: (work) => layer.transaction().execute(work),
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
    close: () => Promise.all([layer.$disconnect(), pool?.end()]),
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
    "postgres 3": (url) => tagged(postgres3(url, { onnotice: ignore, backoff: false })),
    "pg": (url) => plain(pgPool(url), (pool) => pool.connect()),
    "Drizzle on postgres": (url) =>
      drizzle(drizzleOnPostgres(postgres(url, { onnotice: ignore, backoff: 0.05 }))),
    "Drizzle on pg": (url) => drizzle(drizzleOnPg(pgPool(url))),
    "Kysely": (url) => kysely(new PostgresDialect({ pool: pgPool(url) })),
    "Prisma 7": (url) => prisma("postgresql", new PrismaPg(pgPool(url), { disposeExternalPool: true })),
    "Prisma 8"(url) {
      const database = prisma8({ contract, url });
      return {
        database,
        transact: (work) => database.transaction(work),
        run: (on, sql) => on.execute(on.raw.sql([sql]).affectedCount().build()),
        close: () => database.close(),
      };
    },
    "TypeORM": (url) => typeOrm({ type: "postgres", url }),
  },
  mariadb: {
    "mysql2": (url) => plain(mysql.createPool(url).promise(), (pool) => pool.getConnection()),
    "Drizzle": (url) => drizzle(drizzleOnMysql(url)),
    "Kysely"(url) {
      const pool = mysql.createPool(url);
      return kysely(new MysqlDialect({ pool }), pool);
    },
    "Prisma 7": (url) => prisma("mysql", new PrismaMariaDb(url), mysql.createPool(url)),
    "TypeORM": (url) => typeOrm({ type: "mariadb", url }),
  },
};
