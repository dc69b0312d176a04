/**
 * muon on Node. The net host also runs on Deno and Bun.
 *
 * @module
 */

import process from "node:process";
import type { System } from "../../runtime/base/system/platform.ts";
import { captureContext, contextValues } from "../machine/async_context.ts";
import { machineClock } from "../machine/clock.ts";
import { fetchWithNode } from "../net/fetch.ts";
import { machineFiles } from "../machine/files.ts";
import { importDial, loadDialers, machineSystem, type SystemOptions } from "../machine/machine.ts";
import { serveNet } from "../net/net_host.ts";
import { endOfTurn } from "../machine/event_loop.ts";

export { serveNet } from "../net/net_host.ts";
export type { SystemOptions } from "../machine/machine.ts";

/**
 * Creates the system of this process on Node: clock, random numbers and platform.
 *
 * @example
 * ```ts
 * const { clock, platform } = createSystem();
 * platform.writeError(`${clock.wall()}\n`);
 * ```
 */
export function createSystem(options: SystemOptions = {}): System {
  const clock = options.clock ?? machineClock;
  return machineSystem({
    runtime: "node",
    version: process.versions.node,
    isTerminal: process.stderr.isTTY === true,
    files: machineFiles,
    endOfTurn,
    callers: "await",
    captureContext,
    contextValues,
    serve: (host) => serveNet(host, { clock }),
    // The package `ws` is loaded after the start, to keep startup fast.
    dialWebSocket: async (url, dial) => (await importDial()).dialWs(url, dial),
    loadDialers,
    fetchWith: fetchWithNode,
    separateFetchWith: (tls, sockets) => fetchWithNode(tls, { sockets }),
  }, options);
}
