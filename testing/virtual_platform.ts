/**
 * A virtual machine in memory: a process whose environment, files, signals and network a test controls.
 *
 * @module
 */

import { supportTransactions } from "../runtime/base/model/repeated_function.ts";
import type { Clock } from "../runtime/base/system/clock.ts";
import type { Entropy } from "../runtime/base/system/entropy.ts";
import type { ByteSocket, Host, HostOptions, MessageSocket } from "../runtime/base/http/host.ts";
import type {
  Datagrams,
  DialSocketOptions,
  DialWebSocketOptions,
  FileInfo,
  Files,
  Platform,
  StopSignal,
  System,
} from "../runtime/base/system/platform.ts";
import { type Random, seeded } from "../runtime/base/system/random.ts";
import { checkOptionNames } from "../runtime/base/util/unknown_options.ts";
import { EventLoop } from "./event_loop.ts";
import { VirtualClock } from "./virtual_clock.ts";
import { MicrotaskTurns } from "./turns.ts";
import { VirtualNetwork } from "./virtual_network.ts";

/** Options of {@link createVirtualSystem}. */
export interface VirtualSystemOptions {
  /** Clock. @default {a new VirtualClock} */
  readonly clock?: Clock;
  /** Seed of the random numbers and ids. @default {1} */
  readonly seed?: number;
  /** Network of the process. Processes that share it can reach each other. @default {a new one} */
  readonly network?: VirtualNetwork;
  /** Files. Processes that share them see each other's files. @default {a new disk} */
  readonly files?: Files;
  /** Environment variables. @default {none} */
  readonly env?: Readonly<Record<string, string>>;
  /** Command-line arguments. @default {none} */
  readonly args?: readonly string[];
  /** Name of the machine. Processes with the same name run on the same machine. @default {"virtual"} */
  readonly hostname?: string;
  /** Id of the process. @default {1} */
  readonly pid?: number;
  /** Whether stderr is a terminal. @default {false} */
  readonly terminal?: boolean;
}

/** A {@link System} in memory. */
export interface VirtualSystem extends System {
  /** The machine, with methods for tests to control it. */
  readonly platform: VirtualPlatform;
}

/**
 * Creates a process in memory.
 *
 * @example
 * ```ts
 * const network = new VirtualNetwork();
 * const clock = new VirtualClock();
 * const server = createVirtualSystem({ clock, network, pid: 1 });
 * const client = createVirtualSystem({ clock, network, pid: 2, seed: 2 });
 * ```
 */
export function createVirtualSystem(options: VirtualSystemOptions = {}): VirtualSystem {
  checkOptionNames(options, {
    names: ["clock", "seed", "network", "files", "env", "args", "hostname", "pid", "terminal"],
    of: "createVirtualSystem",
    takesMore: true,
  });
  // Let a test refuse the same effects in the function of a transaction or an update as a real process does.
  // deno-lint-ignore muon/globals -- an async context is no input or output, so there is nothing to simulate
  const hooks = globalThis.process?.getBuiltinModule?.("node:async_hooks");
  if (hooks !== undefined) supportTransactions({ createVariable: () => new hooks.AsyncLocalStorage() });
  const { clock = new VirtualClock(), seed = 1 } = options;
  return {
    clock,
    random: seeded(seed),
    entropy: seededEntropy(seeded(~seed)),
    platform: new VirtualPlatform({ ...options, clock }),
  };
}

/** For tests only: anyone who knows the seed can predict these bytes. */
function seededEntropy(random: Random): Entropy {
  return {
    fill(bytes) {
      for (let i = 0; i < bytes.length; i++) bytes[i] = Math.floor(random.next() * 256);
      return bytes;
    },
  };
}

