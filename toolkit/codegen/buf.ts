/**
 * Runs the protobuf tools that the user's project has installed from npm.
 *
 * @module
 */

import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import process from "node:process";
import { installCommand } from "../../runtime/base/system/installer.ts";
import { CommandError } from "../cli/command.ts";
import { RUNTIME_VARIABLES, runtimeArgumentsFor } from "../cli/dev/program.ts";

/** A program in the package `@bufbuild/<name>`. */
export type ProtobufTool = "buf" | "protoc-gen-es";

/** Exit code of buf if it found problems in the files. */
export const BUF_PROBLEMS_EXIT_CODE = 100;

/**
 * Returns the path of a tool's script. Searches the packages of the current project first, and then those installed
 * with muon.
 *
 * @throws {CommandError} If it is not installed.
 */
export function findProtobufTool(name: ProtobufTool): string {
  for (const basePath of [join(process.cwd(), "x"), import.meta.url]) {
    try {
      return join(dirname(createRequire(basePath).resolve(`@bufbuild/${name}/package.json`)), "bin", name);
    } catch {
      // The package is not installed in this location. Try the next.
    }
  }
  throw new CommandError(`The package @bufbuild/${name} is not installed`, {
    next: installCommand(["@bufbuild/buf", "@bufbuild/protoc-gen-es"], { isDev: true }),
  });
}

/** Returns the command that runs a tool with the current JavaScript runtime, because the machine may not have Node. */
export function protobufToolCommand(name: ProtobufTool): [string, ...string[]] {
  const script = findProtobufTool(name);
  // Choose the runtime's arguments as for a `.js` file. The scripts are JavaScript, although their names have no
  // extension.
  return [process.execPath, ...runtimeArgumentsFor(`${script}.js`), script];
}

/**
 * Runs buf.
 *
 * @param options `next`: what the user can do if it fails. `allow`: an exit code that is not a failure.
 * @returns What buf printed to stdout.
 * @throws {CommandError} If buf is not installed or fails. The message has buf's output.
 */
export function runBuf(
  args: readonly string[],
  { signal, next, allow }: { readonly signal: AbortSignal; readonly next: string; readonly allow?: number },
): Promise<string> {
  const [program, ...leadingArgs] = protobufToolCommand("buf");
  const options = { env: { ...process.env, ...RUNTIME_VARIABLES }, signal, maxBuffer: Infinity };
  return new Promise((resolve, reject) => {
    execFile(program, [...leadingArgs, ...args], options, (error, stdout, stderr) => {
      if (signal.aborted) reject(signal.reason);
      else if (error === null || (allow !== undefined && error.code === allow)) resolve(stdout);
      else {reject(
          new CommandError((stderr || stdout || error.message).trim(), { next, status: "invalid_argument" }),
        );}
    });
  });
}
