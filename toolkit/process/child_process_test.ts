/** How a parent on Windows stops its children. Each signal kills, as it does there. */
// test: every runtime
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { spawnProgram } from "../../tests/support/processes.ts";
import { imitate } from "../../tests/support/systems.ts";
import { binaryOf, currentRuntime, runCommand } from "../../tools/runtimes.ts";
import { system } from "../../mod.ts";
import { Terminated } from "../cli/command.ts";
import { startProgram } from "../sidecar/program.ts";

async function stopOnWindows(how) {
  const { file, args, env } = runCommand(currentRuntime(), "tests/fixtures/stopping.ts");
  const windows = imitate("win32");
  await using child = spawnProgram(file, { args, env: { ...env, HOW: how } });
  windows[Symbol.dispose]();
  await child.ready(/ready/);
  const { kill } = process;
  process.kill = (pid) => kill.call(process, pid, "SIGKILL");
  try {
    return { code: await child.stop(), printed: child.stdout.trim() };
  } finally {
    process.kill = kill;
  }
}

test("a service stops in order, and does not pass the request on to its children", async () => {
  assert.deepEqual(await stopOnWindows("run"), { code: 0, printed: "ready, children get undefined" });
});

test("a program of muon without a listener ends, as it would at SIGTERM", async () => {
  assert.equal((await stopOnWindows("start")).code, 143);
});

test("a program that does not know the request is killed", async () => {
  assert.notEqual((await stopOnWindows("foreign")).code, 0);
});

test("after Ctrl-C, a sidecar's program gets its time to end by itself", async () => {
  const { clock } = await system();
  for (const [reason, endsByItself] of [[new Error("Ctrl-C"), true], [new Terminated("SIGTERM"), false]]) {
    const command = [binaryOf("node"), "-e", "setTimeout(() => {}, 1000)"];
    const windows = imitate("win32");
    const starting = startProgram(command, {
      env: {},
      output: 2,
      stopTimeout: 30_000,
      clock,
      signal: AbortSignal.abort(reason),
    });
    windows[Symbol.dispose]();
    const program = await starting;
    await program[Symbol.asyncDispose]();
    assert.equal(await program.exited === 0, endsByItself);
  }
});
