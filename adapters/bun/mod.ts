/**
 * muon on Bun: its own server and client.
 *
 * @module
 */

import process from "node:process";
import type { HostOptions } from "../../runtime/base/http/host.ts";
import type { SiteHostOptions } from "../../runtime/base/http/native_server.ts";
import type { DialTlsOptions, RunInContext, System } from "../../runtime/base/system/platform.ts";
import { machineClock } from "../machine/clock.ts";
import { machineFiles } from "../machine/files.ts";
import {
  hasParentTerminal,
  ignoresHangup,
  lazyFetch,
  machineSystem,
  OWN_STATUS,
  type SystemOptions,
} from "../machine/machine.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { fitsOwnServer } from "../web/runtime_host.ts";
import { bun } from "./api.ts";
import { dialBun } from "./dial.ts";
import { AvoidedOrigins } from "./avoided_origins.ts";
import { serveBun } from "./host.ts";
import { driveTimers } from "./hot_timers.ts";

export type { SystemOptions } from "../machine/machine.ts";

/** Options of Bun's `fetch` in addition to the web's. */
interface BunRequestInit extends RequestInit {
  readonly tls?: DialTlsOptions;
  readonly proxy?: false;
}

const STDERR = 2;

/**
 * Creates the system of this process on Bun: clock, random numbers and platform.
 *
 * @example
 * ```ts
 * const { clock, platform } = createSystem();
 * platform.writeError(`${clock.wall()}\n`);
 * ```
 */
export function createSystem(options: SystemOptions = {}): System {
  const clock = options.clock ?? machineClock;
  const terminal = isTerminal() || hasParentTerminal((name) => process.env[name]);
  const reloadsInPlace = process.execArgv.includes("--hot");
  const avoided = new AvoidedOrigins(clock);
  return machineSystem({
    runtime: "bun",
    version: bun.version,
    isTerminal: terminal,
    reloadsInPlace,
    onStopSignal: reloadsInPlace ? driveTimers : undefined,
    // Recording the callers is slow, so it is done only in a terminal, for developers.
    callers: terminal ? "call" : undefined,
    files: machineFiles,
    hangupIgnored: () =>
      ignoresHangup(() => process.getBuiltinModule("node:fs").readFileSync(OWN_STATUS, "utf8")),
    endOfTurn,
    captureContext,
    serve: async (host: SiteHostOptions) =>
      host.native || fitsOwnServer({ ...host, exposed: host.exposed === true && hasLimits(host) })
        ? serveBun(host, { clock })
        : (await import("../net/net_host.ts")).serveNet(host, { clock, captureContext }),
    dialWebSocket: (url, dial) => dialBun(url, { ...dial, clock }),
    fetchWith: (tls) => {
      // Nodes are called directly. Bun's `fetch` would use the proxy of HTTP_PROXY, even for loopback.
      const hasProxy = Object.keys(process.env).some((name) => /^(?:https?|all)_proxy$/i.test(name));
      const extra: BunRequestInit = {
        ...(hasProxy ? { proxy: false } : {}),
        ...(tls.ca === undefined && tls.cert === undefined ? {} : { tls: { ...tls } }),
      };
      const hasExtra = Object.keys(extra).length > 0;
      const other = lazyFetch(tls, { background: false });
      return (input, init) =>
        avoided.has(input) ? other(input, init) : fetch(input, hasExtra ? { ...init, ...extra } : init);
    },
    dropIdleConnections: (url) => avoided.add(url),
    // The limit of Bun's `fetch` is for the whole process, and does not apply to `node:http`.
    separateFetchWith: (tls, sockets) => lazyFetch(tls, { sockets }),
  }, options);
}

/** Bun's own server costs less. It can be used behind a proxy, which limits connections and slow clients itself. */
function hasLimits({ limits }: HostOptions): boolean {
  return limits?.maxConnections !== Infinity || limits.headersTimeout !== Infinity;
}

/** Whether stderr is a terminal. The stream knows, but is slow to create, so files and pipes are ruled out first. */
function isTerminal(): boolean {
  try {
    return process.getBuiltinModule("node:fs").fstatSync(STDERR).isCharacterDevice() &&
      process.stderr.isTTY === true;
  } catch {
    return false; // stderr is closed.
  }
}

let hooks: typeof import("node:async_hooks") | undefined;

/** On Bun, the first `AsyncLocalStorage` or `AsyncResource` of a process makes every promise slower. A snapshot does not. */
function captureContext(): RunInContext {
  return (hooks ??= process.getBuiltinModule("node:async_hooks")).AsyncLocalStorage
    .snapshot() as RunInContext;
}
