// test: once
// test: programs
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { without } from "../programs.ts";
import { ROOT } from "../runtimes.ts";

// Such a file is in each fresh clone, although only an installation or a build should write it.
test("git tracks no file that it ignores", { skip: without("git") }, () => {
  const args = ["ls-files", "--cached", "--ignored", "--exclude-per-directory=.gitignore"];
  assert.equal(execFileSync("git", args, { cwd: ROOT, encoding: "utf8" }), "");
});
