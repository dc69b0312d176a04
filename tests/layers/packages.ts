/**
 * The database layers that the outbox is tested with. They are large, so they are installed outside of the checkout, when
 * a test first needs them.
 *
 * @module
 */

import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { pathToFileURL } from "node:url";
import { binaryOf } from "../../tools/runtimes.ts";
import { npmProject } from "../../tools/servers/install.ts";

const PRISMA_7 = "7.10.1";
const PRISMA_8 = "8.0.1";
const PACKAGES = {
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
  "mysql2": "3.27.0",
  "pg": "8.23.1",
  "postgres": "4.3.0",
  "postgres3": "npm:postgres@3.4.11",
  "prisma": PRISMA_7,
  "temporal-polyfill": "1.0.9",
  "typeorm": "1.1.4",
};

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
  writeFileSync(
    join(folder, "schema.prisma"),
    `generator client {\n provider = "${generator}"\n output = "generated"\n}\n` +
      `datasource db {\n provider = "${database}"\n}\nmodel Order {\n id String @id\n @@map("orders")\n}\n`,
  );
  const node = binaryOf("node");
  // Prisma would download the engine for migrations, which `generate` does not run.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: node, CHECKPOINT_DISABLE: "1" };
  execFileSync(node, [packageFile("prisma/build/index.js"), "generate"], { cwd: folder, env, stdio: "pipe" });
}

/** Copies `clients.js` to where its imports resolve. Deno resolves them only for a file within `node_modules`. */
export function installClients(): Disposable & { readonly path: string; readonly url: string } {
  const folder = folderWithPackages("node_modules");
  const file = join(folder.path, "clients.js");
  copyFileSync(new URL("clients.js", import.meta.url), file);
  writeFileSync(join(folder.path, "contract.js"), PRISMA_CONTRACT);
  return { ...folder, url: pathToFileURL(file).href };
}
