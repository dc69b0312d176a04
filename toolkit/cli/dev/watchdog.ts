/**
 * Ends the child processes of `muon dev` if `muon dev` dies without ending them, such as by SIGKILL.
 *
 * A small watchdog process reads the children's process ids from a pipe. The operating system closes that pipe however
 * `muon dev` ends. The children need not cooperate, so this also ends a child that hangs, is halted in a debugger, or
 * has not loaded muon yet.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { dirname } from "node:path";
import process from "node:process";
import { RUNTIME_VARIABLES } from "./program.ts";

/** How long a child has to stop gracefully, in ms. */
const GRACE_PERIOD = 1_500;
/**
 * Time between two checks of whether the children still run, in ms. Ended children are dropped quickly, because the
 * system may reuse their ids for other processes.
 */
const POLL_INTERVAL = 50;

/** The source code of the watchdog. Each line of its input lists the process ids of all current children. */
const WATCHDOG_SCRIPT = `import("node:process").then(({ default: process }) => {
  let text = "";
  let ids = [];
  const send = (signal) => ids = ids.filter((id) => { try { return process.kill(id, signal); } catch { return false; } });
  process.stdin.on("data", (chunk) => {
    const lines = (text + chunk).split("\\n");
    text = lines.pop();
    if (lines.length > 0) ids = JSON.parse(lines.at(-1));
  }).on("end", async () => {
    send("SIGTERM");
    for (let waited = 0; waited < ${GRACE_PERIOD} && send(0).length > 0; waited += ${POLL_INTERVAL}) {
      await new Promise((resolve) => setTimeout(resolve, ${POLL_INTERVAL}));
    }
    send("SIGKILL");
  });
})`;

/**
 * Matches the variables that the watchdog must not inherit, because they would make it load the project's code, or open
 * a debugger's port.
 */
const EXCLUDED_VARIABLE_PATTERN = /^(?:NODE_OPTIONS|BUN_OPTIONS|BUN_INSPECT\w*)$/;

const childPids = new Set<number>();
let watchdogProcess: ChildProcess | undefined;

/** Makes sure that a child does not outlive this process. The watchdog runs only while there are children. */
export function endWithThisProcess(child: ChildProcess): void {
  const { pid } = child;
  if (pid === undefined) return;
  childPids.add(pid);
  notifyWatchdog();
  child.once("exit", () => {
    childPids.delete(pid);
    notifyWatchdog();
  });
}

function notifyWatchdog(): void {
  const { stdin } = watchdogProcess ??= startWatchdog();
  stdin?.write(`${JSON.stringify([...childPids])}\n`);
  if (childPids.size > 0) return;
  stdin?.end();
  watchdogProcess = undefined;
}

function startWatchdog(): ChildProcess {
  const args = "Deno" in globalThis ? ["eval", "--no-config", WATCHDOG_SCRIPT] : ["-e", WATCHDOG_SCRIPT];
  const inheritedVariables = Object.entries(process.env).filter(([name]) =>
    !EXCLUDED_VARIABLE_PATTERN.test(name)
  );
  const spawnedProcess = spawn(process.execPath, args, {
    // Run outside the project's folder, where Bun would run the preload scripts of `bunfig.toml`.
    cwd: dirname(process.execPath),
    env: { ...Object.fromEntries(inheritedVariables), ...RUNTIME_VARIABLES },
    stdio: ["pipe", "ignore", "ignore"],
    // Detach the watchdog, so that the terminal's signals do not reach it.
    detached: true,
    windowsHide: true,
  });
  // If the watchdog fails, forget it: `muon dev` works without it, and starts a new one the next time a child starts or
  // ends.
  const forgetWatchdog = (): void => {
    if (watchdogProcess === spawnedProcess) watchdogProcess = undefined;
  };
  spawnedProcess.on("error", forgetWatchdog).on("exit", forgetWatchdog).stdin?.on("error", forgetWatchdog);
  return spawnedProcess;
}
