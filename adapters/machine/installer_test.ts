// test: every runtime
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { installCommandOf } from "./installer.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-installer-"));
after(() => rmSync(folder, { recursive: true }));
const COMMAND = "node_modules/@muon/muon/dist/bin/muon.mjs";

/** Returns the advice in a tree with these files. Each package.json names muon, unless its folder is `web`. */
function adviceIn(files, { main = "main.ts", cwd = ".", isDev = false, fallback = "npm install" } = {}) {
  const root = mkdtempSync(join(folder, "tree-"));
  for (const file of files.split(" ").filter(Boolean)) {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), file.startsWith("web/") ? "{}" : '{ "@muon/muon": "file:muon.tgz" }');
  }
  const program = { main: main === null ? undefined : join(root, main), cwd: join(root, cwd), fallback };
  return installCommandOf(program, { packages: ["jose"], isDev }).replace(root, "ROOT").replaceAll("\\", "/");
}

test("the advice names the installer of the nearest lock file", () => {
  assert.equal(adviceIn("package.json bun.lock"), "bun add jose");
  assert.equal(adviceIn("package.json pnpm-lock.yaml"), "pnpm add jose");
  assert.equal(adviceIn("package.json yarn.lock"), "yarn add jose");
  assert.equal(adviceIn("package.json package-lock.json", { fallback: "bun add" }), "npm install jose");
  assert.equal(adviceIn("bun.lock a/package.json", { main: "a/src/main.ts", cwd: "a" }), "bun add jose");
  assert.equal(adviceIn("bun.lock a/package-lock.json", { main: "a/main.ts", cwd: "a" }), "npm install jose");
});

test("deno add is advised only where it cannot destroy muon's installation", () => {
  assert.equal(adviceIn("deno.json deno.lock"), "deno add npm:jose");
  assert.equal(
    adviceIn("web/deno.jsonc web/package.json", { main: "web/main.ts", cwd: "web" }),
    "deno add npm:jose",
  );
  assert.equal(adviceIn("deno.json deno.lock package.json package-lock.json"), "npm install jose");
  assert.equal(adviceIn("deno.json deno.lock package.json"), "npm install jose");
  assert.equal(adviceIn("deno.json a/package.json", { main: "a/main.ts" }), "npm install jose (in ROOT/a)");
});

test("the advice names the project's folder if the user is elsewhere", () => {
  assert.equal(adviceIn("a/bun.lock", { main: "a/main.ts", cwd: "ab" }), "bun add jose (in ROOT/a)");
});

test("the muon command gets its packages beside its own installation", () => {
  assert.equal(adviceIn("package.json bun.lock", { main: COMMAND }), "bun add jose");
  assert.equal(adviceIn("app/bun.lock", { main: `lib/${COMMAND}`, cwd: "app" }), "npm install -g jose");
  const global = { main: `global/${COMMAND}`, cwd: "app" };
  assert.equal(
    adviceIn("global/package.json global/bun.lock app/yarn.lock", global),
    "bun add jose (in ROOT/global)",
  );
  assert.equal(adviceIn("global/package.json app/yarn.lock", { ...global, isDev: true }), "yarn add -D jose");
});

test("a binary, and a program that a tool starts, belong to the working directory", () => {
  assert.equal(adviceIn("pnpm-lock.yaml", { main: null }), "pnpm add jose");
  assert.equal(
    adviceIn("tool/yarn.lock app/bun.lock", { main: "tool/node_modules/a/b.js", cwd: "app" }),
    "bun add jose",
  );
  assert.equal(adviceIn("", { main: null, fallback: "bun add" }), "bun add jose");
});
