/**
 * The database layers that the outbox is tested with. They are large, so they are installed outside of the checkout, when
 * a test first needs them.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { binaryOf, ROOT } from "../../../tools/runtimes.ts";
import { npmProject } from "../../../tools/servers/install.ts";

const PRISMA_7 = "7.10.1";
const PRISMA_8 = "8.0.1";
const CURRENT = {
  "@electric-sql/pglite": "0.6.4",
  "@libsql/client": "0.18.0",
  "@prisma/adapter-mariadb": PRISMA_7,
  "@prisma/adapter-pg": PRISMA_7,
  "@prisma/client": PRISMA_7,
  "@prisma/orm-family-sql": PRISMA_8,
  "@prisma/orm-framework": PRISMA_8,
  "@prisma/orm-postgres": PRISMA_8,
  "@prisma/orm-target-postgres": PRISMA_8,
  "@prisma/orm-toolchain": PRISMA_8,
  "@types/bun": "1.4.5",
  "@types/pg": "8.23.1",
  "better-sqlite3": "13.2.0",
  "drizzle-kit": "0.31.11",
  "drizzle-orm": "0.45.4",
  "knex": "3.3.0",
  "kysely": "0.29.10",
  "libsql": "0.5.29",
  "mysql2": "3.27.0",
  "pg": "8.23.1",
  "postgres": "4.3.0",
  "postgres3": "npm:postgres@3.4.11",
  "prisma": PRISMA_7,
  "temporal-polyfill": "1.0.9",
  "typeorm": "1.1.4",
};

/** The packages that `MUON_TEST_LAYERS` replaces with earlier versions. */
const EARLIER: Readonly<Record<string, Partial<typeof CURRENT>>> = {
  // The versions that the guide names as the lowest.
  lowest: {
    "@prisma/adapter-pg": "6.1.0",
    "@prisma/client": "6.1.0",
    "better-sqlite3": "11.7.0",
    "drizzle-orm": "0.38.3",
    "knex": "3.1.0",
    "kysely": "0.27.5",
    "mysql2": "3.11.0",
    "pg": "8.13.1",
    "postgres": "4.0.0",
    "postgres3": "npm:postgres@3.4.5",
    "prisma": "6.1.0",
    "typeorm": "0.3.20",
  },
  // Kysely has begun to refuse transactions that have ended, and Prisma runs without its engine in Rust.
  intermediate: {
    "@prisma/adapter-mariadb": "6.16.1",
    "@prisma/adapter-pg": "6.16.1",
    "@prisma/client": "6.16.1",
    "drizzle-orm": "0.44.0",
    "kysely": "0.28.17",
    "prisma": "6.16.1",
    "typeorm": "0.3.31",
  },
};
const PACKAGES = { ...CURRENT, ...EARLIER[process.env.MUON_TEST_LAYERS ?? ""] };

/** Whether Prisma needs its engine in Rust. npm has that engine only as WebAssembly, which has no adapter for MySQL. */
export const PRISMA_NEEDS_ENGINE: boolean = PACKAGES.prisma === "6.1.0";

/** A module that exports the contract of Prisma 8 for the table `orders`. */
export const PRISMA_CONTRACT = `
import { defineContract, postgres15, postgresDriver } from "@prisma/orm-postgres/contract-builder";
export const contract = defineContract(
  { requiredCapabilities: [...postgres15, ...postgresDriver] },
  ({ field, model, type }) => ({
    models: { Order: model("Order", { fields: { id: field.column(type.String()).id() } }).sql({ table: "orders" }) },
  }),
);`;

/** Returns the path of a file of an installed package. */
export function packageFile(path: string): string {
  return join(npmProject(PACKAGES), "node_modules", path);
}

/** Creates a temporary folder whose files can import the packages. `within`: its parent, relative to their project. */
export function folderWithPackages(within = "."): Disposable & { readonly path: string } {
  const path = mkdtempSync(join(npmProject(PACKAGES), within, "test-"));
  writeFileSync(join(path, "package.json"), '{ "type": "module" }');
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) };
}

/** Generates a client of Prisma 7 for the table `orders`, in the subfolder `generated`. */
export function generatePrisma(
  folder: string,
  { database, generator }: Readonly<Record<"database" | "generator", string>>,
): void {
  mkdirSync(folder, { recursive: true });
  const schema = join(folder, "schema.prisma");
  const engine = PRISMA_NEEDS_ENGINE ? 'previewFeatures = ["driverAdapters"]' : 'engineType = "client"';
  const [ofGenerator, ofSource] = PACKAGES.prisma === PRISMA_7 ? ["", ""] : [engine, 'url = env("UNUSED")'];
  writeFileSync(
    schema,
    `generator client {\n provider = "${generator}"\n output = "generated"\n ${ofGenerator}\n}\n` +
      `datasource db {\n provider = "${database}"\n ${ofSource}\n}\nmodel Order {\n id String @id\n @@map("orders")\n}\n`,
  );
  const node = binaryOf("node");
  // Prisma would download its native engines, which neither `generate` nor the tests run.
  const engines = { PRISMA_SCHEMA_ENGINE_BINARY: node, PRISMA_QUERY_ENGINE_LIBRARY: schema };
  const env = { ...process.env, ...engines, CHECKPOINT_DISABLE: "1" };
  execFileSync(node, [packageFile("prisma/build/index.js"), "generate"], { cwd: folder, env, stdio: "pipe" });
  if (PRISMA_NEEDS_ENGINE) useWebAssembly(join(folder, "generated"));
}

/** Makes a generated client load its engine as WebAssembly, which it otherwise does only in Workers. */
function useWebAssembly(client: string): void {
  writeFileSync(join(client, "index.js"), 'module.exports = require("./wasm.js");');
  writeFileSync(
    join(client, "wasm-worker-loader.mjs"),
    `import { readFileSync } from "node:fs";
    export default { default: new WebAssembly.Module(readFileSync(new URL("query_engine_bg.wasm", import.meta.url))) };`,
  );
}

/** Compiles `better-sqlite3` for the tests' Node. Before version 13, its package has no binaries. */
export function buildBetterSqlite(): void {
  const cwd = packageFile("better-sqlite3");
  if (["prebuilds", "build/Release/better_sqlite3.node"].some((path) => existsSync(join(cwd, path)))) return;
  const nodedir = join(ROOT, `node_modules/node/node_modules/node-${process.platform}-${process.arch}`);
  const env = { ...process.env, npm_config_nodedir: nodedir, CFLAGS: "-O0", CXXFLAGS: "-O0 -std=c++20" };
  execFileSync("npm", ["run", "build-release"], { cwd, env, stdio: "pipe" });
}

/** Copies `clients.js` to where its imports resolve. Deno resolves them only for a file within `node_modules`. */
export function installClients(): Disposable & { readonly path: string; readonly url: string } {
  const folder = folderWithPackages("node_modules");
  const file = join(folder.path, "clients.js");
  copyFileSync(new URL("clients.js", import.meta.url), file);
  writeFileSync(join(folder.path, "contract.js"), PRISMA_CONTRACT);
  return { ...folder, url: pathToFileURL(file).href };
}
