/**
 * Ends the children of `muon dev` if it dies without ending them, as by SIGKILL.
 *
 * A small process reads their ids from a pipe, which the system closes however `muon dev` ends. The children take no part, so
 * this also ends one that hangs, that is halted in a debugger, or that has not loaded muon yet.
 *
 * @module
 */

import { type ChildProcess, spawn } from "node:child_process";
import { dirname } from "node:path";
import process from "node:process";
import { RUNTIME_VARIABLES } from "./program.ts";

/** How long a child has to stop gracefully, in ms. */
const GRACE = 1_500;
/** Time between two looks at the children, in ms. The system may give the id of one that has ended to another process. */
const INTERVAL = 50;

/** The watchdog's program. Each line of its input has the ids of all children. */
const PROGRAM = `import("node:process").then(({ default: process }) => {
  let text = "";
  let ids = [];
  const send = (signal) => ids = ids.filter((id) => { try { return process.kill(id, signal); } catch { return false; } });
  process.stdin.on("data", (chunk) => {
    const lines = (text + chunk).split("\\n");
    text = lines.pop();
    if (lines.length > 0) ids = JSON.parse(lines.at(-1));
  }).on("end", async () => {
    send("SIGTERM");
    for (let waited = 0; waited < ${GRACE} && send(0).length > 0; waited += ${INTERVAL}) {
      await new Promise((resolve) => setTimeout(resolve, ${INTERVAL}));
    }
    send("SIGKILL");
  });
})`;

/** Variables with which the watchdog would load the project's code, or open a debugger's port. */
const RUNTIME_OPTIONS = /^(?:NODE_OPTIONS|BUN_OPTIONS|BUN_INSPECT\w*)$/;

const children = new Set<number>();
let watchdog: ChildProcess | undefined;

/** Makes sure that a child does not outlive this process. The watchdog runs only while there are children. */
export function endWithThisProcess(child: ChildProcess): void {
  const { pid } = child;
  if (pid === undefined) return;
  children.add(pid);
  tell();
  child.once("exit", () => {
    children.delete(pid);
    tell();
  });
}

function tell(): void {
  const { stdin } = watchdog ??= start();
  stdin?.write(`${JSON.stringify([...children])}\n`);
  if (children.size > 0) return;
  stdin?.end();
  watchdog = undefined;
}

function start(): ChildProcess {
  const args = "Deno" in globalThis ? ["eval", "--no-config", PROGRAM] : ["-e", PROGRAM];
  const inherited = Object.entries(process.env).filter(([name]) => !RUNTIME_OPTIONS.test(name));
  const started = spawn(process.execPath, args, {
    // In the project's folder, Bun would run what `bunfig.toml` preloads.
    cwd: dirname(process.execPath),
    env: { ...Object.fromEntries(inherited), ...RUNTIME_VARIABLES },
    stdio: ["pipe", "ignore", "ignore"],
    // The signals of the terminal must not reach it.
    detached: true,
    windowsHide: true,
  });
  // Without a watchdog, `muon dev` still works. The next change of its children starts another.
  const forget = (): void => {
    if (watchdog === started) watchdog = undefined;
  };
  started.on("error", forget).on("exit", forget).stdin?.on("error", forget);
  return started;
}
