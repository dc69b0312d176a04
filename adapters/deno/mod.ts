/**
 * muon on Deno: its own server, and npm `ws` to dial.
 *
 * @module
 */

import process from "node:process";
import { messageOf } from "../../runtime/base/model/errors.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { Host } from "../../runtime/base/http/host.ts";
import type { SiteHostOptions } from "../../runtime/base/http/native_server.ts";
import type { System } from "../../runtime/base/system/platform.ts";
import { captureContext, contextResetter, contextValues } from "./async_context.ts";
import { machineClock } from "../machine/clock.ts";
import {
  ignoresHangup,
  importDial,
  loadDialers,
  machineSystem,
  OWN_STATUS,
  type SystemOptions,
} from "../machine/machine.ts";
import { outputWriter } from "../machine/output_writer.ts";
import { entryFolder, inodeOf, linkedFileOf } from "../machine/paths.ts";
import { fitsOwnServer } from "../web/runtime_host.ts";
import { createEndOfTurn } from "./event_loop.ts";
import { dropIdleConnections, fetchWithDeno } from "./fetch.ts";
import { denoFiles } from "./files.ts";
import { serveDeno } from "./host.ts";
import { prepareWs } from "./ws_package.ts";

export type { SystemOptions } from "../machine/machine.ts";

/** The hosts that listen, except those with a virtual clock: such a clock counts turns to let work come to rest. */
const openHosts = new Set<Host>();
const endOfTurn = createEndOfTurn(machineClock, () => openHosts.size > 0);

/**
 * Creates the system of this process on Deno: clock, random numbers and platform.
 *
 * @example
 * ```ts
 * const { clock, platform } = createSystem();
 * platform.writeError(`${clock.wall()}\n`);
 * ```
 */
export function createSystem(options: SystemOptions = {}): System {
  const clock = options.clock ?? machineClock;
  clock.leftovers?.add(dropIdleConnections);
  return machineSystem({
    runtime: "deno",
    version: Deno.version.deno,
    isTerminal: Deno.stderr.isTerminal(),
    files: denoFiles,
    env: readVariable,
    envNames: () =>
      Deno.permissions.querySync({ name: "env" }).state === "granted" ? Object.keys(Deno.env.toObject()) : [],
    writeError: outputWriter(2, { write: (bytes) => Deno.stderr.writeSync(bytes) }),
    hangupIgnored: () => ignoresHangup(() => Deno.readTextFileSync(OWN_STATUS)),
    procFiles: {
      // Deno shows /proc only to programs with all permissions. The check keeps it from prompting.
      permitted: () => PERMISSIONS.every((name) => Deno.permissions.querySync({ name }).state === "granted"),
      read: (path) => Deno.readTextFileSync(path),
      readLink: (path) => Deno.readLinkSync(path),
    },
    importMapped,
    endOfTurn,
    callers: "await",
    captureContext,
    contextValues,
    // Makes single calls faster on Deno, but not on Bun and Node.
    prompt: true,
    serve: async (host: SiteHostOptions) => {
      const opened = await openHost(host, clock);
      if (!clock.virtual) trackUntilDisposed(opened);
      return opened;
    },
    // The package `ws` is loaded after the start, to keep startup fast.
    dialWebSocket: async (url, dial) => {
      await prepareWs();
      return (await importDial()).dialWs(url, dial);
    },
    inodeOf: (path) => mayRead(path) ? inodeOf(path) : undefined,
    linkedFileOf: (path) => mayRead(path) ? linkedFileOf(path) : undefined,
    entryFolder: () => mayRead(process.argv[1] ?? "") ? entryFolder() : undefined,
    // Its test for spare files must not make Deno prompt.
    loadDialers: mayRead(".") ? () => loadDialers(prepareWs) : undefined,
    fetchWith: fetchWithDeno,
    dropIdleConnections,
    openDenoKv: async (address) => (await import("./kv.ts")).openDenoKv(address),
    ..."openKv" in Deno && { loadDenoKv: undefined },
  }, options);
}

async function openHost(host: SiteHostOptions, clock: Clock): Promise<Host> {
  prepareSignals();
  const resetContext = contextResetter();
  if (!resetContext) host.report?.(MAY_LEAK, "this Deno lacks functions that muon needs: upgrade muon");
  if (host.native || fitsOwnServer(host) && keepsConnections(Deno.version.deno)) {
    return serveDeno(host, { clock });
  }
  await prepareWs();
  const { serveNet } = await import("../net/net_host.ts");
  return serveNet(host, {
    clock,
    captureContext,
    resetContext,
    tracesHttp: readVariable("OTEL_DENO") !== undefined,
  });
}

/** A variable without permission counts as not set. The check keeps Deno from prompting for it. */
function readVariable(variable: string): string | undefined {
  return Deno.permissions.querySync({ name: "env", variable }).state === "granted"
    ? Deno.env.get(variable)
    : undefined;
}

function trackUntilDisposed(host: Host): void {
  const dispose = host[Symbol.asyncDispose];
  openHosts.add(host);
  host[Symbol.asyncDispose] = () => {
    openHosts.delete(host);
    return dispose.call(host);
  };
}

function mayRead(path: string): boolean {
  try {
    return Deno.permissions.querySync({ name: "read", path }).state === "granted";
  } catch {
    // The working directory is gone, or this is no path.
    return false;
  }
}

/**
 * Deno sets up its signals half a second after its start, and panics if connections have taken all files by then. The
 * first listener makes it do that now.
 */
function prepareSignals(): void {
  const listener = (): void => {};
  try {
    Deno.addSignalListener("SIGWINCH", listener);
    Deno.removeSignalListener("SIGWINCH", listener);
  } catch {
    // This system has no such signal.
  }
}

const MAY_LEAK = "requests may see the AsyncLocalStorage values of other requests";

/** The permissions that `--allow-all` grants. */
const PERMISSIONS = ["read", "write", "run", "net", "env", "sys", "ffi"] as const;

/** Imports a package that the program's `deno.json` maps. */
function importMapped(name: string): Promise<Readonly<Record<string, unknown>> | undefined> {
  // Not `import.meta.resolve`: in a bundle that is CommonJS, it would be a syntax error.
  return import(/* webpackIgnore: true */ /* @vite-ignore */ name).catch((error): undefined => {
    // The second is Deno's message for an import from a file in `node_modules`.
    const missing = [`Import "${name}" not a dependency`, `Could not find package '${packageOf(name)}' from`];
    if (!missing.some((start) => messageOf(error).startsWith(start))) throw error;
  });
}

function packageOf(specifier: string): string {
  return specifier.split("/", specifier.startsWith("@") ? 2 : 1).join("/");
}

/**
 * Whether this version's `Deno.serve` keeps a connection open if a request's body arrived after its headers. Versions
 * before 2.9.6 do not ({@link https://github.com/denoland/deno/issues/36657 | denoland/deno#36657}). Go Micro's clients
 * always send requests this way, and lose the next call if the connection is closed after a response.
 */
export function keepsConnections(version: string): boolean {
  const [major = 0, minor = 0, patch = 0] = version.split(/[.+-]/).map(Number);
  return major > 2 || (major === 2 && (minor > 9 || (minor === 9 && patch >= 6)));
}
