import { createHash } from "node:crypto";
import { readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { createService } from "@muon/muon";
import { sql } from "drizzle-orm";
import { readMigrationFiles } from "drizzle-orm/migrator";
import type { PgDatabase, PgQueryResultHKT } from "drizzle-orm/pg-core";
import { drizzle } from "drizzle-orm/postgres-js";
import postgres from "postgres";
import journal from "./migrations/meta/_journal.json" with { type: "json" };

type Database = PgDatabase<PgQueryResultHKT>;

const TABLE = sql`drizzle.__drizzle_migrations`;

/**
 * Applies each migration that the database lacks. Drizzle's own migrator skips
 * one that is older than the newest applied one, as after a merge. Returns
 * whether the database also has migrations that this project lacks.
 */
export async function applyMigrations(database: Database) {
  const folder = fileURLToPath(new URL("migrations", import.meta.url));
  const listed = journal.entries.map(({ tag }) => `${tag}.sql`);
  for (const name of readdirSync(folder)) {
    if (!name.endsWith(".sql") || listed.includes(name)) continue;
    throw new Error(
      `The migration ${name} is not in the journal, as after a merge. ` +
        "Delete it, and generate it again",
    );
  }
  const files = readMigrationFiles({ migrationsFolder: folder }).map((file) => (
    { ...file, hashes: [file.hash, ...hashesWithEachLineEnd(file.sql)] }
  ));
  // Commit each migration, because only then can the next one use a new value
  // of an enum.
  for (;;) {
    const { isDone, applied } = await database.transaction(async (tx) => {
      const applied = await lockAndRead(tx);
      const [next] = files.filter((file, index) => {
        const name = `The migration ${journal.entries[index]?.tag}`;
        const rows = applied.filter(({ time }) => time === file.folderMillis);
        if (rows.some(({ hash }) => file.hashes.includes(hash))) return false;
        if (!/^(?!--)\s*\S/m.test(file.sql.join(""))) {
          throw new Error(`${name} is empty. Write its SQL, and start again`);
        }
        if (rows.length === 0) return true;
        throw new Error(
          `${name} has changed since it was applied. Restore it, and ` +
            "generate a new one",
        );
      });
      if (next) {
        for (const statement of next.sql) await tx.execute(sql.raw(statement));
        await tx.execute(sql`INSERT INTO ${TABLE} (hash, created_at)
          VALUES (${next.hash}, ${next.folderMillis})`);
      }
      return { isDone: !next, applied };
    }, { isolationLevel: "read committed" });
    const times = files.map(({ folderMillis }) => folderMillis);
    if (isDone) return applied.some(({ time }) => !times.includes(time));
  }
}

/** Waits for other replicas, and returns the applied migrations. */
async function lockAndRead(tx: Database) {
  // Lift the server's timeouts only for this wait, so that they still limit
  // the statements of a migration.
  const timeouts = ["lock_timeout", "statement_timeout"];
  for (const name of timeouts) await tx.execute(`SET LOCAL ${name} = 0`);
  await tx.execute("SELECT pg_advisory_xact_lock(hashtext('migrations'))");
  for (const name of timeouts) await tx.execute(`SET LOCAL ${name} = DEFAULT`);
  await tx.execute("CREATE SCHEMA IF NOT EXISTS drizzle");
  await tx.execute(sql`CREATE TABLE IF NOT EXISTS ${TABLE}
    (id serial PRIMARY KEY, hash text NOT NULL, created_at bigint)`);
  return await tx.select({
    hash: sql<string>`hash`,
    time: sql`created_at`.mapWith(Number),
  }).from(TABLE);
}

/** A checkout may change the line ends of a file, and with them its hash. */
function hashesWithEachLineEnd(statements: string[]) {
  const lines = statements.join("--> statement-breakpoint").split(/\r?\n/);
  return ["\n", "\r\n"].map((end) => createHash("sha256").update(lines.join(end)).digest("hex"));
}

/** Migrates the database of the setting `sql`, as the services would find it. */
export async function migrateDatabase() {
  await createService({
    // A migration needs neither the project's services nor its events.
    namespace: "migrate",
    registry: "memory",
    broker: "memory",
    overrideFlags: ["registry", "broker"],
    logLevel: "warn",
    async action(_, { connect }) {
      await using mesh = await connect();
      const url = await mesh.use({ name: "db", open: (c) => c.setting("sql") });
      // This connection has no timeout, because a migration may take long.
      const client = postgres(url, { max: 1, onnotice() {} });
      await applyMigrations(drizzle(client)).finally(() => client.end());
      return false;
    },
  }).run();
}

if (import.meta.main) await migrateDatabase();
