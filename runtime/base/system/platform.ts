/**
 * The interface between muon and the runtime: files, processes, signals, sockets. Each adapter in `adapters/`
 * implements it.
 *
 * @module
 */

import type { Clock } from "./clock.ts";
import type { SqlDatabase } from "./database.ts";
import type { Entropy } from "./entropy.ts";
import type { ByteSocket, Host, HostOptions, MessageSocket } from "../http/host.ts";
import type { DenoKvStore } from "./kv_store.ts";
import type { Dns, DnsOptions } from "./dns.ts";
import type { Peers } from "./peers.ts";
import type { Random } from "./random.ts";

/** Signals that stop a service. The system sends SIGHUP when the terminal is closed. */
export type StopSignal = "SIGINT" | "SIGTERM" | "SIGHUP";

/** Metadata of a file. */
export interface FileInfo {
  /** Size in bytes. */
  readonly size: number;
  /**
   * Time of the last change, in ms since the epoch. For a directory: when an entry was last added, replaced or removed.
   */
  readonly modified: number;
  /** Permission bits, such as 0o700; `undefined` if the system has none. */
  readonly mode: number | undefined;
  /** User id of the owner; `undefined` if the system has none. */
  readonly owner: number | undefined;
  /** Changes when another file replaces the one at this path; `undefined` if the system cannot tell. */
  readonly identity?: string;
  /** Kind of the entry. A symbolic link is `other`. */
  readonly kind: "file" | "directory" | "other";
}

/** File operations that muon needs. They reject with the system's error, unless their description says otherwise. */
export interface Files {
  /** Returns the bytes of a file; `undefined` if it does not exist. */
  read(path: string): Promise<Uint8Array | undefined>;
  /**
   * Writes a file atomically: writes a temporary file beside it, then renames that. Readers see the old or the new
   * content, never a part.
   *
   * @param options `mode`: permission bits. `keep`: an existing file stays as it is, so that of several processes one
   * writes it.
   */
  writeAtomic(
    path: string,
    data: Uint8Array,
    options?: { readonly mode?: number; readonly keep?: boolean },
  ): Promise<void>;
  /** Returns the names in a directory; empty if the directory does not exist. */
  list(path: string): Promise<readonly string[]>;
  /** Returns the metadata of a path, without following links; `undefined` if nothing is there. */
  stat(path: string): Promise<FileInfo | undefined>;
  /** Creates a directory and its parents; does nothing if it exists. */
  makeDirectory(path: string, options?: { readonly mode?: number }): Promise<void>;
  /** Returns a path from the root. Without it, paths are used as they are. */
  absolute?(path: string): string;
  /** Deletes a file; does nothing if it does not exist. */
  remove(path: string): Promise<void>;
  /**
   * Calls back when something in a directory has changed, with the entry's name if the system provides it. Calls can be
   * late, duplicated or, on some file systems, missing: poll as well.
   */
  watch(path: string, changed: (name?: string) => void): Disposable;
}

/** Finds out which processes on this machine have ended. */
export interface Processes {
  /**
   * Id of this process, unique among all processes that have run on this machine. `undefined` if the system does not
   * provide it, or the runtime's permissions hide it.
   */
  readonly own: string | undefined;
  /**
   * Whether the process with this {@link own} id has ended. `false` if unknown, because it ran on another machine or in
   * another container.
   */
  hasEnded(id: string): boolean;
}

/** The sender of a datagram. */
export interface DatagramSource {
  /** IP address. */
  readonly address: string;
  /** Port. */
  readonly port: number;
  /** Whether the sender is on this machine. */
  readonly here: boolean;
}

