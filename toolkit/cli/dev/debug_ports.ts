/**
 * Gives each entry file a debugger address of its own, which stays the same after a restart.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { OWN_RUNTIME, type Runtime } from "./program.ts";

/** `--inspect`, with a host, a port and Bun's path, each of which may be missing. */
const INSPECT = /^(--inspect(?:-brk|-wait)?)(?:=(?:ws:\/\/)?(\[.*\]|[^:/]*[^\d:/][^:/]*)?:?(\d+)?(\/.*)?)?$/;

/** The arguments of the runtime for each entry file. The first file gets the debugger's port, the second the next port. */
export class DebugPorts {
  /** Whether a debugger has a fixed port, so that two processes of a file cannot overlap. */
  readonly areFixed: boolean;
  readonly #args: readonly string[];
  readonly #files: string[] = [];
  /** Bun would choose another secret path at each start. */
  readonly #path = `/${randomUUID()}`;

  constructor(runtimeArgs: readonly string[]) {
    this.#args = runtimeArgs;
    this.areFixed = runtimeArgs.some(isFixed);
  }

  /** Returns the arguments of the runtime for a file. */
  argumentsFor(file: string, runtime: Runtime = OWN_RUNTIME): readonly string[] {
    // Node's own way to choose the port must not be overridden.
    if (this.#args.some((word) => word.startsWith("--inspect-port"))) return this.#args;
    if (!this.#files.includes(file)) this.#files.push(file);
    const usual = runtime.name === "bun"
      ? { host: "localhost", port: 6499, path: this.#path }
      : { host: "127.0.0.1", port: 9229, path: "" };
    return this.#args.map((word) => {
      if (!isFixed(word)) return word;
      const [, flag, host = usual.host, port = usual.port, path = usual.path] = INSPECT.exec(word)!;
      return `${flag}=${host}:${Number(port) + this.#files.indexOf(file)}${path}`;
    });
  }
}

function isFixed(word: string): boolean {
  const match = INSPECT.exec(word);
  return match !== null && match[3] !== "0" && !word.includes("unix:");
}
