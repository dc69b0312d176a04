/**
 * A database as on a hosted plan: an account with only the privileges of the manual, few connections, short timeouts, and
 * the table of another program.
 *
 * @module
 */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { createConnection } from "mysql2/promise";
import { session } from "../../engines/postgres/test_support/brokers.ts";
import { ROOT } from "../../tools/runtimes.ts";
import { type Server, startServer } from "../../tools/servers/server.ts";
import { runMuon } from "./command.ts";

/** A kind of server. */
export type SqlEngine = "postgres" | "mariadb" | "mysql";

/** A connection of the owner. */
export interface OwnerSession extends AsyncDisposable {
  /** Runs statements. Returns the rows of a single query. */
  run(statements: string): Promise<Record<string, unknown>[]>;
}

/** The database. Disposing it checks the other program's table. */
export interface HostedDatabase extends OwnerSession {
  /** Its server. */
  readonly server: Server;
  /** The address for the account `shop`. */
  readonly url: string;
  /** The account's privileges, each as `PRIVILEGE ON OBJECT`. */
  readonly privileges: readonly string[];
  /** Drops muon's tables, creates them again, and grants the privileges. */
  reset(): Promise<void>;
  /** Sets how many connections the account may have. */
  limit(connections: number): Promise<unknown>;
  /** Opens another connection of the owner. */
  connect(): Promise<OwnerSession>;
}

const MYSQL_ACCOUNT = "CREATE USER shop IDENTIFIED BY 'secret'; SET GLOBAL wait_timeout = 2";
const POLICIES: Readonly<Record<SqlEngine, string>> = {
  postgres: `CREATE ROLE shop LOGIN; REVOKE ALL ON SCHEMA public FROM PUBLIC;
    REVOKE TEMPORARY ON DATABASE postgres FROM PUBLIC; ALTER ROLE shop SET search_path = muon;
    ALTER ROLE shop SET statement_timeout = '8s'; ALTER ROLE shop SET lock_timeout = '1s';
    ALTER ROLE shop SET idle_session_timeout = '2s'; ALTER ROLE shop SET idle_in_transaction_session_timeout = '1s'`,
  mariadb: `${MYSQL_ACCOUNT}, GLOBAL innodb_force_primary_key = ON, GLOBAL max_statement_time = 8,
    GLOBAL idle_transaction_timeout = 2`,
  mysql: `${MYSQL_ACCOUNT}, GLOBAL sql_require_primary_key = ON, GLOBAL max_execution_time = 8000,
    SESSION sql_require_primary_key = ON`,
};

/** Starts a server with the tables of a part of muon. */
export async function hostedDatabase(engine: SqlEngine, part: "store" | "broker"): Promise<HostedDatabase> {
  await using stack = new AsyncDisposableStack();
  const isPostgres = engine === "postgres";
  const server = stack.use(
    await startServer(engine, { args: engine === "mariadb" ? ["--log-bin=log"] : [] }),
  );
  const connect = (): Promise<OwnerSession> => connectOwner(engine, server);
  const { run } = stack.use(await connect());
  const privileges = documentedPrivileges(isPostgres ? "postgres" : "mysql", part);
  const tables = await runMuon(`sql ${part} --dialect ${isPostgres ? "postgres --schema muon" : "mysql"}`);
  const drop = isPostgres ? "DROP SCHEMA IF EXISTS muon CASCADE" : "DROP TABLE IF EXISTS muon_kv";
  const grants = privileges.map((privilege) => `GRANT ${privilege} TO shop`).join(";");
  const reset = async (): Promise<void> => {
    // Running brokers may deadlock with this.
    await run(`${drop}; ${tables} ${grants}`).catch((error) =>
      error.code === "40P01" ? reset() : Promise.reject(error)
    );
  };
  await run(
    `${POLICIES[engine]}; CREATE TABLE invoices (id int PRIMARY KEY); INSERT INTO invoices VALUES (7)`,
  );
  stack.defer(async () => assert.deepEqual([...await run("SELECT * FROM invoices")], [{ id: 7 }]));
  await reset();
  const owned = stack.move();
  return {
    server,
    url: server.url.replace(/\w+@/, "shop:secret@"),
    privileges,
    run,
    reset,
    connect,
    limit: (count) =>
      run(`ALTER USER shop WITH ${isPostgres ? "CONNECTION LIMIT" : "MAX_USER_CONNECTIONS"} ${count}`),
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  };
}

async function connectOwner(engine: SqlEngine, { url }: Server): Promise<OwnerSession> {
  if (engine === "postgres") return session(`${url}?search_path=public,muon&client_min_messages=error`);
  const client = await createConnection({ uri: url, multipleStatements: true });
  await client.query("SET wait_timeout = 3600 /*M! , idle_transaction_timeout = 0 */");
  return {
    run: async (statements) => (await client.query(statements))[0] as Record<string, unknown>[],
    [Symbol.asyncDispose]: () => client.end(),
  };
}

function documentedPrivileges(dialect: "postgres" | "mysql", part: "store" | "broker"): string[] {
  const page = readFileSync(join(ROOT, `docs/reference/servers/${dialect}.md`), "utf8");
  const heading = dialect === "postgres" ? `The ${part}` : "Rights";
  const text = page.split("\n## ").find((section) => section.startsWith(`${heading}\n`))!;
  return [...text.matchAll(/^GRANT (.+) ON (.+) TO shop;$/gm)].flatMap(([, names, object]) =>
    names!.split(", ").map((name) => `${name} ON ${object}`)
  );
}
