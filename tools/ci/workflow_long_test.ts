/** The workflow of GitHub Actions. The first run downloads actionlint. */
// test: once
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../programs.ts";
import { ROOT } from "../runtimes.ts";
import { fromConda } from "../servers/install.ts";

test("actionlint accepts the workflow", { skip: without("micromamba") }, () => {
  const actionlint = join(fromConda("actionlint=1.7.12"), "bin", "actionlint");
  const workflow = join(ROOT, ".github", "workflows", "tests.yml");
  const { status, stdout, stderr } = spawnSync(actionlint, [workflow], { encoding: "utf8" });
  assert.equal(status, 0, stdout + stderr);
});