/** A machine in memory, with methods for tests to control it. */
export class VirtualPlatform implements Platform {
  /** Name of the runtime. */
  readonly runtime = "virtual";
  /** Version of the runtime. */
  readonly version = "1";
  /** Name of this machine. */
  readonly hostname: string;
  /** Id of this process. */
  readonly pid: number;
  /** Id of the user. */
  readonly uid = 1000;
  /** Command-line arguments. */
  readonly args: readonly string[];
  /** Whether stderr is a terminal. */
  readonly isTerminal: boolean;
  /** Directory for files that the user's processes share. */
  readonly runtimeDirectory = "/run/user/1000";
  /** Directory for files that the user's programs keep. */
  readonly stateDirectory = "/home/user/.local/state";
  /** Files, in memory. */
  readonly files: Files;
  /** Datagram sockets on the virtual network. */
  readonly datagrams: Datagrams;
  /** The virtual network. */
  readonly network: VirtualNetwork;
  /** Text written to stdout. */
  stdout = "";
  /** Text written to stderr. */
  stderr = "";
  /** The exit code. `undefined` if the process did not ask to exit. */
  exitCode: number | undefined;
  readonly #clock: Clock;
  readonly #env: Readonly<Record<string, string>>;
  /** The event loop, if this process is part of a simulation. */
  readonly #loop: EventLoop | undefined;
  readonly #turns = new MicrotaskTurns();
  readonly #signals: { readonly signal: StopSignal; readonly callback: () => void }[] = [];

