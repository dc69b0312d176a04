// test: every runtime
// test: heavy
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { spawnProgram } from "../../../tests/support/processes.ts";
import { currentRuntime, runCommand } from "../../../tools/runtimes.ts";

const PROGRAM = `import { spawn } from "node:child_process";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { inheritedVariables } from ${JSON.stringify(new URL("./env_files.ts", import.meta.url).href)};
const names = "['PLAN', 'OWN', 'GONE', 'ADDED'].map((name) => process.env[name]).join()";
const args = [...globalThis.Deno ? ["eval"] : [], "--print", names];
const start = () => once(spawn(process.execPath, args, { env: inheritedVariables(), stdio: "inherit" }), "exit");
await start();
writeFileSync(".env", "PLAN=new\\nOWN=new\\nADDED=new");
await start();
rmSync(".env");
await start();`;

async function printed(t, flags, env, text = "PLAN=old\nOWN=old\nGONE=old", files = {}) {
  const cwd = await mkdtemp(join(tmpdir(), "muon-env-"));
  t.after(() => rm(cwd, { recursive: true, force: true }));
  await writeFile(join(cwd, ".env"), text);
  await writeFile(join(cwd, "main.mjs"), PROGRAM);
  for (const [name, text] of Object.entries(files)) await writeFile(join(cwd, name), text);
  const { file, args, env: own } = runCommand(currentRuntime(), join(cwd, "main.mjs"));
  await using program = spawnProgram(file, {
    args: args.toSpliced(-1, 0, ...flags),
    cwd,
    env: { ...own, ...env },
  });
  assert.equal(await program.exited, 0, program.stderr);
  return program.stdout.trim().split("\n");
}

test("a new process gets the new values of a loaded .env, and the shell wins", async (t) => {
  assert.deepEqual(await printed(t, ["--env-file=.env"], { OWN: "shell" }), [
    "old,shell,old,",
    "new,shell,,new",
    ",shell,,",
  ]);
});

test("the command takes the namespace that Bun will load for the services of its project", async (t) => {
  const main = `import { adoptRegistryVariables } from ${
    JSON.stringify(new URL("./env_files.ts", import.meta.url).href)
  };
    adoptRegistryVariables([]);
    console.log([process.env.MUON_NAMESPACE, process.env.PLAN].join());`;
  // Under bunx --bun, Bun does not load the file for the command itself.
  const flags = currentRuntime() === "bun" ? ["--no-env-file"] : [];
  const printedWith = (manifest) =>
    printed(t, flags, {}, "MUON_NAMESPACE=own\nPLAN=old", { "main.mjs": main, [manifest]: "{}" });
  assert.deepEqual([await printedWith("bun.lock"), await printedWith("package.json")], [["own,"], [","]]);
});

// Bun always loads the file.
if (currentRuntime() === "bun") {
  test("a value that Bun has expanded follows the file, too", async (t) => {
    assert.deepEqual(await printed(t, [], {}, "OWN=old\nPLAN=$OWN"), ["old,old,,", "new,new,,new", ",,,"]);
  });
} else {
  test("a .env that was not loaded changes nothing, even if the shell has one of its values", async (t) => {
    assert.deepEqual(await printed(t, [], { PLAN: "old" }), Array(3).fill("old,,,"));
  });
}
