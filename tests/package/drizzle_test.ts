/** The project of `muon new --drizzle`, installed as a user installs it, and the steps of `examples/drizzle`. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { RUNTIMES } from "../../tools/runtimes.ts";
import { psql } from "../../tools/servers/postgres.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { ShopProject } from "../support/drizzle_project.ts";
import { ownedDatabase } from "../support/sql_databases.ts";

const LONG = { timeout: 600_000, skip: without("postgres") };
const RUN = { node: "node --import tsx", deno: "deno run -A", bun: "bun" };
const ADA = "register email=ada@example.com name=Ada";

/** Passes only if the policy hides the other tenant's invoice, and the tenant's role may write to the outbox. */
const PORTAL_TEST = `import assert from "node:assert/strict";
import { test } from "node:test";
import { createService } from "@muon/muon";
import { auth } from "@muon/muon/os";
import { inMemory, replace } from "@muon/muon/testing";
import { db, events } from "../db.ts";
import { openPglite } from "../pglite.ts";
import { customers, invoices } from "../schema.ts";
import { Portal } from "./portal.ts";

test("a tenant sees only its invoices", { timeout: 60_000 }, async () => {
  await using database = await openPglite();
  await using service = createService({ ...inMemory({ isolated: true }), uses: [events, replace(db, database)] });
  await service.handle(Portal).start();
  const people = await database.insert(customers).values(["a", "b"].map((name) => ({ name, email: name }))).returning();
  await database.insert(invoices).values(people.map(({ id }, cents) => ({ customerId: id, cents })));
  for (const [cents, { id }] of people.entries()) {
    const metadata = { authorization: \`Bearer \${await service.use(auth).issue({ id })}\` };
    const own = await service.client<Portal>("portal").invoices(undefined, { metadata });
    assert.deepEqual(own.map((invoice) => invoice.cents), [cents]);
  }
  assert.equal(await database.$count(invoices), 2);
  await database.transaction(async (tx) => {
    await tx.execute("SET LOCAL ROLE shop_tenant");
    await service.use(events).publish(tx, "paid", "1");
  });
});
`;

async function assertWelcomes(shop) {
  const { id } = JSON.parse(await shop.muon(`call shop ${ADA} --json`));
  await until(async () => JSON.parse(await shop.muon(`call shop get id=${id} --json`)).credit === 500);
  return id;
}

