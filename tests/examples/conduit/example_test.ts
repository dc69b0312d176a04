/** `examples/conduit` on muon's sources, without the packages of its page, and the guide that quotes it. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { cp, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { after, before, test } from "node:test";
import { pathsIn } from "../../../tools/files.ts";
import { binaryOf, ROOT } from "../../../tools/runtimes.ts";
import { tsc } from "../../../tools/check/steps.ts";
import { spawnProgram } from "../../support/processes.ts";

const EXAMPLE = join(ROOT, "examples", "conduit");
const LONG = { timeout: 120_000 };

// Inside the tree, so that the copy finds the packages of the checkout.
const copy = await mkdtemp(join(ROOT, "tests", ".scratch-conduit-"));
after(() => rm(copy, { recursive: true, force: true }));

before(async () => {
  const scope = join(copy, "node_modules", "@conduit");
  await mkdir(scope, { recursive: true });
  for (const path of await pathsIn(EXAMPLE)) {
    await cp(join(EXAMPLE, path), join(copy, path));
    if (!path.endsWith("/package.json")) continue;
    const folder = dirname(join(copy, path));
    await symlink(folder, join(scope, basename(folder)), "junction");
  }
  const config = {
    extends: "../../tsconfig.json",
    compilerOptions: { noUncheckedIndexedAccess: false },
    include: ["**/*.ts"],
    exclude: ["node_modules", "apps/web/vite.config.ts"],
  };
  await writeFile(join(copy, "tsconfig.json"), JSON.stringify(config));
}, LONG);

async function run([program, ...args]) {
  await using process = spawnProgram(program, { args, cwd: copy });
  assert.equal(await process.exited, 0, process.stdout + process.stderr);
  return process.stdout + process.stderr;
}

for (const file of ["api.test.ts", "services/articles/service.test.ts"]) {
  test(`${file} passes`, LONG, async () => {
    assert.match(await run([binaryOf("bun"), "test", "--timeout=60000", `./${file}`]), /[1-9]\d* pass/);
  });
}

test("the types hold, apart from those of React's components", LONG, async () => {
  assert.equal(await run(tsc("-p", copy, "--pretty", "false")), "");
});
