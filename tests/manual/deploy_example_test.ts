// test: once
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../tools/runtimes.ts";
import { shopFiles } from "../support/tutorial_shop.ts";

test("examples/deploy has the tutorial's shop", async () => {
  for (const [name, text] of Object.entries(await shopFiles())) {
    assert.equal(readFileSync(join(ROOT, "examples/deploy", name), "utf8"), text, name);
  }
});
