/** `@muon/muon/query` of the packed package with TanStack Query, at run time and for the compiler. */
// test: once
// test: posix
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { after, test } from "node:test";
import manifest from "../../package.json" with { type: "json" };
import { ROOT } from "../../tools/runtimes.ts";
import { blockWith } from "../support/project.ts";
import { projectWith, writeFiles } from "./toolchain.ts";

const project = await projectWith([
  "@tanstack/react-query@5",
  "react@19",
  "@types/react@19",
  `typescript@${manifest.devDependencies.typescript}`,
]);
after(() => project[Symbol.asyncDispose]());
const fixture = (name) => readFile(join(ROOT, "tests", "fixtures", "tanstack", name), "utf8");
await writeFiles(project, {
  "page/articles.ts": await fixture("articles.ts"),
  "page/main.ts": await fixture("main.ts.txt"),
  "page/likes.tsx": await blockWith("docs/guides/browser_client.md", "useQueryClient"),
  "page/form.tsx": await blockWith("docs/guides/browser_client.md", "useQueryClient") +
    await fixture("form.tsx.txt"),
  "page/cache.ts": await fixture("cache.ts.txt"),
  "page/tsconfig.json": JSON.stringify({
    compilerOptions: {
      strict: true,
      target: "esnext",
      module: "nodenext",
      jsx: "react-jsx",
      types: ["node"],
      allowImportingTsExtensions: true,
      skipLibCheck: true,
      noEmit: true,
    },
  }),
});

test("the hooks know the inputs, outputs and declared errors, also in the guide", async () => {
  assert.equal(await project.sh("npx tsc -p page"), "");
});

test("TanStack Query caches, invalidates, pages, skips and cancels", async () => {
  assert.equal(await project.sh("bun page/main.ts"), "done\n");
});

test("a page gets less than 3.5 kB, and no module of Node", async () => {
  // Only a page that hydrates gets the code that reads tags.
  for (const [names, most] of [["{ createQueries }", 3_500], ["*", 4_100]]) {
    await project.write("entry.js", `export ${names} from "@muon/muon/query";`);
    const { length } = await project.sh("bun build --minify entry.js");
    assert.ok(length < most, `${length} bytes`);
  }
});
