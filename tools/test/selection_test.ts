/** The tests that a command finds for a source file. */
// test: once
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { findRuns } from "./selection.ts";

const FILES = {
  "shop/cart.ts": 'import { sum } from "../math/sum.ts";\nimport { tax } from "./internal/tax.ts";',
  "shop/internal/tax.ts": "",
  "shop/checkout_test.ts": "",
  "shop/crowd_long_test.ts": "",
  "site/page.ts": 'import { cart } from "../shop/cart.ts";',
  "site/page_test.ts": "",
  "tests/orders_test.ts": 'const { cart } = await import("../shop/cart.ts");',
  "math/sum.ts": "",
  "unused/alone.ts": "",
};
const root = mkdtempSync(join(tmpdir(), "muon-selection-"));
after(() => rmSync(root, { recursive: true }));
for (const [path, text] of Object.entries(FILES)) {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}

const filesFor = async (parts, stages = "named") =>
  (await findRuns({ root, parts, stages, runtimes: ["bun"] })).map(({ file }) => file.path);

test("a source file stands for the tests that import it or lie beside it", async () => {
  assert.deepEqual(await filesFor(["shop/cart.ts"]), ["shop/checkout_test.ts", "tests/orders_test.ts"]);
  assert.deepEqual(await filesFor(["shop/internal/tax.ts"]), ["shop/checkout_test.ts"]);
  assert.deepEqual(await filesFor(["shop/cart.ts"], ["long"]), ["shop/crowd_long_test.ts"]);
});

test("without such tests, it stands for those beside the files that import it", async () => {
  assert.deepEqual(await filesFor(["math/sum.ts"]), ["shop/checkout_test.ts"]);
});

test("source files and parts of paths add up, and each test runs once", async () => {
  assert.deepEqual(await filesFor(["math/sum.ts", "shop/internal/tax.ts", "page"]), [
    "shop/checkout_test.ts",
    "site/page_test.ts",
  ]);
});

test("a source file that no test reaches, or that does not exist, is an error", async () => {
  await assert.rejects(
    filesFor(["page", "unused/alone.ts"]),
    /No test of this command is near unused\/alone\.ts/,
  );
  await assert.rejects(filesFor(["shop/card.ts"]), /no source file has this path/);
});
