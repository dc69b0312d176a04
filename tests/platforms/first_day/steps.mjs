/**
 * What a user does on the first day, in a project that has the package and the README's files. It starts all programs
 * on its own runtime, so it runs unchanged on every system and under Wine.
 */
import { connect } from "@muon/muon";
import { kv, workflows } from "@muon/muon/os";
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import * as z from "zod";

const PATIENCE = 90_000;
const MUON = resolve("node_modules/@muon/muon/dist/bin/muon.mjs");
const children = [];
process.on("exit", () => children.forEach((child) => child.kill("SIGKILL")));

function start(args, env = {}) {
  const loader = "Bun" in globalThis || !args[0].endsWith(".ts") ? [] : ["--import", "tsx"];
  const child = spawn(process.execPath, [..."Deno" in globalThis ? ["run", "-A"] : loader, ...args], {
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "pipe"],
  });
  children.push(child);
  const program = {
    stdout: "",
    output: "",
    exited: once(child, "close").then(([code]) => code),
    async prints(pattern) {
      for (const deadline = Date.now() + PATIENCE; !pattern.test(program.output); await sleep(50)) {
        assert.ok(
          Date.now() < deadline && child.exitCode === null,
          `${args}: no ${pattern}\n${program.output}`,
        );
      }
      return program;
    },
    async crash() {
      child.kill("SIGKILL");
      await program.exited;
    },
  };
  child.stdout.on("data", (text) => program.stdout += text);
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (text) => program.output += text);
  return program;
}

async function run(...args) {
  const program = start(args);
  assert.equal(await program.exited, 0, `${args}\n${program.output}`);
  return program.stdout;
}

console.log("the README's service and client");
const greeter = await start(["main.ts"]).prints(/muon: greeter/);
assert.equal(await run("client.ts"), "Hello John\n1\n2\n3\n");

console.log("the command");
assert.match(await run(MUON, "call", "greeter", "hello", "name=Ada"), /Hello Ada/);
assert.match(await run(MUON, "logs", "greeter"), /started/);
assert.match(await run(MUON, "openapi", "main.ts"), /greeting/);
await run(MUON, "doctor");
await greeter.crash();
assert.doesNotMatch(await run(MUON, "list"), /greeter/);

console.log("muon dev finishes a call while it replaces the service");
const stopFile = resolve("stop");
const dev = await start([MUON, "dev", "shop.ts", "--no_web"], { MUON_PARENT_STOP_FILE: stopFile }).prints(
  /^ready/m,
);
const mesh = await connect();
const work = mesh.call("shop", "Shop.Work", undefined, { timeout: PATIENCE });
await dev.prints(/working/);
appendFileSync("shop.ts", "\n");
assert.equal(await work, "done");
await dev.prints(/stopped in order/);

console.log("the README's workflow survives a crash, and its event reaches the store");
const trials = await start(["trials.ts"]).prints(/muon: trials/);
const trial = workflows(mesh, "trials").trial("first");
await trial.start("ada");
await dev.prints(/welcomed ada/);
assert.equal(await mesh.use(kv("users", z.boolean())).get("ada"), true);
await trials.crash();
const successor = await start(["trials.ts"]).prints(/muon: trials/);
await trial.send("paid");
await trial.result({ timeout: PATIENCE });
await successor.crash();
await mesh[Symbol.asyncDispose]();
writeFileSync(stopFile, "stop");
await dev.exited;

console.log("a backup replaces its file, and is restored into a new folder");
const restored = resolve("new folder", "kv.db");
for (let round = 0; round < 2; round++) await run(MUON, "store", "backup", "backup.jsonl");
await run(MUON, "store", "restore", "backup.jsonl", `sqlite:${restored}`, "--logins=keep");
// On Windows, such a URL has a slash before the drive.
const urlOf = (path) => `sqlite:///${path.replaceAll("\\", "/").replace(/^\//, "")}`;
const reader = await connect({ broker: urlOf(resolve("events.db")), settings: { kv: urlOf(restored) } });
await reader.publish("restored", 1);
assert.ok(existsSync("events.db"));
assert.equal(await reader.use(kv("users", z.boolean())).get("ada"), true);
await reader[Symbol.asyncDispose]();

console.log("muon new");
// Without a deno.json, each runtime finds the packages of this project from the new folder.
await run(MUON, "new", "hello", "--runtime", "node");
assert.ok(existsSync(join("hello", "vendor", "muon", "dist", "mod.js")));
const hello = await start([join("hello", "main.ts")]).prints(/muon: hello/);
assert.match(await run(MUON, "call", "hello", "hello", "name=Bob", "--namespace", "hello"), /Hello Bob/);
await hello.crash();
console.log("all steps have passed");
