// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { targetsOf, withoutCode } from "../../tests/support/links.ts";
import { ROOT } from "../runtimes.ts";
import { llmsText } from "./llms.ts";
import { INDEX, readPages } from "./pages.ts";

const guide = `# Calls

## 1. Call

See [below](#more), [the start](../start.md#top), [zod](https://zod.dev) and \`list[0](input)\`.

\`\`\`sh
# No heading
echo "[no](link.md)"
\`\`\`

### More

This is not quoted.
`;
const pages = new Map([["README.md", "# muon\n\nA framework\nfor services.\n\nMore.\n"], [
  INDEX,
  "# Manual\n\n## Guides\n\n### Basics\n\n- [A guide](guides/calls.md): how to call\n",
], ["docs/guides/calls.md", guide]]);

test("llms.txt has a summary, the quoted sections with links from the root, and the navigation", () => {
  assert.equal(
    llmsText(pages, [{ page: "docs/guides/calls.md", heading: "1. Call" }]),
    `# muon

> A framework for services.

The sections below are quoted from the manual. The lists after them link all its pages, relative to this file.

**Call** (from [docs/guides/calls.md](docs/guides/calls.md))

See [below](docs/guides/calls.md#more), [the start](docs/start.md#top), [zod](https://zod.dev) and \`list[0](input)\`.

\`\`\`sh
# No heading
echo "[no](link.md)"
\`\`\`

## Guides: Basics

- [Calls](docs/guides/calls.md): how to call
`,
  );
});

test("a quoted heading that is gone is an error", () => {
  assert.throws(
    () => llmsText(pages, [{ page: "docs/guides/calls.md", heading: "No heading" }]),
    /docs\/guides\/calls\.md has no heading "No heading"/,
  );
});

test("muon's own llms.txt links only pages, and has only links below its headings", async () => {
  const manual = await readPages(ROOT);
  const text = llmsText(manual);
  assert.deepEqual(targetsOf("llms.txt", text).filter(({ path }) => !manual.has(path)), []);
  const lines = withoutCode(text).split("\n");
  const lists = lines.slice(lines.findIndex((line) => line.startsWith("## ")));
  assert.deepEqual(lists.filter((line) => !/^(?:## .+|- \[.+?\]\(\S+\.md\)(?:: .+)?|)$/.test(line)), []);
  for (const name of ["@Service(", "@Method(", "@Subscribe(", "@Workflow(", "await run(", "connect("]) {
    assert.ok(text.includes(name), `the quoted sections show ${name}`);
  }
});
