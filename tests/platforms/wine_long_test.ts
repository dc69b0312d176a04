/** The package and its build on the Windows builds of Node and Bun. */
// test: once
// test: alone
import assert from "node:assert/strict";
import { readdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { test } from "node:test";
import { filesIn } from "../../tools/files.ts";
import { runNpm } from "../../tools/npm/run.ts";
import { without } from "../../tools/programs.ts";
import { builtPackage, copySources } from "../support/package.ts";
import { createProject, PASSED } from "./first_day.ts";
import { windowsBinary, Wine } from "./wine.ts";

const skip = without("wine", "mingw", "namespaces", "micromamba");
const FOR_WINDOWS = ["--os=win32", "--cpu=x64", "--ignore-scripts"];

for (const runtime of ["node", "bun"]) {
  test(`the packed package works on ${runtime} for Windows`, { skip }, async () => {
    await using wine = await Wine.open();
    const cwd = await createProject(wine.drive, { flags: FOR_WINDOWS });
    assert.match(await wine.run(await windowsBinary(runtime), { args: ["steps.mjs"], cwd }), PASSED);
  });
}

async function builtFiles(folder) {
  const entries = await readdir(join(folder, "dist"), { recursive: true, withFileTypes: true });
  return entries.filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(folder, join(parentPath, name))).sort();
}

test(
  "an install from git builds a working package on Windows, also from sources with CRLF",
  { skip },
  async () => {
    await using wine = await Wine.open();
    const node = await windowsBinary("node");
    const clone = join(wine.drive, "my clone");
    await copySources(clone);
    for (const file of (await filesIn(clone)).filter((file) => /\.(ts|m?js|json|css|html)$/.test(file))) {
      await writeFile(file, (await readFile(file, "utf8")).replaceAll("\n", "\r\n"));
    }
    await runNpm(["ci", "--prefer-offline", "--no-audit", ...FOR_WINDOWS], clone);
    await wine.run(node, { args: ["tools/npm/lifecycle.mjs", "prepare"], cwd: clone });

    const { home } = await builtPackage();
    const declarations = async (folder) =>
      (await builtFiles(folder)).filter((file) => /\.d\.ts$|\.mts$/.test(file));
    assert.deepEqual(await declarations(clone), await declarations(home));
    for (const file of await declarations(home)) {
      assert.equal(await readFile(join(clone, file), "utf8"), await readFile(join(home, file), "utf8"), file);
    }
    const cwd = await createProject(wine.drive, { flags: FOR_WINDOWS });
    const dist = join(cwd, "node_modules", "@muon", "muon", "dist");
    await rm(dist, { recursive: true });
    await rename(join(clone, "dist"), dist);
    assert.match(await wine.run(node, { args: ["steps.mjs"], cwd }), PASSED);
  },
);
