/** Which services a change restarts, with the import graph of this runtime. */
import assert from "node:assert/strict";
import { mkdir, mkdtemp, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { basename, dirname, join } from "node:path";
import { test, type TestContext } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { realLimit } from "../../../testing/conformance/real_time.ts";
import { importGraph } from "./import_graph.ts";
import { Watcher } from "./watcher.ts";
import { Workspace } from "./workspace.ts";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { runtimeHint } from "./program.ts";

const manifest = (name: string, dependencies = {}) =>
  JSON.stringify({ name, version: "1.0.0", type: "module", exports: "./mod.ts", dependencies });
const FILES = {
  "package.json": `{ "workspaces": ["shared", "users", "orders"] }`,
  "node_modules/installed/package.json": `{ "type": "module", "exports": "./mod.js" }`,
  "node_modules/installed/mod.js": "export const x = 1;",
  "shared/package.json": manifest("shared"),
  "shared/mod.ts": `export { default as words } from "./words.json" with { type: "json" };`,
  "shared/words.json": "[]",
  "users/package.json": manifest("users", { shared: "*", installed: "*" }),
  "users/main.ts": `import "shared"; import "./mod.ts"; import { x } from "installed"; console.log(x);`,
  "users/mod.ts": "export class Users {}",
  "orders/package.json": manifest("orders", { shared: "*" }),
  "orders/main.ts": `import "shared"; import type { Users } from "../users/mod.ts"; export let users: Users;`,
  "web/index.html": `<script type="module" src="/page.tsx"></script>`,
  "web/page.tsx": `import "../ui/button.ts";`,
  "ui/button.ts": "",
};

async function project(t: TestContext, { files = {}, cwd = "", services = ["users", "orders"] } = {}) {
  const root = await realpath(await mkdtemp(join(tmpdir(), "muon-workspace-")));
  const watcher = new Watcher();
  t.after(async () => {
    watcher[Symbol.dispose]();
    await rm(root, { recursive: true });
  });
  const write = async (name: string, text: string, flag = "w") => {
    await mkdir(dirname(join(root, name)), { recursive: true });
    await writeFile(join(root, name), text, { flag });
  };
  for (const [name, text] of Object.entries({ ...FILES, ...files })) await write(name, text);
  await symlink(join(root, "shared"), join(root, "node_modules", "shared"), "junction");
  await delay(5);
  const entries = services.map((name) => join(root, name, "main.ts"));
  const workspace = new Workspace(watcher, { folder: join(root, cwd), runtimeArgs: [] });
  await watcher.add({ files: entries, folders: [join(root, cwd)] });
  await workspace.track(entries);
  /** Replaces or extends a file, and returns the services that restart. */
  const save = async (name: string, text?: string) => {
    await write(name, text ?? "\n", text === undefined ? "a" : "w");
    const affected = await workspace.affected(
      await watcher.next(AbortSignal.timeout(realLimit(60_000))),
      entries,
    );
    await workspace.track(affected);
    return affected.map((entry) => basename(dirname(entry)));
  };
  return { root, save, workspace, watcher, entries };
}

test("the graph has sibling packages and JSON, but no installed package", async (t) => {
  const { root, entries } = await project(t);
  const { files, isComplete } = await importGraph(entries[0]);
  const expected = ["shared/mod.ts", "shared/words.json", "users/main.ts", "users/mod.ts"];
  assert.deepEqual([...files].sort(), expected.map((name) => join(root, name)));
  assert.equal(isComplete, true);
});

test("a change restarts the services that import the file, and an edit of the page restarts none", async (t) => {
  const { save } = await project(t);
  assert.deepEqual(await save("users/mod.ts"), ["users"]);
  assert.deepEqual(await save("shared/words.json"), ["users", "orders"]);
  for (const file of ["web/page.tsx", "web/new.ts", "web/index.html", "ui/button.ts"]) {
    assert.deepEqual(await save(file), [], file);
  }
});

test("a page may share its folder with the services", async (t) => {
  const { save } = await project(t, {
    files: { "index.html": `<script src="/src/app.ts"></script>`, "src/app.ts": "" },
  });
  assert.deepEqual(await save("src/app.ts"), []);
  assert.deepEqual(await save("src/plugin.ts"), ["users", "orders"]);
});

test("files that a service may load in other ways restart it", async (t) => {
  const { save } = await project(t);
  assert.deepEqual(await save("users/migration.ts"), ["users"]);
  assert.deepEqual(await save("plugins/registry.ts"), ["users", "orders"]);
  await save("orders/main.ts", "await import(process.argv[2]);");
  assert.deepEqual(await save("users/mod.ts"), ["users", "orders"]);
  assert.deepEqual(await save("web/page.tsx"), []);
});

test("from a service's own folder, a sibling is watched through a syntax error and missing files", async (t) => {
  const { root, save, workspace, entries } = await project(t, {
    cwd: "users",
    services: ["users"],
    files: { "shared/mod.ts": "const x = {;" },
  });
  assert.equal(await workspace.brokenFile(entries[0]), join(root, "shared", "mod.ts"));
  assert.deepEqual(await save("shared/mod.ts", `import "./new.ts";`), ["users"]);
  assert.equal(await workspace.brokenFile(entries[0]), undefined);
  assert.deepEqual(await save("shared/new.ts", `import "./new.json" with { type: "json" };`), ["users"]);
  assert.deepEqual(await save("shared/new.json", "1"), ["users"]);
  assert.equal((await importGraph(entries[0])).isComplete, true);
});

test("a write between the start of a process and the first look at its import is a change", async (t) => {
  const { root, watcher } = await project(t);
  const file = join(root, "late.json");
  await writeFile(file, "1");
  await watcher.add({ files: [file], folders: [] }, Date.now() - 60_000);
  assert.deepEqual(await watcher.next(AbortSignal.timeout(realLimit(60_000))), [file]);
});

test("a sibling package is watched although only a computed import loads it", async (t) => {
  const files = { "users/main.ts": "await import(process.argv[2]);" };
  const { save } = await project(t, { cwd: "users", services: ["users"], files });
  assert.deepEqual(await save("shared/mod.ts"), ["users"]);
});

test("a package that is built after a failed start is watched", async (t) => {
  const files = { "shared/package.json": manifest("shared").replace("mod.ts", "dist/mod.js") };
  const { root, entries } = await project(t, { files });
  const built = join(root, "shared", "dist", "mod.js");
  await mkdir(dirname(built));
  await writeFile(built, "console.log(1);");
  const graph = await importGraph(entries[0]);
  assert.deepEqual([graph.isComplete, graph.files.has(built)], [true, true]);
});

test("on Node, a failed start names a tsconfig.json whose paths tsx does not read", async (t) => {
  const { entries } = await project(t, {
    files: { "users/tsconfig.json": `{ "compilerOptions": { "paths": {} } }` },
  });
  assert.deepEqual(entries.map((entry) => /tsconfig/.test(runtimeHint(entry))), [
    currentRuntime() === "node",
    false,
  ]);
});
