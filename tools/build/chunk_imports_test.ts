// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { joinChunkImports } from "./chunk_imports.ts";

test("each chunk is imported once, in the same order, with only the names that the file uses", () => {
  const code = [
    'import "./shared-2.js";',
    'import { idle } from "../chunks/chunk-AB12CD34.js";',
    'import { unused } from "hono";',
    'import {\n  read,\n  read as read2,\n  write as $write2\n} from "./shared-2.js";',
    "read(...$write2);",
    'import { close, open } from "./shared-2.js";',
    "export { open as start };",
  ];
  assert.deepEqual(joinChunkImports(code.join("\n")).split("\n"), [
    'import { read, write as $write2, open } from "./shared-2.js";',
    'import "../chunks/chunk-AB12CD34.js";',
    'import { unused } from "hono";',
    "read(...$write2);",
    "export { open as start };",
  ]);
});

test("the imports in the template of a project stay as they are", () => {
  const code = 'var main = `\nimport { a } from "./greeter.js";\nimport { b } from "./greeter.js";\n`;\n';
  assert.equal(joinChunkImports(code), code);
});
