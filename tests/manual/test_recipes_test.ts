/** The test of docs/guides/testing.md passes in a project that has the built package, with each runner of the guides. */
// test: once
// test: installs
// test: posix
// test: very heavy
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cp, mkdir, mkdtemp, readdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { binaryOf, ROOT } from "../../tools/runtimes.ts";
import { builtPackage } from "../support/package.ts";
import { blockWith } from "../support/project.ts";
import { blocksOf } from "../support/snippets.ts";

const page = await readFile(join(ROOT, "docs/guides/testing.md"), "utf8");
const files = blocksOf(page).filter(({ path }) => path?.startsWith("cart."));
const lines = async (page: string, text: string) => (await blockWith(page, text)).trim().split("\n");
const onNode = await readFile(join(ROOT, "docs/guides/node.md"), "utf8");
const commands = [
  ...await lines("docs/guides/testing.md", "bun test"),
  /^\| `deno test -A` +\| `(.+)`/m.exec(onNode)![1],
  (await lines("docs/guides/node.md", "vitest run")).at(-1)!,
];
assert.equal(commands.length, 4);
const { home } = await builtPackage();

for (const command of commands) {
  test(`the recipe for ${command}`, async (t) => {
    const project = await mkdtemp(join(tmpdir(), "muon-recipe-"));
    t.after(() => rm(project, { recursive: true }));
    await cp(home, join(project, "node_modules/@muon/muon"), { recursive: true });
    for (const name of ["hono", "cbor-x", "ws", "zod", "vitest", "tsx", "esbuild", "@types"]) {
      await symlink(join(ROOT, "node_modules", name), join(project, "node_modules", name));
    }
    const manifest = { type: "module", dependencies: { "@muon/muon": "*", zod: "*" } };
    await writeFile(join(project, "package.json"), JSON.stringify(manifest));
    const runner = command.includes("vitest") ? "vitest" : "node:test";
    for (const { path, code } of files) {
      await writeFile(join(project, path!), code.replace("node:test", runner));
    }

    const [runtime, ...args] = command
      .replace("npx vitest", "node node_modules/vitest/vitest.mjs")
      .replace("npx tsx", "node node_modules/tsx/dist/cli.mjs")
      .split(" ");
    const state = join(project, "state");
    await mkdir(state);
    const { stdout, stderr } = await promisify(execFile)(binaryOf(runtime as "node"), args, {
      cwd: project,
      env: { ...process.env, NO_COLOR: "1", XDG_STATE_HOME: state },
    }).catch(({ stdout, stderr }) => assert.fail(stdout + stderr));
    assert.match(stdout + stderr, /\b2 pass|\bpass 2\b/);
    assert.deepEqual(await readdir(state), []);
  });
}
