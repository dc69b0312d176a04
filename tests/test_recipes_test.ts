/** The recipes of docs/guides/testing.md pass in a project that has the built package, each with its own command. */
// test: once
// test: installs
// test: posix
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { binaryOf, ROOT } from "../tools/runtimes.ts";
import { builtPackage } from "./support/package.ts";
import { blocksOf } from "./support/snippets.ts";

const page = await readFile(join(ROOT, "docs/guides/testing.md"), "utf8");
const service = blocksOf(page).find(({ path }) => path === "cart.ts")!;
const { home } = await builtPackage();

for (const runner of ["vitest", "deno test", "bun test"]) {
  test(`the recipe for ${runner}`, async (t) => {
    const project = await mkdtemp(join(tmpdir(), "muon-recipe-"));
    t.after(() => rm(project, { recursive: true }));
    await cp(home, join(project, "node_modules/@muon/muon"), { recursive: true });
    for (const name of ["hono", "cbor-x", "ws", "zod", "vitest", "esbuild", "@types"]) {
      await symlink(join(ROOT, "node_modules", name), join(project, "node_modules", name));
    }
    const manifest = { type: "module", dependencies: { "@muon/muon": "*", zod: "*" } };
    await writeFile(join(project, "package.json"), JSON.stringify(manifest));
    const blocks = blocksOf(page.split(/^#+ /m).find((section) => section.startsWith(`${runner}\n`))!);
    for (const { path, code } of [service, ...blocks]) if (path) await writeFile(join(project, path), code);

    const command = blocks.find(({ language }) => language === "sh")!.code.trim().split("\n").at(-1)!;
    const [runtime, ...args] = command.replace("npx vitest", "node node_modules/vitest/vitest.mjs").split(
      " ",
    );
    const state = join(project, "state");
    await mkdir(state);
    const { stdout, stderr } = await promisify(execFile)(binaryOf(runtime as "node"), args, {
      cwd: project,
      env: { ...process.env, NO_COLOR: "1", XDG_STATE_HOME: state },
    }).catch(({ stdout, stderr }) => assert.fail(stdout + stderr));
    assert.match(stdout + stderr, /\b2 pass/);
    assert.deepEqual(await readdir(state), []);
  });
}
