/** The guides quote `examples/chat`, which `chat_long_test.ts` runs. */
// test: once
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { ROOT } from "../../../tools/runtimes.ts";
import { blocksOf } from "../../support/snippets.ts";

/** `chat_long_test.ts` takes these files from the guide. */
const ONLY_IN_GUIDE = ["src/assistant.ts", "src/ask.tsx"];

for (const guide of ["rooms.md", "model_answers.md"]) {
  test(`each block of ${guide} is a file of the example`, async () => {
    const blocks = blocksOf(await readFile(join(ROOT, "docs/guides", guide), "utf8"));
    assert.notEqual(blocks.length, 0);
    for (const { path, code } of blocks.filter(({ path }) => !ONLY_IN_GUIDE.includes(path))) {
      assert.equal(code, `// ${path}\n${await readFile(join(ROOT, "examples/chat", path), "utf8")}`);
    }
  });
}