  /**
   * Creates a machine with a clock.
   *
   * @param options The options of {@link createVirtualSystem}.
   */
  constructor(options: VirtualSystemOptions & { readonly clock: Clock }) {
    this.#clock = options.clock;
    this.#loop = options.clock instanceof EventLoop ? options.clock : undefined;
    this.hostname = options.hostname ?? "virtual";
    this.pid = options.pid ?? 1;
    this.isTerminal = options.terminal ?? false;
    this.args = options.args ?? [];
    this.files = options.files ?? new VirtualFiles(options.clock);
    this.network = options.network ?? new VirtualNetwork();
    this.datagrams = { bind: (datagrams) => this.network.link.bind(this.hostname, datagrams, this.#loop) };
    this.#env = options.env ?? {};
  }

  /** Sends the process a signal, as Ctrl-C does. Returns the number of listeners. */
  raise(signal: StopSignal): number {
    const listeners = this.#signals.filter((entry) => entry.signal === signal);
    for (const { callback } of listeners) callback();
    return listeners.length;
  }

  /** Returns an environment variable. */
  env(name: string): string | undefined {
    return Object.hasOwn(this.#env, name) ? this.#env[name] : undefined;
  }

  /** Returns the names of the variables. */
  envNames(): readonly string[] {
    return Object.keys(this.#env);
  }

  /** Adds to {@link stdout}. */
  write(text: string): void {
    this.stdout += text;
  }

  /** Adds to {@link stderr}. */
  writeError(text: string): void {
    this.stderr += text;
  }

  /** Calls `callback` for each such signal that {@link raise} sends, until disposed. */
  onSignal(signal: StopSignal, callback: () => void): Disposable {
    const entry = { signal, callback };
    this.#signals.push(entry);
    return {
      [Symbol.dispose]: () => {
        const at = this.#signals.indexOf(entry);
        if (at >= 0) this.#signals.splice(at, 1);
      },
    };
  }

  /** Sets {@link exitCode}, unless it is set already. A simulated process ends. */
  exit(code = 0): void {
    this.exitCode ??= code;
    this.#loop?.crash();
  }

  /** Calls back after the microtasks that are due. */
  endOfTurn<A extends readonly unknown[]>(callback: (...args: A) => void, ...args: A): void {
    if (this.#loop === undefined) this.#turns.post(() => callback(...args));
    else this.#loop.after(0, () => callback(...args));
  }

  /** Starts a host on the virtual network. */
  serve(options: HostOptions): Promise<Host> {
    return this.network.serve({ ...options, system: { clock: this.#clock, platform: this } }, this.#loop);
  }

  /** Opens a connection for HTTP/2 over the virtual network. */
  dialSocket(address: string, options: DialSocketOptions): Promise<ByteSocket> {
    return this.network.dialSocket(address, options, this.#loop);
  }

  /** Opens a WebSocket over the virtual network. */
  dialWebSocket(url: string, options: DialWebSocketOptions): Promise<MessageSocket> {
    return this.network.dialWebSocket(url, options, this.#loop);
  }

  /** Returns a `fetch` for the virtual network. It ignores keys and certificates, as the network has none. */
  fetchWith(): typeof globalThis.fetch {
    return (input, init) => this.network.fetch(input, init, this.#loop);
  }
}

interface Entry {
  readonly kind: "file" | "directory";
  readonly data: Uint8Array;
  readonly mode: number;
  readonly modified: number;
}

/** Files in memory. Paths are absolute and separated by `/`. */
export class VirtualFiles implements Files {
  readonly #clock: Clock;
  readonly #entries = new Map<string, Entry>();
  readonly #watchers = new Set<{ readonly path: string; readonly changed: (name?: string) => void }>();

  /**
   * Creates an empty disk.
   *
   * @param clock Sets the modification times.
   */
  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the bytes of a file, or `undefined` if there is none. */
  read(path: string): Promise<Uint8Array | undefined> {
    const entry = this.#entries.get(clean(path));
    if (entry?.kind === "directory") {
      return Promise.reject(new Error(`EISDIR: is a directory, read '${path}'`));
    }
    return Promise.resolve(entry?.data.slice());
  }

  /** Writes a file. */
  writeAtomic(
    path: string,
    data: Uint8Array,
    options: { readonly mode?: number; readonly keep?: boolean } = {},
  ): Promise<void> {
    const name = clean(path);
    if (this.#entries.get(parent(name))?.kind !== "directory" && parent(name) !== "") {
      return Promise.reject(new Error(`ENOENT: no such file or directory, open '${path}'`));
    }
    if (this.#entries.get(name)?.kind === "directory") {
      return Promise.reject(new Error(`EISDIR: is a directory, rename to '${path}'`));
    }
    if (options.keep === true && this.#entries.has(name)) return Promise.resolve();
    this.#set(name, { kind: "file", data: data.slice(), mode: options.mode ?? 0o644 });
    return Promise.resolve();
  }

  /** Returns the names in a directory. */
  list(path: string): Promise<readonly string[]> {
    const directory = clean(path);
    const names: string[] = [];
    for (const name of this.#entries.keys()) {
      if (parent(name) === directory) names.push(name.slice(directory.length + 1));
    }
    return Promise.resolve(names);
  }

  /** Returns information about a path, or `undefined` if nothing is there. */
  stat(path: string): Promise<FileInfo | undefined> {
    const entry = this.#entries.get(clean(path));
    return Promise.resolve(
      entry && {
        size: entry.data.length,
        modified: entry.modified,
        mode: entry.mode,
        owner: 1000,
        kind: entry.kind,
      },
    );
  }

  /** Creates a directory and its parents. */
  makeDirectory(path: string, options: { readonly mode?: number } = {}): Promise<void> {
    const name = clean(path);
    for (let end = name.indexOf("/", 1);; end = name.indexOf("/", end + 1)) {
      const part = end < 0 ? name : name.slice(0, end);
      const entry = this.#entries.get(part);
      if (entry?.kind === "file") {
        return Promise.reject(new Error(`EEXIST: file already exists, mkdir '${part}'`));
      }
      if (entry === undefined) {
        this.#set(part, { kind: "directory", data: new Uint8Array(0), mode: options.mode ?? 0o755 });
      }
      if (end < 0) return Promise.resolve();
    }
  }

  /** Removes a file. */
  remove(path: string): Promise<void> {
    const name = clean(path);
    if (this.#entries.get(name)?.kind === "directory") {
      return Promise.reject(new Error(`EISDIR: is a directory, rm '${path}'`));
    }
    if (this.#entries.delete(name)) this.#changed(name);
    return Promise.resolve();
  }

  /** Calls `changed` when something in a directory changed. */
  watch(path: string, changed: (name?: string) => void): Disposable {
    const watcher = { path: clean(path), changed };
    this.#watchers.add(watcher);
    return { [Symbol.dispose]: () => void this.#watchers.delete(watcher) };
  }

  #set(name: string, entry: Omit<Entry, "modified">): void {
    this.#entries.set(name, { ...entry, modified: this.#clock.wall() });
    this.#changed(name);
  }

  #changed(name: string): void {
    const path = parent(name);
    const directory = this.#entries.get(path);
    if (directory !== undefined) this.#entries.set(path, { ...directory, modified: this.#clock.wall() });
    for (const watcher of [...this.#watchers]) {
      if (watcher.path === path) watcher.changed(name.slice(path.length + 1));
    }
  }
}

function clean(path: string): string {
  return path.replace(/\/+/g, "/").replace(/\/$/, "");
}

function parent(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}