/** Options of {@link Datagrams.bind}. */
export interface DatagramOptions {
  /** Port to listen on, shared with the group's other listeners. 0: the system chooses a free port. */
  readonly port: number;
  /** IPv4 multicast group to join on every interface. @default {none} */
  readonly group?: string;
  /** Address of the interface that sends datagrams to a multicast group. @default {the system's choice} */
  readonly through?: string;
  /**
   * Called for each datagram. It must not throw. Datagrams from outside the local link are dropped before
   * ({@link https://www.rfc-editor.org/rfc/rfc6762#section-11 | RFC 6762 §11}).
   */
  readonly receive: (data: Uint8Array, from: DatagramSource) => void;
}

/** Sends and receives datagrams over IPv4. An open socket does not keep the process alive. Disposing it closes it. */
export interface DatagramSocket extends AsyncDisposable {
  /** The port it listens on. */
  readonly port: number;
  /** Sends a datagram. Rejects with the system's error if it cannot be sent; it may still get lost. */
  send(data: Uint8Array, to: { readonly address: string; readonly port: number }): Promise<void>;
}

/** Datagram operations that muon needs. */
export interface Datagrams {
  /** Opens a socket. Rejects with the system's error. */
  bind(options: DatagramOptions): Promise<DatagramSocket>;
}

/** Options of {@link Platform.dialWebSocket}. */
export interface DialWebSocketOptions {
  /** Subprotocol that the server must accept; `""`: none. */
  readonly protocol: string;
  /** Headers of the upgrade request. */
  readonly headers?: Readonly<Record<string, string>>;
  /** Largest message that is accepted, in bytes. @default {4_194_304} */
  readonly maxMessage?: number;
  /** Cancels the connection attempt. */
  readonly signal?: AbortSignal | undefined;
  /** TLS options for a `wss:` address. */
  readonly tls?: PeerTlsOptions | undefined;
}

/** Options of {@link Platform.dialSocket}. */
export interface DialSocketOptions {
  /** TLS options; `undefined` for plain TCP. */
  readonly tls: PeerTlsOptions | undefined;
  /** Protocol that the TLS handshake offers, such as `h2`. @default {none} */
  readonly alpn?: string;
  /** Cancels the connection attempt. */
  readonly signal?: AbortSignal | undefined;
}

/** TLS options of a client, in PEM. */
export interface DialTlsOptions {
  /** Certificate authorities that the server's certificate is checked against, instead of the system's. */
  readonly ca?: string;
  /** Client certificate chain. */
  readonly cert?: string;
  /** Private key of the client certificate. */
  readonly key?: string;
}

/** TLS options for one server. */
export interface PeerTlsOptions extends DialTlsOptions {
  /**
   * Names for which the server's certificate is accepted, besides the host that is dialled. The handshake asks for the
   * first name. @default {none}
   */
  readonly serverNames?: readonly string[];
  /** Whether a certificate for the host that is dialled is refused, unless it has one of these names. @default {false} */
  readonly onlyServerNames?: boolean;
}

/** Keys and certificates to check, in PEM. */
export interface TlsMaterial extends DialTlsOptions {
  /** Certificate authorities for client certificates. */
  readonly clientCa?: string;
}

/** A problem with {@link TlsMaterial}. */
export interface TlsFault {
  /** The part that has the problem. */
  readonly part: keyof TlsMaterial;
  /** The problem, as the end of a sentence that begins with the part's name: `holds no certificate`. */
  readonly why: string;
  /** A second part that does not match the first one. The message names it after `why`. */
  readonly other?: keyof TlsMaterial;
  /** Whether every connection would fail. If not, clients that do not verify certificates can still connect. */
  readonly fatal: boolean;
}

/**
 * Runs a function in an async context that was captured before. Changes that the function makes to the context end with
 * it.
 */
export type RunInContext = <A extends readonly unknown[], R>(callback: (...args: A) => R, ...args: A) => R;

/** Options of {@link Platform.containRejections}. */
export interface ContainedTurn {
  /** Resolves after this turn of the event loop. */
  readonly endOfTurn: () => Promise<void>;
  /** Gets the reason of each unhandled rejection. */
  readonly report: (reason: unknown) => void;
}

