/**
 * Runs the steps of a check. Prints one line for each, and its output if it fails.
 *
 * @module
 */

import { spawn } from "node:child_process";
import { join } from "node:path";
import process from "node:process";
import { binaryOf, ROOT } from "../runtimes.ts";

/** A program's path and its arguments. */
export type Program = readonly [file: string, ...args: string[]];

/**
 * Returns a sub-command of the pinned Deno.
 *
 * @param args The sub-command, such as `lint`, and its arguments.
 */
export function deno(...args: string[]): Program {
  return [binaryOf("deno"), ...args];
}

/**
 * The pinned TypeScript compiler.
 *
 * @param args Its arguments.
 */
export function tsc(...args: string[]): Program {
  return [binaryOf("node"), join(ROOT, "node_modules", "typescript", "bin", "tsc"), ...args];
}

/**
 * Runs one step and prints the result.
 *
 * @param name Name of the step.
 * @param program The program to run.
 * @param options `shown`: print the output as it arrives, not only after a failure.
 * @returns Whether the step succeeded.
 */
export async function step(
  name: string,
  program: Program,
  options: { readonly shown?: boolean } = {},
): Promise<boolean> {
  const start = performance.now();
  const { code, output } = await run(program, options.shown ?? false);
  const seconds = ((performance.now() - start) / 1000).toFixed(1);
  if (code !== 0) console.log(output.trimEnd());
  // A step with `shown` prints its own last line.
  if (!options.shown) console.log(`${code === 0 ? "ok    " : "FAILED"}  ${name} (${seconds} s)`);
  return code === 0;
}

function run([file, ...args]: Program, shown: boolean): Promise<{ code: number; output: string }> {
  return new Promise((resolve, reject) => {
    const child = spawn(file, args, {
      cwd: ROOT,
      // With a larger `GOGC`, tsc spends less time on its garbage.
      env: { ...process.env, NO_COLOR: "1", ...!shown && { GOGC: "400" } },
      stdio: shown ? "inherit" : ["ignore", "pipe", "pipe"],
    });
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream?.setEncoding("utf8");
      stream?.on("data", (chunk: string) => output += chunk);
    }
    child.on("error", reject);
    child.on("close", (code) => resolve({ code: code ?? 1, output }));
  });
}
