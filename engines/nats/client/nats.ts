/**
 * Connections to NATS, with the package `@nats-io/transport-node`, or `@nats-io/nats-core` over WebSocket. The registry, the broker and the transport of a
 * process share one.
 *
 * @module
 */

import type { MsgHdrs, NatsConnection, NodeConnectionOptions } from "@nats-io/transport-node";
import { errorReason, isError, messageOf, MuonError, withReason } from "../../../runtime/model/errors.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { DialTlsOptions, Platform } from "../../../runtime/system/platform.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import { StartError } from "../../../runtime/system/start_error.ts";
import { sharedBy } from "../../../runtime/util/shared.ts";
import {
  type Address,
  type AddressForm,
  BOOLEAN,
  hostAndPort,
  parseAddress,
  TEXT,
} from "../../../runtime/engine_support/address.ts";
import { EngineError, type Failure } from "../../../runtime/engine_support/errors.ts";
import type { Environment } from "../../../runtime/engine_support/files.ts";
import { type Authenticators, type Login, loginOf } from "./login.ts";
import { surviveEarlyAlerts } from "./early_alerts.ts";
import { NatsSocket } from "./socket.ts";
import { withCertificates } from "../../../runtime/engine_support/rotation.ts";

/** What muon uses of the packages. */
interface Library extends Authenticators {
  connect(options: NodeConnectionOptions): Promise<NatsConnection>;
  wsconnect(options: object): Promise<NatsConnection>;
  createInbox(prefix?: string): string;
  headers(): MsgHdrs;
}

/** Where a server is that runs on the same machine with its default settings. */
const DEFAULT_SERVER = "127.0.0.1:4222";
/** How long to wait for a server that is starting, in ms. */
const START = 15_000;
/** Pause before the next attempt to connect, in ms. */
const RETRY = 250;
/** How long a connection that closes waits for a silent server, in ms. */
const LAST_FLUSH = 2_000;
/** Number of refused subjects that are remembered. */
const MAX_DENIED = 1_000;
/**
 * In ms: how often to check that the server is still there, and how long it may take to accept a connection. After two
 * checks without a response, it is gone. That is decided sooner if there are others to turn to.
 */
const PATIENCE = {
  alone: { pingInterval: 10_000, timeout: 20_000 },
  several: { pingInterval: 1_500, timeout: 2_000 },
} as const;

const OPTIONS = { creds: TEXT, nkey: TEXT, inbox_prefix: /^[^\s.*>]+(\.[^\s.*>]+)*$/ } as const;

const FORM: AddressForm = {
  engine: "NATS",
  usage: "host:port, nats://host:port or tls://host:port",
  port: 4222,
  schemes: { nats: { secure: false }, tls: { secure: true } },
  urls: true,
  options: { ...OPTIONS, tls_first: BOOLEAN },
};

const WEB_SOCKET: AddressForm = {
  engine: "NATS",
  usage: "ws://host:port/path or wss://host:port/path, for each server of a list",
  port: 80,
  schemes: { ws: { secure: false }, wss: { secure: true, port: 443 } },
  urls: true,
  path: /./s,
  options: OPTIONS,
};

/** The number of open connections of each kind. The packages keep one way to reconnect for the whole process. */
const OPEN = { TCP: 0, WebSocket: 0 };

/** The server's messages. Any other failure means that it cannot be reached. */
const FAILURES: readonly (readonly [RegExp, Failure])[] = [
  [/permissions violation/i, "denied"],
  [/authorization violation|authentication (expired|revoked)/i, "login"],
];

/** Follows the server's message about a missing right, which names the subject. */
export const GRANT_ADVICE = ". Allow that subject in the permissions of the NATS user";

/** Options of {@link connectNats}. */
export interface NatsOptions {
  /**
   * The servers: `host:port`, several separated by commas, each optionally with `nats://`, `tls://`, `ws://` or `wss://`, and
   * `user:password@` or `token@`. Options follow the last one: `?creds=FILE`, `nkey`, `inbox_prefix`, `tls_first`.
   *
   * @default {NATS_URL, or "127.0.0.1:4222"}
   */
  readonly address?: string | undefined;
  /** Clock. Users with the same clock and address share a connection. */
  readonly clock: Clock;
  /** Logs when the connection is lost, and when it is back. */
  readonly log: Logger;
  /** Certificates for `tls://` and `wss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /**
   * Has the variables of the `nats` command, such as `NATS_CREDS`, and the files that they name. It opens WebSockets.
   *
   * @default {none}
   */
  readonly platform?: Environment & Partial<Pick<Platform, "dialWebSocket" | "runtime">> | undefined;
}

