// test: once
// test: programs
// test: very heavy
import assert from "node:assert/strict";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathsIn } from "../tools/files.ts";
import { without } from "../tools/programs.ts";
import { hasCommit, LAST_RELEASE } from "../tools/releases.ts";
import { EarlierCommit } from "./earlier_commit.ts";
import { questions } from "./questions.ts";
import { run } from "./run.ts";

const skip = without("git") || !hasCommit(LAST_RELEASE) && "git lacks the last release";

test(
  "an earlier commit runs the checkout's benchmark on its own sources",
  { skip },
  async () => {
    const [page] = await questions(["workload_page"]);
    let root: string;
    {
      using earlier = new EarlierCommit(LAST_RELEASE);
      const question = earlier.addTo(page!);
      root = question.variants[0]!.load.root!;
      const options = {
        // Only Deno checks that the installed packages have the versions of `package.json`.
        runtime: "deno",
        rounds: 1,
        calls: 5,
        pinned: false,
        only: ({ kind }) => kind !== "peer",
      };
      assert.deepEqual(Object.keys(await run(question, options)), [`muon at ${LAST_RELEASE}`, "muon"]);

      const entry = join(root, "mod.ts");
      writeFileSync(entry, `${readFileSync(entry, "utf8")}\nthrow new Error("the earlier sources");`);
      await assert.rejects(run(question, options), /the earlier sources/);
    }
    assert.equal(existsSync(root), false);
  },
);

test("the last release has each file that the benchmarks import, although files move", { skip }, async () => {
  using earlier = new EarlierCommit(LAST_RELEASE);
  const [page] = await questions(["workload_page"]);
  const bench = join(earlier.addTo(page!).variants[0]!.load.root!, "bench");
  // The files directly in the folder run in the checkout, unless a variant imports them. So does `bench:network`.
  const programs = (await pathsIn(bench)).filter((path) => /^(?!network\/).*\/.*(?<!_test)\.ts$/.test(path));
  const missing = programs.flatMap((path) =>
    [...readFileSync(join(bench, path), "utf8").matchAll(/(?:from|import) ?\(?"(\.\.\/[^"]+)"/g)]
      .filter(([, file]) => !existsSync(join(bench, path, "..", file))).map(([, file]) => `${path}: ${file}`)
  );
  assert.deepEqual(missing, []);
});

test("a commit that git does not have is refused", () => {
  assert.throws(
    () => new EarlierCommit("no-such-commit"),
    /--against=no-such-commit: git has no such commit/,
  );
});