for (const runtime of RUNTIMES) {
  test(`on ${runtime}, the project runs without a server, and on PostgreSQL`, LONG, async (t) => {
    await using shop = await ShopProject.create(runtime);

    await t.test("its test passes, and Drizzle finds its migrations complete", async () => {
      await shop.script("test");
      assert.match(await shop.script("generate"), /No schema changes/);
    });

    await t.test("muon check opens no database", async () => {
      await shop.muon("check --save before_dev.json");
      assert.doesNotMatch(await shop.sh("ls -a"), /^\.pglite$/m);
    });

    await t.test("migrate applies the older migration of a merged branch, and refuses a changed one", async () => {
      await using database = await ownedDatabase("postgres");
      const migrate = () => shop.script("migrate", { env: { MUON_SQL: database.url } });
      const journal = JSON.parse(await shop.sh("cat migrations/meta/_journal.json"));
      const merge = async (tag, day) => {
        journal.entries.push({ ...journal.entries[0], tag, when: Date.UTC(2026, 5, day) });
        await shop.write("migrations/meta/_journal.json", JSON.stringify(journal));
        await shop.write(`migrations/${tag}.sql`, `ALTER TABLE customers\nADD ${tag} text;\n`);
      };
      await shop.sh("cp -r migrations original");
      try {
        await merge("newer", 2);
        await migrate();
        await merge("older", 1);
        await migrate();
        assert.equal(await psql(database, "SELECT count(newer) + count(older) FROM customers"), "0");
        await shop.write("migrations/older.sql", "ALTER TABLE customers\r\nADD older text;\r\n");
        await migrate();
        await shop.write("migrations/older.sql", "ALTER TABLE customers ADD other text;");
        await assert.rejects(migrate(), /The migration older has changed/);
        await shop.write("migrations/lost.sql", "ALTER TABLE customers ADD lost text;");
        await assert.rejects(migrate(), /lost\.sql is not in the journal/);
      } finally {
        await shop.sh("rm -r migrations && mv original migrations");
      }
      // The previous release can be deployed again.
      await migrate();
      assert.equal(await psql(database, "SELECT count(*) FROM drizzle.__drizzle_migrations"), "4");
    });

    await t.test("migrate reads the flag and the config file", async () => {
      await using database = await ownedDatabase("postgres");
      await shop.write("settings.json", JSON.stringify({ setting: { sql: database.url } }));
      for (const flag of [`--setting 'sql=${database.url}'`, "--config_file settings.json"]) {
        await psql(database, "DROP SCHEMA IF EXISTS drizzle CASCADE; DROP TABLE IF EXISTS customers");
        await shop.sh(`${RUN[runtime]} main.ts migrate ${flag}`);
        assert.equal(await psql(database, "SELECT count(*) FROM customers"), "0");
      }
      await assert.rejects(shop.script("migrate"), /MUON_SQL/);
    });

    await t.test("the sample table can be replaced, and a migration can use a new value of an enum", async () => {
      await using database = await ownedDatabase("postgres");
      const migrate = () => shop.script("migrate", { env: { MUON_SQL: database.url } });
      const journal = JSON.parse(await shop.sh("cat migrations/meta/_journal.json"));
      const add = async (tag, statement) => {
        journal.entries.push({ ...journal.entries[0], tag, when: journal.entries.at(-1).when + 1 });
        await shop.write("migrations/meta/_journal.json", JSON.stringify(journal));
        await shop.write(`migrations/${tag}.sql`, statement);
      };
      await shop.sh("cp -r migrations original");
      try {
        await shop.sh(`rm migrations/${journal.entries.pop().tag}.sql`);
        await add("enum", "CREATE TYPE plan AS ENUM ('free')");
        await migrate();
        await add("value", "ALTER TYPE plan ADD VALUE 'paid'");
        await add("use", "CREATE TABLE plans (plan plan DEFAULT 'paid')");
        await migrate();
        const tables =
          "SELECT to_regclass('customers'), to_regclass('plans'), count(*) FROM muon.muon_outbox";
        assert.equal(await psql(database, tables), "|plans|0");
      } finally {
        await shop.sh("rm -r migrations && mv original migrations");
      }
    });

    await t.test("muon dev keeps its data when the guide adds a table", async () => {
      await using dev = shop.startMuon("dev --api_address 127.0.0.1:0 --web_address 127.0.0.1:0");
      await dev.ready(/ready +dev\.ts/);
      const id = await assertWelcomes(shop);
      await shop.muon("check --save while_dev.json");
      await shop.addInvoices();
      // The migration comes last, so only its own restart can apply it.
      await until(() => shop.muon("get billing").then(() => true, () => false));
      await shop.script("generate");
      await until(() =>
        shop.muon(`call billing add customerId=${id} cents=70`).then(() => true, () => false)
      );
      assert.deepEqual(JSON.parse(await shop.muon("call billing totals --json")), [{
        name: "Ada",
        cents: 70,
      }]);
      await dev.stop("SIGINT");
      assert.doesNotMatch(dev.stderr, / (warn|error) /);
    });

    await t.test("the folder of muon dev takes no empty migration, and notices a changed one", async () => {
      const start = `${RUN[runtime]} dev.ts`;
      await shop.sh(
        "cp migrations/0001_customers.sql first.sql && echo '-- Custom SQL' > migrations/0001_customers.sql",
      );
      await assert.rejects(shop.sh(start), /The migration 0001_customers is empty\. Write/);
      await shop.sh("echo 'SELECT 1;' >> migrations/0001_customers.sql");
      await assert.rejects(shop.sh(start), /The migration 0001_customers has changed/);
      await shop.sh("mv first.sql migrations/0001_customers.sql");
    });

    await t.test("the guide's tests and types hold, also with row-level security", async () => {
      await shop.addTenants();
      await shop.write("src/portal_test.ts", PORTAL_TEST);
      await shop.script("test");
      await shop.checkTypes();
      assert.match(await shop.sh("grep ' check ' README.md | sh -e"), /breaks no caller/);
    });

    await t.test("replicas migrate together, and the service then runs on the server", async () => {
      await using database = await ownedDatabase("postgres");
      const env = { MUON_SQL: database.url };
      // A slow statement makes the replicas overlap.
      await shop.sh(`echo '--> statement-breakpoint\nSELECT pg_sleep(3);' >> migrations/0001_customers.sql`);
      if (runtime === "bun") await shop.sh("bun run build && mv migrations elsewhere");
      const start = runtime === "bun" ? "dist/shop" : `${RUN[runtime]} main.ts`;
      const migrate = () =>
        runtime === "bun" ? shop.sh(`${start} migrate`, { env }) : shop.script("migrate", { env });
      await psql(database, "ALTER ROLE CURRENT_USER SET lock_timeout = '1s'");
      await Promise.all([migrate(), migrate(), migrate()]);
      assert.equal(await psql(database, "SELECT count(*) FROM drizzle.__drizzle_migrations"), "4");

      await using service = shop.start(start, { env });
      await service.ready(/muon: shop 0\.1\.0/);
      await assertWelcomes(shop);
      await assert.rejects(shop.muon(`call shop ${ADA}`), /EmailTaken/);
      assert.match(service.stderr, /broker +postgres/, "one variable also names the place of muon's data");
      assert.equal(await service.stop("SIGTERM"), 0, service.stderr);
      assert.doesNotMatch(service.stderr, /warn|error/i);
    });
  });
}
