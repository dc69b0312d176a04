/**
 * Gives each entry file its own debugger address, which stays the same after a restart.
 *
 * @module
 */

import { randomUUID } from "node:crypto";
import { OWN_RUNTIME, type Runtime } from "./program.ts";

/** Matches an `--inspect` flag, and captures its optional host, port and path. Only Bun uses the path. */
const INSPECT_FLAG =
  /^(--inspect(?:-brk|-wait)?)(?:=(?:ws:\/\/)?(\[.*\]|[^:/]*[^\d:/][^:/]*)?:?(\d+)?(\/.*)?)?$/;

/**
 * Adapts the runtime's debugger arguments for each entry file. The first file gets the debugger's port, the second file
 * gets the next port, and so on.
 */
export class DebugPorts {
  /** Whether the debugger uses fixed ports. If so, the old and the new process of a file cannot run at the same time. */
  readonly areFixed: boolean;
  readonly #runtimeArgs: readonly string[];
  readonly #filesInPortOrder: string[] = [];
  /** A fixed secret path for Bun's debugger URL. Otherwise Bun would choose a new path at each start. */
  readonly #bunDebuggerUrlPath = `/${randomUUID()}`;

  constructor(runtimeArgs: readonly string[]) {
    this.#runtimeArgs = runtimeArgs;
    this.areFixed = runtimeArgs.some(hasFixedPort);
  }

  /** Returns the runtime's arguments for a file, with that file's debugger address. */
  argumentsFor(file: string, runtime: Runtime = OWN_RUNTIME): readonly string[] {
    // Leave the arguments unchanged if the user chooses the port with Node's `--inspect-port`.
    if (this.#runtimeArgs.some((argument) => argument.startsWith("--inspect-port"))) return this.#runtimeArgs;
    if (!this.#filesInPortOrder.includes(file)) this.#filesInPortOrder.push(file);
    const inspectorDefaults = runtime.name === "bun"
      ? { host: "localhost", port: 6499, path: this.#bunDebuggerUrlPath }
      : { host: "127.0.0.1", port: 9229, path: "" };
    return this.#runtimeArgs.map((argument) => {
      if (!hasFixedPort(argument)) return argument;
      const [
        ,
        flag,
        host = inspectorDefaults.host,
        port = inspectorDefaults.port,
        path = inspectorDefaults.path,
      ] = INSPECT_FLAG.exec(
        argument,
      )!;
      return `${flag}=${host}:${Number(port) + this.#filesInPortOrder.indexOf(file)}${path}`;
    });
  }
}

function hasFixedPort(argument: string): boolean {
  const match = INSPECT_FLAG.exec(argument);
  return match !== null && match[3] !== "0" && !argument.includes("unix:");
}
