/**
 * The machine and the process through `node:*` modules, the same on Node, Deno and Bun. Each runtime's adapter adds how
 * it listens, dials and ends a turn of the event loop.
 *
 * @module
 */

import type { Cluster } from "node:cluster";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { supportTransactions } from "../../runtime/base/model/repeated_function.ts";
import { importApart } from "../../runtime/base/system/async_context.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { Entropy } from "../../runtime/base/system/entropy.ts";
import type {
  ContextValues,
  Datagrams,
  Inodes,
  ModuleLoading,
  PeerTlsOptions,
  Platform,
  System,
} from "../../runtime/base/system/platform.ts";
import { type Random, seededBy } from "../../runtime/base/system/random.ts";
import { useInstaller } from "../../runtime/base/system/installer.ts";
import { checkVersionsWith } from "../../runtime/base/system/packages.ts";
import { machineInstallCommand } from "./installer.ts";
import { machineEntropy } from "./random.ts";
import { machineClock } from "./clock.ts";
import { logFileWriter, standardOutputAt } from "./log_file.ts";
import { outputWriter, surviveLostOutput } from "./output_writer.ts";
import { interfaceAddresses, ownAddress } from "../net/own_address.ts";
import { machineProcesses, type ProcFiles } from "./processes.ts";
import { stateDirectory } from "./state_directory.ts";
import { PARENT_TERMINAL } from "../../runtime/base/log/log.ts";
import { acceptStopRequest, terminationEvent } from "./stop_request.ts";
import { tlsFaults } from "../net/tls_check.ts";
import { containRejections, ignoreCutStreams, ignoreRejection } from "./unhandled_rejections.ts";
import { entryFolder, inodeOf, linkedFileOf } from "./paths.ts";
import { windowsFiles } from "./windows_files.ts";

/** The part of the system that each runtime provides itself. */
export type Own =
  & ModuleLoading
  & Inodes
  & ContextValues
  & Pick<
    Platform,
    | "runtime"
    | "version"
    | "isTerminal"
    | "files"
    | "endOfTurn"
    | "captureContext"
    | "prompt"
    | "callers"
    | "serve"
    | "dialWebSocket"
    | "fetchWith"
    | "separateFetchWith"
    | "dropIdleConnections"
    | "openDenoKv"
  >
  & {
    /** Returns an environment variable. @default {that of `process.env`} */
    readonly env?: (name: string) => string | undefined;
    /** Returns the names of all variables. @default {those of `process.env`} */
    readonly envNames?: () => readonly string[];
    /** Writes to stderr. @default {as `outputWriter` does} */
    readonly writeError?: (text: string) => void;
    /** Imports a package that is not in `node_modules`. Returns `undefined` if there is none. @default {finds none} */
    readonly importMapped?: (name: string) => Promise<Readonly<Record<string, unknown>> | undefined>;
    /** Whether this process was started with SIGHUP ignored. @default {false} */
    readonly hangupIgnored?: () => boolean;
    /** Called before the listeners of a signal. @default {nothing} */
    readonly onStopSignal?: (() => void) | undefined;
    /** Reads `/proc`. @default {with `node:fs`} */
    readonly procFiles?: ProcFiles;
  };

/** Options of `createSystem`. */
export interface SystemOptions {
  /** Command-line arguments. @default {those of this process} */
  readonly args?: readonly string[];
  /** Clock. @default {the machine's} */
  readonly clock?: Clock;
  /** Random numbers. @default {a generator that the CSPRNG seeds} */
  readonly random?: Random;
  /** Random bytes that nobody can guess. @default {the CSPRNG} */
  readonly entropy?: Entropy;
}

/**
 * Creates the system of this process.
 *
 * @param own The part that the runtime provides.
 * @param options Replacements for parts of the system.
 */
export function machineSystem(own: Own, options: SystemOptions = {}): System {
  supportTransactions({
    createVariable: () => new (process.getBuiltinModule("node:async_hooks").AsyncLocalStorage)(),
    ignoreRejection,
  });
  useInstaller(machineInstallCommand);
  // Without a manifest, the import decides: the package is missing, or is part of a bundle.
  checkVersionsWith((name) =>
    import("./package_versions.ts").then((module) => module.packageVersionOf(name)).catch((): undefined =>
      undefined
    )
  );
  return {
    clock: options.clock ?? machineClock,
    random: options.random ?? seededBy(machineEntropy),
    entropy: options.entropy ?? machineEntropy,
    platform: machinePlatform(own, options),
  };
}

