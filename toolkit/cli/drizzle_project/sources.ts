/**
 * The source files that `muon new --drizzle` writes. They are written as `deno fmt` formats them, and the guide
 * `docs/guides/drizzle.md` shows some of them.
 *
 * @module
 */

import { fnv1a64 } from "../../../runtime/base/util/fnv.ts";
import { utf8 } from "../../../runtime/base/util/bytes.ts";
import { PROJECT_FILE } from "../../../runtime/service/project_namespace.ts";
import {
  formatBracedList,
  formatOneArgumentCall,
  jsonFileText,
  namespaceOf,
  type ProjectFiles,
  settingsSourceOf,
  siteSourceOf,
} from "../internal/project_sources.ts";

/** The ports from which `dev.ts` takes its lock. They are below the ports that operating systems hand out. */
const LOCK_PORT_RANGE = { first: 20_000, count: 10_000 };

const SCHEMA_SOURCE = `import { integer, pgTable, text, uuid } from "drizzle-orm/pg-core";
import { createInsertSchema, createSelectSchema } from "drizzle-zod";
import * as z from "zod";

export const customers = pgTable("customers", {
  id: uuid().primaryKey().defaultRandom(),
  email: text().notNull().unique(),
  name: text().notNull(),
  credit: integer().notNull().default(0),
});

export const Customer = createSelectSchema(customers);
export const NewCustomer = createInsertSchema(customers, {
  email: z.email().max(254),
}).pick({ email: true, name: true });
`;

const DB_SOURCE = `import type { Resource } from "@muon/muon";
import { outbox } from "@muon/muon/os";
import { sql } from "drizzle-orm";
import type { PgDatabase, PgQueryResultHKT } from "drizzle-orm/pg-core";
import { drizzle } from "drizzle-orm/postgres-js";
import postgres from "postgres";

/** Drizzle on any driver for PostgreSQL, so that PGlite can replace it. */
export type Database = PgDatabase<PgQueryResultHKT>;

export const db: Resource<Database> = {
  name: "db",
  open: ({ setting }) =>
    // Both numbers are seconds. By default, a query has no timeout, and the
    // driver waits up to 20 seconds before it reconnects.
    drizzle(postgres(setting("sql"), { query_timeout: 10, backoff: 0.5 })),
  ready: (db) => db.execute(sql\`SELECT 1\`),
  close: (db: Database & { $client: postgres.Sql }) => db.$client.end(),
};

/** Saves events in the transactions of \`db\`, and publishes them afterwards. */
export const events = outbox(db);
`;

const MIGRATE_SOURCE = `import { createHash } from "node:crypto";
import { readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { createService } from "@muon/muon";
import { sql } from "drizzle-orm";
import { readMigrationFiles } from "drizzle-orm/migrator";
import { drizzle } from "drizzle-orm/postgres-js";
import postgres from "postgres";
import type { Database } from "./db.ts";
// This import also makes muon dev restart when you generate a migration.
import journal from "./migrations/meta/_journal.json" with { type: "json" };

const TABLE = sql\`drizzle.__drizzle_migrations\`;

/**
 * Applies each migration that the database lacks. Drizzle's own migrator skips
 * one that is older than the newest applied one, as after a merge. Returns
 * whether the database also has migrations that this project lacks.
 */
export async function applyMigrations(database: Database) {
  const folder = fileURLToPath(new URL("migrations", import.meta.url));
  const listed = journal.entries.map(({ tag }) => \`\${tag}.sql\`);
  for (const name of readdirSync(folder)) {
    if (!name.endsWith(".sql") || listed.includes(name)) continue;
    throw new Error(
      \`The migration \${name} is not in the journal, as after a merge. \` +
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
        const name = \`The migration \${journal.entries[index]?.tag}\`;
        const rows = applied.filter(({ time }) => time === file.folderMillis);
        if (rows.some(({ hash }) => file.hashes.includes(hash))) return false;
        if (!/^(?!--)\\s*\\S/m.test(file.sql.join(""))) {
          throw new Error(\`\${name} is empty. Write its SQL, and start again\`);
        }
        if (rows.length === 0) return true;
        throw new Error(
          \`\${name} has changed since it was applied. Restore it, and \` +
            "generate a new one. In development, you can delete .pglite",
        );
      });
      if (next) {
        for (const statement of next.sql) await tx.execute(sql.raw(statement));
        await tx.execute(sql\`INSERT INTO \${TABLE} (hash, created_at)
          VALUES (\${next.hash}, \${next.folderMillis})\`);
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
  for (const name of timeouts) await tx.execute(\`SET LOCAL \${name} = 0\`);
  await tx.execute("SELECT pg_advisory_xact_lock(hashtext('migrations'))");
  for (const name of timeouts) await tx.execute(\`SET LOCAL \${name} = DEFAULT\`);
  await tx.execute("CREATE SCHEMA IF NOT EXISTS drizzle");
  await tx.execute(sql\`CREATE TABLE IF NOT EXISTS \${TABLE}
    (id serial PRIMARY KEY, hash text NOT NULL, created_at bigint)\`);
  return await tx.select({
    hash: sql<string>\`hash\`,
    time: sql\`created_at\`.mapWith(Number),
  }).from(TABLE);
}

/** A checkout may change the line ends of a file, and with them its hash. */
function hashesWithEachLineEnd(statements: string[]) {
  const lines = statements.join("--> statement-breakpoint").split(/\\r?\\n/);
  return ["\\n", "\\r\\n"].map((end) =>
    createHash("sha256").update(lines.join(end)).digest("hex")
  );
}

/** Migrates the database of the setting \`sql\`, as the services would find it. */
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
`;