/**
 * Connects to NATS, or joins a connection that this process already has. A lost connection is opened again, however long
 * that takes.
 *
 * @throws {StartError} If the package is not installed, or no server responds within 15 seconds.
 *
 * @example
 * ```ts
 * const nats = await connectNats({ address: "10.0.0.2:4222", clock, log });
 * nats.connection.publish("greeting", "hello");
 * await nats[Symbol.asyncDispose]();
 * ```
 */
export async function connectNats(options: NatsOptions): Promise<Nats> {
  const { written, over } = serversOf(options);
  const address = parseAddress(written, over === "TCP" ? FORM : WEB_SOCKET);
  // Another release in this process may share its connections, too. The number is that of the shape of `Shared`.
  const name = `nats 4 ${written}`;
  const unused = (): Shared => ({ users: 0, opening: undefined });
  // On the edge, a connection belongs to one request.
  const shared = options.platform?.runtime === "workers" ? unused() : sharedBy(options.clock, name, unused);
  shared.users++;
  try {
    const opened = await (shared.opening ??= openOver(over, address, options));
    return new Nats(opened, shared);
  } catch (error) {
    if (--shared.users === 0) shared.opening = undefined;
    throw error;
  }
}

interface Shared {
  users: number;
  opening: Promise<Opened> | undefined;
}

interface Opened {
  readonly clock: Clock;
  readonly createInbox: () => string;
  readonly createHeaders: () => MsgHdrs;
  /** Called after it was closed. */
  readonly closed: () => void;
  readonly connection: NatsConnection;
  readonly servers: string;
  readonly reconnected: Set<() => void>;
  readonly disconnected: Set<() => void>;
  /** The server's refusals on this connection, by subject. */
  readonly denied: Map<string, Error>;
  readonly denialListeners: Set<(subject: string, error: Error) => void>;
  connected: boolean;
}

/** One user's share of a connection. Dispose it to leave the connection. The last user closes it. */
export class Nats implements AsyncDisposable {
  readonly #opened: Opened;
  readonly #shared: Shared;
  readonly #startingConsumers = new Set<Promise<unknown>>();
  #left = false;

  constructor(opened: Opened, shared: Shared) {
    this.#opened = opened;
    this.#shared = shared;
  }

  /** The connection. Do not close it. */
  get connection(): NatsConnection {
    return this.#opened.connection;
  }

  /** Addresses of the servers, without passwords, for messages. */
  get servers(): string {
    return this.#opened.servers;
  }

  /** Whether the server can be reached now. */
  get connected(): boolean {
    return this.#opened.connected;
  }

  /** Returns a new subject that nobody else uses. */
  createInbox(): string {
    return this.#opened.createInbox();
  }

  /** Returns empty headers for a message. */
  createHeaders(): MsgHdrs {
    return this.#opened.createHeaders();
  }