/** A service that has listened for this long, in ms, and has not started, is waiting for something. */
const SLOW_START = 100;

/** Loaded when first needed: few processes send datagrams. */
const datagrams: Datagrams = {
  bind: async (options) => (await import("../net/datagrams.ts")).bindDatagrams(options),
};

/** Whether the parent copies the stderr of this process to a terminal. */
export function hasParentTerminal(env: Platform["env"]): boolean {
  const parent = env(PARENT_TERMINAL);
  return parent !== undefined && parent === String(process.ppid);
}

function machinePlatform(
  { hangupIgnored = () => false, importMapped, onStopSignal, procFiles, ...own }: Own,
  options: SystemOptions,
): Platform & Inodes & ModuleLoading {
  const env = own.env ?? ((name: string) => process.env[name]);
  let outlivesTerminal: boolean | undefined;
  const writeError = own.writeError ?? outputWriter(2);
  const write = outputWriter(1);
  const isTerminal = own.isTerminal || hasParentTerminal(env);
  const surroundings = { env, writeError, isTerminal };
  acceptStopRequest(surroundings);
  return {
    inodeOf,
    linkedFileOf,
    entryFolder,
    runAtTopLevel: own.captureContext?.(),
    writeError,
    openLog(path) {
      const fd = standardOutputAt(path);
      if (fd === undefined) return logFileWriter(path, writeError);
      return fd === 1 ? write : writeError;
    },
    openDenoKv: async (address) => (await import("./kv.ts")).openNpmKv(address),
    loadDenoKv: async () => (await import("./kv.ts")).loadKvPackage(),
    ...own,
    isTerminal,
    files: process.platform === "win32" && own.files ? windowsFiles(own.files, machineClock) : own.files,
    // `node:https` takes other names for a certificate in the same way on each runtime. Their own `fetch` does not.
    fetchWith: (tls) =>
      own.fetchWith === undefined || tls.serverNames?.length
        ? lazyFetch(tls, { background: false })
        : own.fetchWith(tls),
    socketFetchWith: (socket, tls) => lazyFetch(tls, { socket }),
    backgroundFetchWith: (tls) => lazyFetch(tls, { background: true }),
    // Getters, because on Deno each value needs a permission.
    get hostname() {
      return hostname();
    },
    pid: process.pid,
    cpuTime() {
      const { user, system } = process.cpuUsage();
      return (user + system) / 1_000;
    },
    memory: () => process.memoryUsage.rss(),
    get uid() {
      return process.getuid?.();
    },
    args: options.args ?? process.argv.slice(2),
    // Not XDG_RUNTIME_DIR: only login sessions have it, so services of systemd or cron would use another directory. It
    // is also removed with the last session.
    get runtimeDirectory() {
      return join(tmpdir(), `muon-${process.getuid?.() ?? "user"}`);
    },
    get stateDirectory() {
      return stateDirectory(surroundings);
    },
    removeAtExit,
    // Loaded when first needed: a program that stores nothing needs no SQLite.
    openDatabase: async (path) => (await import("./sqlite.ts")).openSqlite(path),
    processes: machineProcesses(procFiles),
    datagrams,
    peers: async () => (await import("../net/peers.ts")).machinePeers,
    dns: async (servers, options) => (await import("../net/dns.ts")).createDns(servers, options),
    lookUpHost: async (name) => await (await import("../net/host_lookup.ts")).lookUpHost(name),
    env,
    envNames: own.envNames ?? (() => Object.keys(process.env)),
    tlsFaults,
    ownAddress,
    interfaceAddresses,
    write,
    importModule: async (specifier) => {
      const { importModule } = await import("./import_module.ts");
      return await importModule(specifier, { conditions: [own.runtime, "node"], importMapped });
    },
    dialSocket: async (address, dial) => (await import("../net/byte_socket.ts")).dialSocket(address, dial),
    serve(host) {
      // Only a server continues when nobody reads its output. A client ends, as in `client | head`.
      if (host.started === undefined) surviveLostOutput();
      else {
        // That creates the runtime's streams, which is slow. A start that waits for its registry is served meanwhile.
        const timer = machineClock.after(SLOW_START, surviveLostOutput);
        void host.started.then(surviveLostOutput).then(() => timer.cancel());
      }
      return own.serve(host);
    },
    containRejections,
    ignoreCutStreams,
    onSignal(signal, callback) {
      // Check this before the first listener is added: from then on, Deno catches all signals.
      outlivesTerminal ??= /(?:^|\/)nohup$/.test(env("_") ?? "") || hangupIgnored();
      // Node and Deno do not keep what `nohup` has set: without a listener, SIGHUP would end the process.
      const listener = signal === "SIGHUP" && outlivesTerminal ? () => {} : () => {
        if (bunWatches()) process.once("beforeExit", () => process.exit());
        onStopSignal?.();
        callback();
      };
      const events = signal === "SIGTERM"
        ? [terminationEvent(), ...inCluster() ? ["disconnect"] : []]
        : [signal];
      for (const event of events) process.on(event, listener);
      return {
        [Symbol.dispose]() {
          for (const event of events) process.off(event, listener);
        },
      };
    },
    exit(code) {
      process.exit(code ?? process.exitCode);
    },
  };
}

