/** The ways in of docs/guides/install.md that need no git. */
// test: once
// test: installs
// test: posix
// test: very heavy
import { dirname } from "node:path";
import { test } from "node:test";
import { RUNTIMES } from "../../tools/runtimes.ts";
import { builtPackage } from "../support/package.ts";
import { blockWith, Project } from "../support/project.ts";

const PAGE = "docs/guides/install.md";

async function installed(by: string) {
  const project = await Project.of("greeter");
  const command = await blockWith(PAGE, `${by} /path/to/muon/`);
  await project.sh(command.replace("/path/to/muon", dirname((await builtPackage()).tarball)));
  return project;
}

test("npm installs the packed file, for Deno's checker, too", async () => {
  await using project = await installed("npm install");
  await project.sh("npm install --save-dev @types/node@26");
  await project.write("tsconfig.json", await blockWith("docs/guides/install.md", "// tsconfig.json"));
  await project.write("main_test.ts", `import "./main.ts";\nDeno.test("has Deno's types", () => {});`);
  await project.sh("deno check && deno test -A");
});

test("pnpm installs the packed file", async () => {
  await using project = await installed("pnpm add");
  await project.assertGreets("deno run -A");
});

test("Bun installs the packed file, and its muon new makes projects that install", async () => {
  await using project = await installed("bun add");
  await project.assertGreets("bun");
  for (const runtime of RUNTIMES) await project.assertCreates("app/node_modules/.bin/muon", runtime);
});
