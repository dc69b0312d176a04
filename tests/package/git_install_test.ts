/** muon from a git URL, and muon in the git repository of a project. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { without } from "../../tools/programs.ts";
import { builtPackage, repository } from "../support/package.ts";
import { Project } from "../support/project.ts";

const skip = without("git");

test("Bun runs and compiles a git URL without a build", { skip }, async () => {
  await using project = await Project.of("greeter");
  await project.sh(`bun add git+file://${await repository()} zod`);
  await project.assertGreets("bun");
  assert.match(await project.sh("bun build --compile main.ts && ./main --describe"), /Greeter\.Hello/);
  for (const command of ["bunx muon", "bunx --bun muon"]) {
    assert.match(await project.sh(`! ${command} 2>&1`), /bun pm trust @muon\/muon/);
  }
});

test("a new project keeps its muon in git, and starts without dev dependencies", { skip }, async () => {
  await using project = await Project.of("greeter");
  await project.sh(`bun add ${(await builtPackage()).tarball} zod
    bunx --bun muon new hello --runtime node && cd hello
    printf 'node_modules\\ndist\\n' > .gitignore && git init -q && git add . && git checkout-index -a --prefix=${project.parent}/copy/`);
  const script = "npm install --omit=dev && npm start -- --describe";
  assert.match(await project.sh(script, { cwd: join(project.parent, "copy") }), /Hello\.Hello/);
});
