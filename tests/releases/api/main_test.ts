// test: once
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { spawnOn } from "../../support/processes.ts";
import { ROOT } from "../../../tools/runtimes.ts";

/** Names that muon never had. They show that a removal is noticed, and stays in the list. */
const GONE = [
  "flags service: never",
  "types muon Context: setTrailer(2)",
  "types muon Service client(1): never",
  "values muon/never: run",
  "values muon: Context",
];

test(
  "no public name is gone, and all are listed",
  async () => {
    const lines = (await readFile(join(ROOT, "tests/releases/api/names.txt"), "utf8")).trim().split(/\r?\n/);
    const folder = await mkdtemp(join(tmpdir(), "muon-api-"));
    try {
      const copy = join(folder, "names.txt");
      await writeFile(
        copy,
        [...lines.filter((line) => !line.startsWith("programs:")), ...GONE].join("\n"),
      );
      await using tool = spawnOn("node", "tests/releases/api/main.ts", { args: ["--add", copy] });
      assert.equal(await tool.exited, 1);
      const [, gone = []] = tool.stdout.split(/^.*:$/m).map((part) => part.match(/.+/g)?.flatMap(namesIn));
      const real = gone.filter((name) => !GONE.includes(name)).join("\n");
      assert.deepEqual(
        gone.sort(),
        GONE,
        `Restore these names as @deprecated aliases:\n${real}${tool.stderr}`,
      );

      const before = new Set([...lines, ...GONE].flatMap(namesIn));
      const after = new Set((await readFile(copy, "utf8")).trim().split("\n").flatMap(namesIn));
      assert.deepEqual([...before.difference(after)], []);
      const added = [...after.difference(before)].join("\n");
      assert.equal(
        added,
        "",
        `List these new names with "npx tsx tests/releases/api/main.ts --add":\n${added}`,
      );
    } finally {
      await rm(folder, { recursive: true });
    }
  },
);

function namesIn(line: string) {
  const [place, names] = line.split(": ");
  return names!.split(" ").map((name) => `${place}: ${name}`);
}
