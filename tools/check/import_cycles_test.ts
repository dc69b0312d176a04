// test: once
import assert from "node:assert/strict";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { importCycles } from "./import_cycles.ts";

test("files that import each other are found, by type too, and import() is allowed", async () => {
  const root = await mkdtemp(join(tmpdir(), "muon-cycles-"));
  try {
    await mkdir(join(root, "lib"));
    const files = {
      "main.ts": `import { a } from "./lib/a.ts";`,
      "lib/a.ts": `import type { B } from "./b.ts";\nimport "node:fs";`,
      "lib/b.ts": `export {\n  type C,\n} from "./c.ts";`,
      "lib/c.ts": `import { a } from "./a.ts";`,
      "lib/d.ts": `import { e } from "./e.ts";`,
      "lib/e.ts": `const d = () => import("./d.ts");`,
    };
    for (const [name, text] of Object.entries(files)) await writeFile(join(root, name), `${text}\n`);
    const [circle, ...others] = await importCycles(root, ["main.ts", "lib"]);
    assert.deepEqual(circle, ["lib/a.ts", "lib/b.ts", "lib/c.ts", "lib/a.ts"]);
    assert.deepEqual(others, []);
  } finally {
    await rm(root, { recursive: true, force: true });
  }
});
