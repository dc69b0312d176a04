// test: once
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { typeErrors } from "../../../tests/support/type_errors.ts";

test("the compiler explains Drizzle's database in place of a transaction by Drizzle's transaction", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "muon-layer-types-"));
  t.after(() => rm(folder, { recursive: true }));
  await writeFile(
    join(folder, "main.ts"),
    `import type { ServerTransaction } from ${JSON.stringify(join(import.meta.dirname, "layer_types.ts"))};
    declare const db: Record<"select" | "selectDistinct" | "insert" | "execute" | "query", () => void>;
    export const tx: ServerTransaction = db;`,
  );
  const compilerOptions = { strict: true, noEmit: true, allowImportingTsExtensions: true, types: [] };
  await writeFile(join(folder, "tsconfig.json"), JSON.stringify({ compilerOptions, files: ["main.ts"] }));
  const errors = await typeErrors(join(folder, "tsconfig.json"));
  assert.match(errors, /'rollback' is missing .* 'DrizzleTransaction'/);
  assert.doesNotMatch(errors, /Prisma/);
});