/** What muon needs from the runtime and the machine. */
export interface Platform {
  /** Which runtime this is. */
  readonly runtime: "deno" | "bun" | "node" | "workers" | "virtual";
  /** Version of the runtime. */
  readonly version: string;
  /** Name of this machine. */
  readonly hostname: string;
  /** Id of this process. */
  readonly pid: number;
  /** Id of the user this process runs as; `undefined` where the system has none. */
  readonly uid: number | undefined;
  /** Command-line arguments, without the program's name. */
  readonly args: readonly string[];
  /** Returns the resident memory of this process, in bytes. @default {it is unknown} */
  memory?(): number;
  /** Returns the CPU time that this process has used, in ms. @default {it is unknown} */
  cpuTime?(): number;
  /** Whether stderr is a terminal. */
  readonly isTerminal: boolean;
  /**
   * Directory for files that this user's processes share until the machine restarts: `muon-<uid>` in the temporary
   * directory.
   */
  readonly runtimeDirectory: string;
  /**
   * Directory for files that this user's programs keep permanently: `XDG_STATE_HOME`, or the system's equivalent.
   * @default {there is none}
   */
  readonly stateDirectory?: string;
  /** Removes a temporary directory, with all that is in it, when the process ends. @default {it stays} */
  removeAtExit?(path: string): void;
  /** File operations; `undefined` on the edge. */
  readonly files: Files | undefined;
  /** Opens an SQLite file. Creates it if it does not exist. @default {there is no SQLite} */
  openDatabase?(path: string): Promise<SqlDatabase>;
  /** Checks whether other processes on this machine still run. @default {this is unknown} */
  readonly processes?: Processes | undefined;
  /** Datagram operations; `undefined` on the edge. */
  readonly datagrams?: Datagrams | undefined;
  /** Loads the sockets and the cipher for gossip. @default {there are none} */
  peers?(): Promise<Peers>;
  /** Creates a client of these DNS servers, each `ip:port`; without any, of the machine's. @default {there is none} */
  dns?(servers: readonly string[], options?: DnsOptions): Promise<Dns>;
  /**
   * Returns the IP addresses of a host name, with the hosts file and the search domains: those of IPv4, or else those of
   * IPv6. A name that does not exist has none. Rejects if no server can tell. @default {names cannot be looked up}
   */
  lookUpHost?(name: string): Promise<readonly string[]>;
  /** Returns an environment variable. */
  env(name: string): string | undefined;
  /** Returns the names of all environment variables; none without the permission to read them all. @default {none} */
  envNames?(): readonly string[];
  /** The variables and bindings of an edge platform, such as workerd's `env`. @default {there are none} */
  readonly bindings?: Readonly<Record<string, unknown>>;
  /**
   * Writes requested output to stdout, such as that of `--help`. Like {@link writeError}, it never throws or blocks.
   */
  write(text: string): void;
  /** Writes to stderr. It never throws or blocks: text is dropped if stderr is closed or the disk is full. */
  writeError(text: string): void;
  /**
   * Returns a function that appends a line of JSON to a log file, and never throws.
   *
   * @throws The system's error, if the file cannot be opened.
   * @default {there are no log files}
   */
  openLog?(path: string): (line: string) => void;
  /**
   * Calls back at each such signal, until disposed. While there is a listener, the signal does not end the process.
   * SIGHUP stays ignored in a process that `nohup` started. In a `node:cluster` worker, `disconnect` counts as SIGTERM.
   */
  onSignal(signal: StopSignal, callback: () => void): Disposable;
  /**
   * Ends the process.
   *
   * @param code Exit code. @default {the code that the program has set, else 0}
   */
  exit(code?: number): void;
  /**
   * Calls back at the end of this turn of the event loop, before the loop waits for I/O or timers.
   *
   * @param args Arguments for the callback, as with `setImmediate`. They save a closure for each connection.
   */
  endOfTurn<A extends readonly unknown[]>(callback: (...args: A) => void, ...args: A): void;
  /**
   * Whether the only call on a connection is sent at once, not at the end of the turn. This is faster where another
   * round of the event loop takes longer than batching can save.
   *
   * @default {false}
   */
  readonly prompt?: boolean;
  /**
   * How a failed call finds its caller, for the stack trace. `await`: from the code that awaits the call, as V8 can.
   * `call`: from a stack that is captured with each call, which is slower.
   *
   * @default {not at all}
   */
  readonly callers?: "await" | "call" | undefined;
  /**
   * Returns the address at which other machines reach this one, for a port that listens on every address; `undefined`
   * if the machine has only loopback. Without this method, such a port keeps the address that it listens on.
   *
   * @param listensOn `0.0.0.0` or `::`; or an earlier result, which is returned again if the machine still has it.
   * @throws {Error} If the runtime does not permit the lookup.
   */
  ownAddress?(listensOn: string): string | undefined;
  /**
   * Returns the IP addresses of the machine's network interfaces, without loopback.
   *
   * @throws {Error} If the runtime does not permit the lookup.
   * @default {they are not known}
   */
  interfaceAddresses?(): readonly string[];
  /**
   * Captures the current async context, which holds the program's `AsyncLocalStorage` values.
   *
   * @default {there are no async contexts}
   */
  captureContext?(): RunInContext;
  /**
   * Runs a function in the async context that the program had when it loaded muon.
   *
   * @default {the function runs in its caller's context}
   */
  readonly runAtTopLevel?: RunInContext | undefined;
  /**
   * Whether each async context ends with its request, and there is no `enterWith`. No request can then see the values of
   * another request.
   *
   * @default {false}
   */
  readonly endsContexts?: boolean;
  /** Whether requests arrive only for the host names of this program, as on a hosted platform. @default {false} */
  readonly routesByHost?: boolean;
  /** Writes a log line to a collector that knows levels. @default {lines go to `writeError`} */
  writeLog?(level: "debug" | "info" | "warn" | "error", line: string): void;
  /**
   * Calls `work`. Until the turn ends, the unhandled rejections of the code that it begins or continues are reported, and do
   * not end the process.
   *
   * @default {unhandled rejections have their usual effect}
   */
  containRejections?(work: () => void, turn: ContainedTurn): Promise<void>;
  /**
   * Imports a module that the user names: a path that begins with `./`, `../` or `/`, or an installed package. Both are
   * resolved from the working directory, then from the program's main module. Nothing is downloaded.
   *
   * @returns The module; `undefined` if it does not exist.
   * @throws The error that the module throws while it loads.
   * @default {nothing can be loaded by name}
   */
  importModule?(specifier: string): Promise<Readonly<Record<string, unknown>> | undefined>;
  /**
   * Opens a Deno KV database.
   *
   * @param address Path of a file, or URL of a remote KV. Without it, Deno's default database.
   * @throws {MuonError} `failed_precondition`, if the package `@deno/kv` is not installed.
   * @default {there is none}
   */
  openDenoKv?(address?: string): Promise<DenoKvStore>;
  /** As `Deno.cron`. Only the edge has it. @default {there is none} */
  cron?(name: string, schedule: string, handler: () => Promise<void>): unknown;
  /** Starts a server. If it cannot listen, rejects with an error that names the address and says what to do. */
  serve(options: HostOptions): Promise<Host>;
  /**
   * Checks keys and certificates at the time `now`, in ms since the epoch. Returns the problems, the worst first:
   * unreadable files, a key that belongs to another certificate, expired certificates. Without this method, nothing is
   * checked.
   */
  tlsFaults?(tls: TlsMaterial, now: number): readonly TlsFault[];
  /** Opens a TCP or TLS connection to `host:port`, or one to `unix:///path`. Rejects with `unavailable`. @default {there are no sockets} */
  dialSocket?(address: string, options: DialSocketOptions): Promise<ByteSocket>;
  /** Opens a WebSocket. Rejects if the server does not accept the subprotocol. */
  dialWebSocket(url: string, options: DialWebSocketOptions): Promise<MessageSocket>;
  /**
   * Returns a `fetch` with its own keys and certificates, for calls to other processes. Those with the same options
   * share connections. Always set `redirect`: the default differs. Without this method, there is only the runtime's
   * `fetch`.
   */
  fetchWith?(tls: PeerTlsOptions): typeof globalThis.fetch;
  /** As {@link fetchWith}, but each request goes to a Unix socket, whatever host it names. @default {none} */
  socketFetchWith?(socket: string, tls: PeerTlsOptions): typeof globalThis.fetch;
  /** As {@link fetchWith}, for watches: a response that stays open does not keep the process alive. @default {none} */
  backgroundFetchWith?(tls: PeerTlsOptions): typeof globalThis.fetch;
  /**
   * As {@link fetchWith}, but the result shares its connections with no other, and has up to `sockets` to an address. Only a
   * runtime whose `fetch` lets requests wait for each other needs it. @default {none}
   */
  separateFetchWith?(tls: PeerTlsOptions, sockets: number): typeof globalThis.fetch;
  /**
   * Makes {@link fetchWith} use none of the connections that it now keeps to a URL's origin, because they may be lost.
   * Running requests continue. A `fetch` that does so itself after an aborted request does not need it. @default {none}
   */
  dropIdleConnections?(url: string): void;
  /**
   * @internal After this call, an unhandled rejection with an error of `cutStream` does not end the process.
   * @default {it may end the process}
   */
  readonly ignoreCutStreams?: () => void;
}

