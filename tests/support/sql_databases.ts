/**
 * An empty SQL database of any kind, as its owner sees it.
 *
 * @module
 */

import { join } from "node:path";
import { createConnection } from "mysql2/promise";
import { openSqlite } from "../../adapters/machine/sqlite.ts";
import { psqlScript } from "../../tools/servers/postgres.ts";
import { startServer } from "../../tools/servers/server.ts";
import { directory } from "./sqlite_brokers.ts";

/** A database, which is deleted when it is disposed. */
export interface OwnedDatabase extends AsyncDisposable {
  /** Its address for the owner. */
  readonly url: string;
  /** Runs statements as the owner. */
  run(script: string): unknown;
}

/** Starts a server, or creates a file. */
export async function ownedDatabase(
  engine: "sqlite" | "postgres" | "mariadb" | "mysql",
): Promise<OwnedDatabase> {
  const stack = new AsyncDisposableStack();
  const closing = { [Symbol.asyncDispose]: (): Promise<void> => stack.disposeAsync() };
  if (engine === "sqlite") {
    const path = join(stack.use(directory()).path, "muon.db");
    const database = stack.adopt(openSqlite(path), (database) => database.close());
    return { url: `sqlite:${path}`, run: (script) => database.exec(script), ...closing };
  }
  const { url } = stack.use(await startServer(engine));
  if (engine === "postgres") return { url, run: (script) => psqlScript({ url }, script), ...closing };
  const client = stack.adopt(
    await createConnection({ uri: url, multipleStatements: true }),
    (client) => client.end(),
  );
  return { url, run: (script) => client.query(script), ...closing };
}

/** Creates an account with some privileges on the tables of a server's database, and returns its address. */
export async function accountWith(
  database: OwnedDatabase,
  name: string,
  privileges: string,
): Promise<string> {
  await database.run(
    database.url.startsWith("postgres")
      ? `CREATE ROLE ${name} LOGIN; CREATE SCHEMA IF NOT EXISTS muon; GRANT USAGE ON SCHEMA muon TO ${name};
        GRANT ${privileges} ON ALL TABLES IN SCHEMA public, muon TO ${name}`
      : `CREATE USER ${name}@'127.0.0.1'; GRANT ${privileges} ON test.* TO ${name}@'127.0.0.1'`,
  );
  return database.url.replace(/\w+@/, `${name}@`);
}
