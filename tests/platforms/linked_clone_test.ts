/** Deno checks the source of a linked clone, and installs only the packages in the `imports` of its `deno.json`. */
// test: once
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { test } from "node:test";
import { withoutComments } from "../../tools/check/check_exports.ts";
import { ROOT } from "../../tools/runtimes.ts";

const { exports, imports } = JSON.parse(withoutComments(readFileSync(join(ROOT, "deno.json"), "utf8")));

/** The compiler follows imports of types and `import()`, too. */
const SPECIFIERS = /^(?:import|export)\s[^;"']*?\sfrom\s+"([^"]+)"|^[^*\n]*?\bimport\(\s*"([^"]+)"/gm;

test("each package that an export reaches is installed with a linked clone", () => {
  const files = new Set(Object.values(exports).map((path) => join(ROOT, path)));
  const missing = [];
  for (const file of files) {
    for (const [, declared, dynamic] of readFileSync(file, "utf8").matchAll(SPECIFIERS)) {
      const specifier = declared ?? dynamic;
      const path = join(dirname(file), specifier);
      if (specifier.startsWith(".")) {
        if (existsSync(path)) files.add(path);
      } else if (!specifier.includes(":") && !(/^(?:@[^/]+\/)?[^/]+/.exec(specifier)[0] in imports)) {
        missing.push(`${specifier} in ${relative(ROOT, file)}`);
      }
    }
  }
  assert.ok(files.size > 1_000);
  assert.deepEqual(missing, []);
});
