/**
 * Runs the tasks of `deno.json`. It first updates `node_modules`, then runs the task's file on the Deno that is pinned
 * there, whichever Deno started it.
 *
 * @module
 */

import { spawn } from "node:child_process";
import process from "node:process";
import { runCommand } from "./runtimes.ts";
import { setUp } from "./setup.ts";

const FILES: Readonly<Record<string, string>> = {
  demo: "tools/demo/main.ts",
  test: "tools/test/main.ts",
  mutate: "tools/mutate/main.ts",
  ok: "tools/check/ok.ts",
  check: "tools/check/main.ts",
  build: "tools/build/main.ts",
  publish: "tools/npm/publish.ts",
  site: "tools/site/main.ts",
  exports: "tools/check/write_exports.ts",
  bench: "bench/main.ts",
  "bench:network": "bench/network/main.ts",
  simulate: "tools/simulate/main.ts",
  servers: "tools/servers/main.ts",
};

const [name = "", ...args] = process.argv.slice(2);
const script = FILES[name];
if (script === undefined) {
  console.error(`No task is called "${name}". There are: ${Object.keys(FILES).join(", ")}.`);
  process.exit(2);
}

try {
  await setUp();
} catch (error) {
  console.error((error as Error).message);
  process.exit(1);
}

const { file, args: before, env } = runCommand("deno", script, args);
const child = spawn(file, before, { stdio: "inherit", env: { ...process.env, ...env } });
// Pass signals on, because only a terminal sends them to the child process, too. Then wait until it exits.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
  // On Windows, `kill` would end the child before it has cleaned up.
  process.on(signal, () => process.platform === "win32" || process.kill(child.pid!, signal));
}
child.on("exit", (code, signal) => {
  if (signal !== null) console.error(`${script} was ended by ${signal}.`);
  process.exit(code ?? 1);
});
