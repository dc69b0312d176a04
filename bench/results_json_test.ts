// test: once
import assert from "node:assert/strict";
import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../tools/runtimes.ts";
import { resultsJson } from "./results_json.ts";

const FOLDER = join(ROOT, "bench", "results");

test("each stored file has one line for each variant", async () => {
  for (const name of await readdir(FOLDER)) {
    const text = await readFile(join(FOLDER, name), "utf8");
    assert.ok(text === resultsJson(JSON.parse(text), name === "network.json" ? 2 : 3), name);
  }
});

test("the values at the given depth have one line each", () => {
  const variants = { 'a "b"': { rounds: [{ cpu: 1.5 }, { cpu: 2 }] }, c: { rounds: [] } };
  assert.deepEqual(resultsJson({ bun: { calls: 5, commit: undefined, variants } }, 3).split("\n"), [
    "{",
    '  "bun": {',
    '    "calls": 5,',
    '    "variants": {',
    '      "a \\"b\\"": {"rounds":[{"cpu":1.5},{"cpu":2}]},',
    '      "c": {"rounds":[]}',
    "    }",
    "  }",
    "}",
    "",
  ]);
});