/** The external dependencies of muon. They are passed in, so that tests can replace them. */
export interface System {
  /** Time. */
  readonly clock: Clock;
  /** Random numbers that need not be secret. */
  readonly random: Random;
  /** Unpredictable bytes for ids, nonces and keys. */
  readonly entropy: Entropy;
  /** The runtime and the machine. */
  readonly platform: Platform;
  /** @internal Whether the broker `memory` supports `durable`, `from` and `read`. `inMemory()` sets it. @default {false} */
  readonly storesEvents?: boolean;
}

/** What muon's own {@link Files} can do in addition. */
export interface FollowsLinks {
  /** As {@link Files.stat}, for the file at the end of all links. @default {links are not followed} */
  statTarget?(path: string): Promise<FileInfo | undefined>;
}

/** What muon's own platforms say about the way in which their runtime loads modules. */
export interface ModuleLoading {
  /** Whether a saved file evaluates the program again within its process, as under `bun --hot`. @default {false} */
  readonly reloadsInPlace?: boolean;
  /** Loads the code that opens connections, on a runtime that never repeats an import that has failed. @default {none} */
  readonly loadDialers?: (() => Promise<unknown> | "later") | undefined;
  /** Loads the package that `openDenoKv` needs, and fails as that function does. @default {it needs no package} */
  readonly loadDenoKv?: (() => Promise<unknown>) | undefined;
}

/** What muon's own platforms say about a file that is open. Its `identity` changes with each write on some volumes. */
export interface Inodes {
  /** Returns the inode at a path; `undefined` if nothing is there, or if Deno would prompt for a permission. */
  readonly inodeOf?: (path: string) => number | undefined;
  /** Returns the file to which a symbolic link leads; `undefined` if the path is not a link, or if Deno would prompt. */
  readonly linkedFileOf?: (path: string) => string | undefined;
  /** Returns the real folder of the program's entry file; `undefined` if there is none, or if Deno would prompt. */
  readonly entryFolder?: () => string | undefined;
}

/** What muon's own platforms say about the current async context. */
export interface ContextValues {
  /** Returns values that change whenever an `AsyncLocalStorage` enters another value. @default {a change cannot be seen} */
  readonly contextValues?: () => readonly unknown[];
}