const PGLITE_SOURCE = `import { PGlite } from "@electric-sql/pglite";
import { drizzle } from "drizzle-orm/pglite";
import { applyMigrations } from "./migrate.ts";

/** Opens PostgreSQL in this process. Without a folder, it is in memory. */
export async function openPglite(folder?: string) {
  const client = await PGlite.create(folder);
  const database = drizzle(client);
  const close = () => client.close();
  try {
    const hasRemovedMigration = await applyMigrations(database);
    if (hasRemovedMigration) {
      throw new Error(\`An applied migration is gone. Delete \${folder}\`);
    }
  } catch (error) {
    await close();
    throw error;
  }
  return Object.assign(database, { [Symbol.asyncDispose]: close });
}
`;

const DRIZZLE_CONFIG_SOURCE = `import { defineConfig } from "drizzle-kit";

export default defineConfig({
  dialect: "postgresql",
  schema: "./schema.ts",
  out: "./migrations",
});
`;

/** Returns the service, its database, its test, its site, and the file with its namespace. */
export function drizzleSourcesOf(serviceName: string): ProjectFiles {
  return {
    "main.ts": mainSourceOf(serviceName),
    "main_test.ts": testSourceOf(serviceName),
    "web.ts": siteSourceOf(serviceName, { isForEdge: false, method: "register" }),
    "settings.ts": settingsSourceOf("MUON_SQL: z.string().optional()"),
    "schema.ts": SCHEMA_SOURCE,
    "db.ts": DB_SOURCE,
    "migrate.ts": MIGRATE_SOURCE,
    "pglite.ts": PGLITE_SOURCE,
    "dev.ts": devSourceOf(serviceName),
    "drizzle.config.ts": DRIZZLE_CONFIG_SOURCE,
    [PROJECT_FILE]: jsonFileText({
      namespace: namespaceOf(serviceName),
      dev: { files: ["dev.ts"], api_web: "web.ts" },
    })
      .replace(/\[\s+"dev\.ts"\s+\]/, '["dev.ts"]'),
  };
}

