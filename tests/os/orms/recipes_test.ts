/** The recipes of `examples/orms`, with the built package: their types hold, and they run on each runtime. */
// test: installs
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { cp, readdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { without } from "../../../tools/programs.ts";
import { binaryOf, ROOT } from "../../../tools/runtimes.ts";
import { psql } from "../../../tools/servers/postgres.ts";
import { tsc } from "../../../tools/check/steps.ts";
import { spawnProgram } from "../../support/processes.ts";
import { builtPackage } from "../../support/package.ts";
import { blockWith } from "../../support/project.ts";
import { ownedDatabase } from "../../support/sql_databases.ts";
import { folderWithPackages, generatePrisma, packageFile, PRISMA_CONTRACT } from "./packages.ts";

const EXAMPLE = join(ROOT, "examples/orms");
const REFERENCE = "docs/reference/outbox.md";
const recipes = (await readdir(EXAMPLE))
  .filter((name) => /^\w+\.ts$/.test(name) && name !== "topics.ts")
  .map((name) => `db/${name}`);

/** Places an order with each recipe of its arguments, and prints the event that arrives. */
const MAIN = `
import process from "node:process";
import { createService } from "@muon/muon";
import { inMemory } from "@muon/muon/testing";
const [runtime, ...recipes] = process.argv.slice(2);
const settings = JSON.parse(process.env.SETTINGS);
const alive = setInterval(() => {}, 1000);
for (const recipe of recipes) {
  const { events, place } = await import("./" + recipe);
  const placed = Promise.withResolvers();
  const service = createService({ ...inMemory(), name: "shop", logLevel: "warn", settings, uses: [events] })
    .subscribe("order.wanted", place, { everyNode: true })
    .subscribe("order.placed", placed.resolve, { everyNode: true });
  await service.start();
  await service.publish("order.wanted", runtime + " " + recipe);
  console.log((await placed.promise).id);
  await service.stop();
}
clearInterval(alive);`;

const LONG = { timeout: 300_000 };

describe("the recipes for database layers", { skip: without("postgres") || without("mariadb") }, () => {
  const stack = new AsyncDisposableStack();
  let folder;
  const databases = {};
  const settings = {};

  async function run([program, ...args]) {
    const env = { SETTINGS: JSON.stringify(settings), MUON_MYSQL: settings.mysql };
    await using process = spawnProgram(program, { args, cwd: folder, env });
    assert.equal(await process.exited, 0, process.stdout + process.stderr);
    return process;
  }

  before(async () => {
    folder = stack.use(folderWithPackages()).path;
    await cp((await builtPackage()).home, join(folder, "node_modules/@muon/muon"), { recursive: true });
    for (const name of ["hono", "ws", "cbor-x", "zod"]) {
      await symlink(join(ROOT, "node_modules", name), join(folder, "node_modules", name), "junction");
    }
    await cp(EXAMPLE, join(folder, "db"), { recursive: true });
    const files = {
      "db/contract.ts": PRISMA_CONTRACT,
      "db/schema.ts": "export {};",
      "db/orders.ts": `import { pgTable, text } from "drizzle-orm/pg-core";
        export const orders = pgTable("orders", { id: text().primaryKey() });`,
      "db/types.ts": await readFile(new URL("types.ts.txt", import.meta.url), "utf8"),
      "main.js": MAIN,
    };
    for (const [path, code] of Object.entries(files)) await writeFile(join(folder, path), code);
    generatePrisma(join(folder, "db"), { database: "postgresql", generator: "prisma-client" });
    for (const [name, engine] of Object.entries({ sql: "postgres", mysql: "mariadb", file: "sqlite" })) {
      const database = stack.use(await ownedDatabase(engine));
      await database.run(
        `CREATE TABLE orders (id ${engine === "mariadb" ? "varchar(100)" : "text"} PRIMARY KEY)`,
      );
      databases[engine] = database;
      settings[name] = database.url.replace("sqlite:", "");
    }
  }, LONG);
  after(() => stack.disposeAsync());

  test("their types hold, and a database is no transaction", LONG, async () => {
    assert.equal((await run(tsc("-p", join(folder, "db"), "--pretty", "false"))).stdout, "");
  });

  for (const [runtime, args] of Object.entries({ deno: ["run", "-A", "--no-check"], bun: [], node: [] })) {
    test(`each publishes the event of its order on ${runtime}`, LONG, async () => {
      const names = recipes.filter((name) => runtime === "bun" || name !== "db/drizzle_sqlite.ts");
      const { stdout, stderr } = await run([binaryOf(runtime), ...args, "main.js", runtime, ...names]);
      assert.deepEqual(stdout.trim().split("\n"), names.map((name) => `${runtime} ${name}`));
      assert.doesNotMatch(stderr, /outbox|resource/);
    });
  }

  async function push(...args) {
    const { stdout, stderr } = await run([
      binaryOf("node"),
      packageFile("drizzle-kit/bin.cjs"),
      "push",
      "--force",
      ...args,
    ]);
    assert.match(stdout, /Changes applied/, stdout + stderr);
  }

  test(
    "in a schema of their own, the outbox's tables work, and drizzle-kit push leaves them",
    LONG,
    async () => {
      const { postgres } = databases;
      const inPublic = ["muon_outbox", "muon_handled"].map((name) =>
        `ALTER TABLE muon.${name} SET SCHEMA public`
      );
      await psql(postgres, ...inPublic, "DROP SCHEMA muon");
      await psql(postgres, await blockWith(REFERENCE, "CREATE SCHEMA"), "CREATE TABLE obsolete (id text)");
      await push("--dialect=postgresql", "--schema=db/orders.ts", `--url=${postgres.url}`);
      await run([binaryOf("bun"), "main.js", "moved", "db/postgres.ts", "db/prisma_7.ts", "db/prisma_8.ts"]);
      const tables = await psql(
        postgres,
        "SELECT schemaname || '.' || tablename FROM pg_tables WHERE tablename ~ '^(muon|o)' ORDER BY 1",
      );
      assert.deepEqual(tables.split("\n"), ["muon.muon_handled", "muon.muon_outbox", "public.orders"]);
    },
  );

  test(
    "with the filter, drizzle-kit push of an empty schema drops all tables but those of the outbox",
    LONG,
    async () => {
      await push("--config=db/drizzle.config.ts");
      const [tables] = await databases.mariadb.run("SHOW TABLES");
      assert.deepEqual(tables.flatMap(Object.values), ["muon_handled", "muon_outbox", "muon_outbox_locks"]);
    },
  );
});
