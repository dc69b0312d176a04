// test: once
import assert from "node:assert/strict";
import { mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { pruneDeclarations } from "./prune_declarations.ts";

test("declarations that an entry reaches stay, with their comments, and the others go", async () => {
  const entry = `export { \n/** @deprecated Use {@link b}. */\nold as a, } from "./a.ts";\n`;
  const old =
    `/**\n * Not an Inner.\n */\nexport declare function old(options: {\n    b: B;\n}): import("./c.ts").C;\n`;
  const files = {
    "mod.d.ts": entry,
    "a.d.ts": `import type { B, Inner } from "./b.ts";\n${old}export declare const inner: Inner;\n`,
    "b.d.ts": `import type { D } from "./d.ts";\nexport type B = 1;\nexport type Inner = D;\n`,
    "c.d.ts": `export type C = 1;\n`,
    "d.d.ts": `export type D = 1;\n`,
  };
  const folder = await mkdtemp(join(tmpdir(), "muon-prune-"));
  try {
    for (const [name, text] of Object.entries(files)) await writeFile(join(folder, name), text);
    await pruneDeclarations(folder, ["mod.d.ts"]);
    const names = (await readdir(folder)).sort();
    assert.deepEqual(await Promise.all(names.map((name) => readFile(join(folder, name), "utf8"))), [
      `import type { B } from "./b.ts";\n${old}export {};\n`,
      `export type B = 1;\nexport {};\n`,
      `export type C = 1;\nexport {};\n`,
      `${entry}export {};\n`,
    ]);
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});