function mainSourceOf(serviceName: string): string {
  return `import process from "node:process";
import { Method, run, Service, Subscribe, topic } from "@muon/muon";
import type { Context, Input, Throws } from "@muon/muon";
import { eq, sql } from "drizzle-orm";
import { db, events } from "./db.ts";
import { migrateDatabase } from "./migrate.ts";
import project from "./${PROJECT_FILE}" with { type: "json" };
import { Customer, customers, NewCustomer } from "./schema.ts";
import { settings } from "./settings.ts";
import web from "./web.ts";

const CustomerId = Customer.pick({ id: true });
export const registered = topic("customer.registered", CustomerId);

const registerErrors = { EmailTaken: { status: "already_exists" } } as const;
const getErrors = { NoCustomer: { status: "not_found" } } as const;

${
    formatBracedList(`@Service("${serviceName}", `, [
      'version: "0.1.0"',
      "uses: [db, events]",
    ], ")")
  }
export class Customers {
  @Method({ input: NewCustomer, output: Customer, errors: registerErrors })
  register(
    input: Input<typeof NewCustomer>,
    ctx: Context & Throws<typeof registerErrors>,
  ) {
    // The row and its event are committed together, or not at all.
    return ctx.use(db).transaction(async (tx) => {
      const [customer] = await tx.insert(customers).values(input)
        .onConflictDoNothing({ target: customers.email }).returning();
      if (!customer) throw ctx.error("EmailTaken");
      await ctx.use(events).publish(tx, registered, { id: customer.id });
      return customer;
    });
  }

  @Method({
    input: CustomerId,
    output: Customer,
    errors: getErrors,
    readOnly: true,
  })
  async get(
    { id }: Input<typeof CustomerId>,
    ctx: Context & Throws<typeof getErrors>,
  ) {
    const [customer] = await ctx.use(db).select().from(customers)
      .where(eq(customers.id, id));
    if (!customer) throw ctx.error("NoCustomer");
    return customer;
  }

  @Subscribe(registered, { queue: "welcome" })
  async welcome({ id }: Input<typeof CustomerId>, ctx: Context) {
    await ctx.use(db).transaction(async (tx) => {
      // An event may be delivered twice. The second time, \`first\` is false.
      if (!await ctx.use(events).first(tx)) return;
      await tx.update(customers).set({ credit: sql\`\${customers.credit} + 500\` })
        .where(eq(customers.id, id));
    });
  }
}

export const services = [Customers];

// With --public_address 127.0.0.1:8080, this process serves the site itself.
if (import.meta.main) {
  // muon keeps its events, jobs and logins in the project's database, too.
  const url = settings.MUON_SQL;
  const data = url ? { broker: url, settings: { kv: url } } : {};
  if (process.argv[2] === "migrate") await migrateDatabase();
  else await run(services, { namespace: project.namespace, web, ...data });
}
`;
}

function testSourceOf(serviceName: string): string {
  return `import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "@muon/muon";
import {
  createVirtualSystem,
  inMemory,
  replace,
  VirtualClock,
} from "@muon/muon/testing";
import { db } from "./db.ts";
import { Customers, registered } from "./main.ts";
import { openPglite } from "./pglite.ts";

// PGlite may need several seconds to start.
test("a customer gets one welcome credit", { timeout: 60_000 }, async () => {
  await using database = await openPglite();
  const clock = new VirtualClock({ waitForHandlers: true });
  await using service = createService({
    ...inMemory({ isolated: true }),
    system: createVirtualSystem({ clock }),
    uses: [replace(db, database)],
  });
  await service.handle(Customers).start();
${formatOneArgumentCall("  const client = service.client<Customers>", `"${serviceName}"`)}

  const ada = { email: "ada@example.com", name: "Ada" };
  const { id } = await client.register(ada);
  await assert.rejects(client.register(ada), { status: "already_exists" });
  await clock.advance(1_000);
  assert.equal((await client.get({ id })).credit, 500);

  // A further event that is delivered twice adds the credit only once.
  await service.publish(registered, { id }, { id: "repeated" });
  await service.publish(registered, { id }, { id: "repeated" });
  await clock.advance(1_000);
  assert.equal((await client.get({ id })).credit, 1_000);
});
`;
}

function devSourceOf(serviceName: string): string {
  const lockPort = LOCK_PORT_RANGE.first +
    Number.parseInt(fnv1a64(utf8(serviceName)).slice(-8), 16) % LOCK_PORT_RANGE.count;
  return `// Runs the services without a server, with the data in the folder .pglite.
import { createServer } from "node:net";
import process from "node:process";
import { run } from "@muon/muon";
import { replace } from "@muon/muon/testing";
import { db } from "./db.ts";
import { services } from "./main.ts";
import project from "./${PROJECT_FILE}" with { type: "json" };
import { openPglite } from "./pglite.ts";
import web from "./web.ts";

async function optionsWithPglite() {
  // Two processes would damage the folder, so any fixed port serves as a lock.
  // If the port is in use at a restart, muon dev stops the old process first.
  await new Promise<void>((resolve) => {
    const lock = createServer().listen(${lockPort}, "127.0.0.1", resolve).unref();
    lock.on("error", ({ message }) => {
      console.error(\`Error: Another process still has .pglite: \${message}\`);
      process.exit(1);
    });
  });
  const database = await openPglite(".pglite");
  return {
    uses: [replace(db, database)],
    afterStop: () => database.$client.close(),
  };
}

// Commands such as muon check only ask for a description of the services.
const isDescribing = process.argv.some((arg) => arg.startsWith("--describe"));
await run(services, {
  namespace: project.namespace,
  web,
  ...isDescribing ? {} : await optionsWithPglite(),
});
`;
}