  /**
   * Starts a push consumer, such as the watch of a bucket, and keeps the connection open until the consumer runs. If the
   * connection closes just as the server responds, the client leaves an interval behind, and the process never ends.
   */
  async startConsumer<T>(start: () => Promise<T>): Promise<T> {
    if (this.#left) throw new Error("the connection is closed");
    const starting = start();
    this.#startingConsumers.add(starting);
    try {
      return await starting;
    } finally {
      this.#startingConsumers.delete(starting);
    }
  }

  /** Calls back each time that a lost connection is back. Returns a function that ends this. */
  onReconnect(listener: () => void): () => void {
    this.#opened.reconnected.add(listener);
    return () => void this.#opened.reconnected.delete(listener);
  }

  /** Calls back each time that the connection is lost. Returns a function that ends this. */
  onDisconnect(listener: () => void): () => void {
    this.#opened.disconnected.add(listener);
    return () => void this.#opened.disconnected.delete(listener);
  }

  /** Calls back each time that the server denies the right to publish to a subject. Returns a function that ends this. */
  onDenied(listener: (subject: string, error: Error) => void): () => void {
    this.#opened.denialListeners.add(listener);
    return () => void this.#opened.denialListeners.delete(listener);
  }

  /**
   * Checks that the server has not refused to publish or subscribe to these subjects. It says so only after the fact.
   *
   * @throws {MuonError} `failed_precondition`, if it has.
   */
  checkAllowed(doing: string, subjects: readonly string[]): void {
    const { denied } = this.#opened;
    const refusal = subjects.map((subject) => denied.get(subject)).find(Boolean);
    if (refusal === undefined) return;
    // The right to publish may be granted later. A refused subscription stays closed.
    for (const subject of subjects) {
      if (Object(denied.get(subject)).operation === "publish") denied.delete(subject);
    }
    throw this.error(doing, refusal, true);
  }

  /** Returns an error for a failed operation. `doing` completes the sentence "NATS at … cannot …". */
  error(doing: string, cause: unknown, notProcessed = false): MuonError {
    if (cause instanceof MuonError) return cause;
    const [, failure] = FAILURES.find(([pattern]) => pattern.test(messageOf(cause))) ?? [];
    if (failure !== undefined) {
      const advice = failure === "denied" ? GRANT_ADVICE : "";
      return new EngineError(failure, `cannot ${doing}: ${messageOf(cause)}${advice}`, {
        engine: "NATS",
        servers: this.servers,
        cause,
      });
    }
    return new MuonError("unavailable", `NATS at ${this.servers} cannot ${doing}: ${messageOf(cause)}`, {
      id: "muon.nats",
      cause,
      notProcessed,
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#left) return;
    this.#left = true;
    if (this.#startingConsumers.size > 0) {
      await this.#waitBriefly(() => Promise.allSettled(this.#startingConsumers));
    }
    if (--this.#shared.users > 0) return;
    this.#shared.opening = undefined;
    // Sends what is still buffered.
    await this.#waitBriefly(() => this.connection.flush());
    await this.connection.close().finally(this.#opened.closed);
  }

  /** Waits for work that needs the server, unless the server is gone or silent. */
  async #waitBriefly(work: () => Promise<unknown>): Promise<void> {
    if (!this.connected) return;
    await waitAtMost(this.#opened.clock, LAST_FLUSH, work().catch(() => {}));
  }
}

async function openOver(over: keyof typeof OPEN, address: Address, options: NatsOptions): Promise<Opened> {
  if (OPEN.TCP + OPEN.WebSocket > OPEN[over]) {
    throw new StartError(
      `Cannot use NATS at ${address.text} over ${over}: the client allows either TCP or WebSocket in one process. ` +
        "Write all addresses of NATS with ws:// or wss://, or none",
    );
  }
  OPEN[over]++;
  const closed = (): void => void OPEN[over]--;
  try {
    return await open(address, { ...options, over, closed });
  } catch (error) {
    closed();
    throw error;
  }
}

function serversOf(
  { address, platform }: Pick<NatsOptions, "address" | "platform">,
): { readonly written: string; readonly over: keyof typeof OPEN } {
  const written = address ?? (platform?.env("NATS_URL") || DEFAULT_SERVER);
  return { written, over: /(^|,)\s*wss?:\/\//i.test(written) ? "WebSocket" : "TCP" };
}

/** Loads the package that {@link connectNats} needs for an address. */
export async function loadNats(options: Pick<NatsOptions, "address" | "platform">): Promise<void> {
  await loadLibrary(serversOf(options).over);
}

function loadLibrary(over: keyof typeof OPEN): Promise<Library> {
  return over === "TCP"
    ? loadPackage("@nats-io/transport-node", {
      neededBy: "NATS",
      load: async () => {
        try {
          return await import("@nats-io/transport-node");
        } catch (error) {
          rethrow(error);
        }
      },
    })
    : loadPackage("@nats-io/nats-core", {
      neededBy: "NATS over WebSocket",
      load: async () => {
        try {
          return await import("@nats-io/nats-core");
        } catch (error) {
          rethrow(error);
        }
      },
    });
}

/** Returns the options for `wsconnect` that differ from those of TCP. */
function overWebSocket(
  { servers, path }: Address,
  { platform, tls }: { readonly platform: NatsOptions["platform"]; readonly tls: DialTlsOptions | undefined },
): object {
  if (platform?.dialWebSocket === undefined) {
    throw new TypeError("NATS over WebSocket needs the option platform");
  }
  const dialer = { dialWebSocket: platform.dialWebSocket.bind(platform) };
  const encrypted = tls !== undefined;
  return {
    servers: servers.map((server) => `${encrypted ? "wss" : "ws"}://${hostAndPort(server)}`),
    tls: undefined,
    // The path and TLS also apply to servers that the cluster names.
    wsFactory(server: string) {
      const url = `${encrypted ? "wss" : "ws"}://${server.replace(/^\w+:\/\/|\/.*/g, "")}/${encodeURI(path)}`;
      return Promise.resolve({ socket: new NatsSocket(url, { platform: dialer, tls }), encrypted });
    },
  };
}

async function open(
  address: Address,
  { clock, log, tls, platform, over, closed }: NatsOptions & Pick<Opened, "closed"> & {
    readonly over: keyof typeof OPEN;
  },
): Promise<Opened> {
  const library = await loadLibrary(over);
  const login = await loginOf(address, { library, platform });
  const handshakeFirst = address.options.get("tls_first") === "true";
  const inboxPrefix = address.options.get("inbox_prefix");
  const certificates = withCertificates(
    { handshakeFirst },
    (part) => login.certificates[part] ?? tls?.[part],
  );
  const secure = address.secure || handshakeFirst ||
    Object.values(login.certificates).some((pem) => pem !== undefined);
  const options: NodeConnectionOptions = {
    servers: address.servers.map(hostAndPort),
    ...login.options,
    ...(secure ? { tls: certificates } : {}),
    ...(inboxPrefix === undefined ? {} : { inboxPrefix }),
    ...PATIENCE[address.servers.length === 1 ? "alone" : "several"],
    name: "muon",
    maxReconnectAttempts: -1,
    // A server that starts again may refuse the password until it has read its configuration.
    ignoreAuthErrorAbort: true,
    reconnectTimeWait: RETRY,
    // They cost a stack trace for each request.
    noAsyncTraces: true,
  };
  const socket = over === "TCP"
    ? undefined
    : overWebSocket(address, { platform, tls: secure ? certificates : undefined });
  // Without a platform, the runtime may be Deno.
  if (over === "TCP" && (platform?.runtime ?? "deno") === "deno") surviveEarlyAlerts();
  const deadline = clock.now() + START;
  for (;;) {
    try {
      const connection = await (socket === undefined
        ? library.connect(options)
        : library.wsconnect({ ...options, ...socket }));
      const opened: Opened = {
        createInbox: () =>
          library.createInbox(inboxPrefix),
        createHeaders: () => library.headers(),
        closed,
        clock,
        connection,
        servers: address.text,
        reconnected: new Set(),
        denied: new Map(),
        denialListeners: new Set(),
        disconnected: new Set(),
        connected: true,
      };
      void watch(opened, login, log);
      return opened;
    } catch (cause) {
      if (isRefused(cause) && clock.now() < deadline) {
        await sleep(clock, RETRY);
        continue;
      }
      const advice = adviceFor(cause);
      const message = `Cannot connect to NATS at ${address.text}: ${messageOf(cause)}. ${advice}`;
      throw withReason(new StartError(message, { cause }), isRefused(cause) ? "server_down" : undefined);
    }
  }
}

/** Says what to do about a connection that has failed. */
function adviceFor(error: unknown): string {
  if (isLoginRefused(error)) {
    return "Write the user and password into the address, or name a file in NATS_CREDS or NATS_NKEY";
  }
  if (!isRefused(error)) return "Check the address and the certificates";
  // With TLS 1.3, a server refuses a client after the handshake. The package drops that alert, and waits on.
  if (isError(error) && error.name === "TimeoutError") {
    return "Check the address. If the server demands a client certificate, name one that it trusts in NATS_CERT and NATS_KEY";
  }
  return 'Start a server with "nats-server -js", or say where it is, as in --kv, --registry_address, --broker_address ' +
    "or --transport_address";
}

/** Whether {@link connectNats} failed only because no server responded. */
export function isNatsDown(error: unknown): error is StartError {
  return errorReason(error) === "server_down";
}

/** Whether a server may only need more time. A wrong password stays wrong. */
function isRefused(error: unknown): boolean {
  return !isLoginRefused(error) &&
    !/certificate|does not support '?tls|HTTP [2-4]\d\d/i.test(messageOf(error));
}

function isLoginRefused(error: unknown): boolean {
  return isError(error) && /^(Authorization|UserAuthenticationExpired)Error$/.test(error.name);
}

async function watch(opened: Opened, login: Login, log: Logger): Promise<void> {
  const { connection, servers, reconnected, disconnected } = opened;
  for await (const status of connection.status()) {
    if (status.type === "disconnect" && opened.connected) {
      opened.connected = false;
      log.warn("the connection to NATS is lost, and is opened again", { servers });
      for (const listener of [...disconnected]) listener();
    } else if (status.type === "reconnecting") {
      // The package does not wait. If this attempt is faster than the read, the next one has the new files.
      void login.reload();
    } else if (status.type === "reconnect") {
      if (!opened.connected) log.info("connected to NATS again", { servers });
      opened.connected = true;
      opened.denied.clear();
      for (const listener of [...reconnected]) listener();
    } else if (status.type === "error") {
      const { subject, operation } = status.error as {
        readonly subject?: string;
        readonly operation?: string;
      };
      if (subject !== undefined && opened.denied.size < MAX_DENIED) opened.denied.set(subject, status.error);
      if (operation === "publish") {
        for (const listener of opened.denialListeners) listener(subject!, status.error);
      }
      log.warn("NATS reports an error", { servers, error: status.error });
    }
  }
  opened.connected = false;
}