/** The number of files that the imports of {@link loadDialers} may open at once. */
const SPARE_FILES = 32;

/** Imports the dialer of WebSockets. Node would look for the file again if another module imported it. */
export function importDial(): Promise<typeof import("../net/dial.ts")> {
  return import("../net/dial.ts");
}

/** Loads the code that opens connections. */
export function loadDialers(prepare?: () => Promise<unknown>): Promise<unknown> | "later" {
  // If connections have taken all files, Deno panics at an import, and Node remembers the failure.
  if (!hasSpareFiles()) return "later";
  return Promise.resolve(prepare?.()).then(() =>
    Promise.all([
      importDial(),
      import("../net/import_ws.ts").then(({ importWs }) => importWs()),
      import("../net/byte_socket.ts"),
      import("../net/fetch.ts"),
      import("../net/host_lookup.ts"),
    ])
  );
}

function hasSpareFiles(): boolean {
  const { openSync, closeSync } = process.getBuiltinModule("node:fs");
  const opened: number[] = [];
  try {
    while (opened.length < SPARE_FILES) opened.push(openSync(".", "r"));
    return true;
  } catch (error) {
    return !["EMFILE", "ENFILE"].includes(Object(error).code);
  } finally {
    for (const file of opened) closeSync(file);
  }
}

/** Returns a `fetch` over `node:http`, which is loaded with its first request. */
export function lazyFetch(
  tls: PeerTlsOptions,
  how: { readonly background?: boolean; readonly socket?: string; readonly sockets?: number },
): typeof globalThis.fetch {
  let fetch: typeof globalThis.fetch | undefined;
  return async (input, init) => {
    fetch ??= (await importApart(() => import("../net/fetch.ts"))).fetchWithNode(tls, how);
    return await fetch(input, init);
  };
}

const temporary = new Set<string>();

function removeAtExit(path: string): void {
  if (temporary.size === 0) process.once("exit", removeTemporary);
  temporary.add(path);
}

function removeTemporary(): void {
  for (const path of temporary) {
    try {
      process.getBuiltinModule("node:fs").rmSync(path, { recursive: true, force: true });
    } catch {
      // Deno may lack the permission. Then nothing was written there, either.
    }
  }
}

/**
 * Whether Bun restarts this process when a file changes. Bun then keeps it after its work is done, and timers do not
 * run.
 */
function bunWatches(): boolean {
  return process.versions.bun !== undefined &&
    process.execArgv.some((argument) => argument === "--watch" || argument === "--hot");
}

/** Whether this is a worker of `node:cluster`. The primary process stops it with `disconnect()`. */
function inCluster(): boolean {
  try {
    if (process.connected !== true) return false;
  } catch {
    return false; // A worker thread of Deno.
  }
  return (process.getBuiltinModule("node:cluster") as unknown as Cluster).isWorker;
}

/** The file in which Linux lists the signals that a process ignores. */
export const OWN_STATUS = "/proc/self/status";

/**
 * Whether this process ignores SIGHUP, as `nohup` sets it.
 *
 * @param status Reads {@link OWN_STATUS}.
 */
export function ignoresHangup(status: () => string): boolean {
  try {
    const ignored = /^SigIgn:\s*([\da-f]+)/m.exec(status())?.[1] ?? "0";
    return (parseInt(ignored.slice(-1), 16) & 1) === 1;
  } catch {
    return false; // Not Linux, or no permission.
  }
}
