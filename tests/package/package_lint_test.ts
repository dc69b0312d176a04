/** The packed package, as two linters of packages see it. The first run downloads them. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { binaryOf } from "../../tools/runtimes.ts";
import { fromNpm } from "../../tools/servers/install.ts";
import { builtPackage } from "../support/package.ts";

const { tarball } = await builtPackage();

function assertAccepts(spec, [command, ...args]) {
  const script = join(fromNpm(spec), ".bin", command);
  const { status, stdout, stderr } = spawnSync(binaryOf("node"), [script, ...args], { encoding: "utf8" });
  assert.equal(status, 0, stdout + stderr);
}

test("publint has no error and no warning", () => {
  assertAccepts("publint@0.3.25", ["publint", "run", tarball, "--strict"]);
});

test("each export has the right types, for Node, for CommonJS projects and for bundlers", () => {
  // The package has only ES modules, which Node can also load with `require`.
  const flags = ["--no-definitely-typed", "--ignore-rules=cjs-resolves-to-esm"];
  assertAccepts("@arethetypeswrong/cli@0.18.5", ["attw", tarball, ...flags]);
});
