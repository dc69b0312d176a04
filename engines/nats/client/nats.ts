/**
 * Opens connections to NATS, with the package `@nats-io/transport-node`, or with `@nats-io/nats-core` over WebSocket.
 * The registry, the broker and the transport of a process share one connection.
 *
 * @module
 */

import type { MsgHdrs, NatsConnection, NodeConnectionOptions } from "@nats-io/transport-node";
import { isError, messageOf, MuonError, withReason } from "../../../runtime/base/model/errors.ts";
import { type Clock, sleep, waitAtMost } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { DialTlsOptions, Platform } from "../../../runtime/base/system/platform.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import { StartError } from "../../../runtime/base/system/start_error.ts";
import { sharedBy } from "../../../runtime/base/util/shared.ts";
import {
  type Address,
  type AddressFormat,
  BOOLEAN_VALUE,
  hostAndPort,
  parseAddress,
  TEXT_VALUE,
} from "../../../runtime/base/system/server_address.ts";
import {
  EngineError,
  type EngineFailure,
  isConnectionCut,
} from "../../../runtime/base/system/server_errors.ts";
import type { Environment } from "../../../runtime/base/system/secret_files.ts";
import { type Authenticators, type Login, loginOf } from "./login.ts";
import { guardAgainstEarlySocketErrors } from "./early_alerts.ts";
import { NatsSocket, type NatsSocketOptions } from "./socket.ts";
import { withCertificates } from "../../shared/rotation.ts";

/** The functions of the NATS packages that muon uses. */
interface NatsLibrary extends Authenticators {
  connect(options: NodeConnectionOptions): Promise<NatsConnection>;
  wsconnect(options: object): Promise<NatsConnection>;
  createInbox(prefix?: string): string;
  headers(): MsgHdrs;
}

/** The address of a server that runs on the same machine with its default settings. */
const DEFAULT_SERVER = "127.0.0.1:4222";
/** How long to wait for a server that is starting, in ms. */
const STARTUP_TIMEOUT = 15_000;
/** The delay before the next attempt to connect, in ms. */
const RECONNECT_DELAY = 250;
/** How long a closing connection waits for an unresponsive server, in ms. */
const CLOSE_TIMEOUT = 2_000;
/** The maximum number of denied subjects that a connection remembers. */
const MAX_DENIED_SUBJECTS = 1_000;
/**
 * How often the client pings the server, and how long a server may take to accept a connection, in ms. After two pings
 * without a response, the server counts as lost. The times are shorter if the address has several servers, because the
 * client can then switch to another server.
 */
const CONNECTION_TIMEOUTS = {
  alone: { pingInterval: 10_000, timeout: 20_000 },
  several: { pingInterval: 1_500, timeout: 2_000 },
} as const;

const COMMON_ADDRESS_OPTIONS = {
  creds: TEXT_VALUE,
  nkey: TEXT_VALUE,
  inbox_prefix: /^[^\s.*>]+(\.[^\s.*>]+)*$/,
} as const;

const TCP_ADDRESS_FORMAT: AddressFormat = {
  engine: "NATS",
  usage: "host:port, nats://host:port or tls://host:port",
  port: 4222,
  schemes: { nats: { secure: false }, tls: { secure: true } },
  urls: true,
  options: { ...COMMON_ADDRESS_OPTIONS, tls_first: BOOLEAN_VALUE },
};

const WEB_SOCKET_ADDRESS_FORMAT: AddressFormat = {
  engine: "NATS",
  usage: "ws://host:port/path or wss://host:port/path, for each server of a list",
  port: 80,
  schemes: { ws: { secure: false }, wss: { secure: true, port: 443 } },
  urls: true,
  path: /./s,
  options: COMMON_ADDRESS_OPTIONS,
};

/**
 * The number of open connections over TCP and over WebSocket. A process can use only one of the two, because the NATS
 * packages keep a single way to reconnect for the whole process.
 */
const OPEN_CONNECTION_COUNTS = { TCP: 0, WebSocket: 0 };

/** The kind of failure for each known error message of the server. Any other error means that the server is unreachable. */
const FAILURE_PATTERNS: readonly (readonly [RegExp, EngineFailure])[] = [
  [/permissions violation/i, "denied"],
  [/authorization violation|authentication (expired|revoked)/i, "login"],
];

/** The advice that is appended to the server's error message about a missing permission. That message names the subject. */
export const NATS_PERMISSION_ADVICE = ". Allow that subject in the permissions of the NATS user";

/** Options of {@link connectNats}. */
export interface NatsOptions {
  /**
   * The servers, as `host:port`, separated by commas. Each server may have the scheme `nats://`, `tls://`, `ws://` or
   * `wss://`, and a login as `user:password@` or `token@`. Options follow the last server: `?creds=FILE`, `nkey`,
   * `inbox_prefix`, `tls_first`.
   *
   * @default {NATS_URL, or "127.0.0.1:4222"}
   */
  readonly address?: string | undefined;
  /** The clock. Callers that pass the same clock and the same address share a connection. */
  readonly clock: Clock;
  /** Logs when the connection is lost, and when it is restored. */
  readonly log: Logger;
  /** Certificates for `tls://` and `wss://`. @default {the system's authorities, no client certificate} */
  readonly tls?: DialTlsOptions | undefined;
  /**
   * Gives access to the environment variables of the `nats` command, such as `NATS_CREDS`, and to the files that they
   * name. It also opens WebSockets.
   *
   * @default {none}
   */
  readonly platform?: Environment & Partial<Pick<Platform, "dialWebSocket" | "runtime">> | undefined;
}

/**
 * Connects to NATS, or shares a connection that this process already has. A lost connection is reopened, however long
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
  const nats = createNats(options);
  try {
    await nats.open();
    return nats;
  } catch (error) {
    await nats[Symbol.asyncDispose]();
    throw error;
  }
}

/** Like {@link connectNats}, but does not connect until {@link Nats.open} is called. */
export function createNats(options: NatsOptions): Nats {
  const { written: addressText, over: protocol } = resolveAddress(options);
  const address = parseAddress(
    addressText,
    protocol === "TCP" ? TCP_ADDRESS_FORMAT : WEB_SOCKET_ADDRESS_FORMAT,
  );
  // The number in this key is the version of the structure of `SharedConnectionState`, because another release of muon in this process
  // may share its connections too.
  const sharingKey = `nats 4 ${addressText}`;
  const createSharedState = (): SharedConnectionState => ({ users: 0, opening: undefined });
  // Do not share connections on the edge, where a connection belongs to one request.
  const sharedState = options.platform?.runtime === "workers"
    ? createSharedState()
    : sharedBy(options.clock, sharingKey, createSharedState);
  return new Nats(sharedState, {
    servers: address.text,
    connect: (isWanted) => openCountedConnection(protocol, address, { ...options, isWanted }),
  });
}

/** The servers of a {@link Nats}, and how to connect to them. */
interface NatsTarget {
  readonly servers: string;
  /** Connects. Stops waiting for a server that is down once `isWanted` returns `false`. */
  readonly connect: (isWanted: () => boolean) => Promise<OpenConnection>;
}

interface SharedConnectionState {
  users: number;
  opening: Promise<OpenConnection> | undefined;
}

interface OpenConnection {
  readonly clock: Clock;
  readonly createInbox: () => string;
  readonly createHeaders: () => MsgHdrs;
  /** Called after the connection has been closed. */
  readonly closed: () => void;
  readonly connection: NatsConnection;
  readonly servers: string;
  readonly reconnected: Set<() => void>;
  readonly disconnected: Set<() => void>;
  /** The server's permission errors on this connection, by subject. */
  readonly denied: Map<string, Error>;
  readonly denialListeners: Set<(subject: string, error: Error) => void>;
  connected: boolean;
}

/**
 * A handle to a shared NATS connection. Dispose the handle when it is no longer needed. Disposing the last handle
 * closes the connection.
 */
export class Nats implements AsyncDisposable {
  readonly #sharedState: SharedConnectionState;
  readonly #target: NatsTarget;
  readonly #startingConsumers = new Set<Promise<unknown>>();
  #openedConnection: OpenConnection | undefined;
  #isDisposed = false;

  constructor(sharedState: SharedConnectionState, target: NatsTarget) {
    this.#sharedState = sharedState;
    this.#target = target;
    sharedState.users++;
  }

  /** Connects, unless this process has the connection already. Only `servers` and `connected` work before that. */
  async open(): Promise<void> {
    if (this.#isDisposed) throw this.error("connect", "the connection is closed");
    const sharedState = this.#sharedState;
    const opening: Promise<OpenConnection> = sharedState.opening ??= this.#target.connect(() =>
      sharedState.opening === opening
    );
    try {
      this.#openedConnection = await opening;
    } catch (error) {
      if (sharedState.opening === opening) sharedState.opening = undefined;
      throw error;
    }
  }

  get #openConnection(): OpenConnection {
    if (this.#openedConnection === undefined) throw this.error("be used", "it is not connected yet", true);
    return this.#openedConnection;
  }

  /** The underlying connection. Do not close it, because it is shared. */
  get connection(): NatsConnection {
    return this.#openConnection.connection;
  }

  /** The addresses of the servers without passwords, for error messages and logs. */
  get servers(): string {
    return this.#target.servers;
  }

  /** Whether the server is reachable at the moment. */
  get connected(): boolean {
    return this.#openedConnection?.connected === true;
  }

  /** Returns a new, unique subject. */
  createInbox(): string {
    return this.#openConnection.createInbox();
  }

  /** Returns empty headers for a message. */
  createHeaders(): MsgHdrs {
    return this.#openConnection.createHeaders();
  }

  /**
   * Starts a push consumer, such as the watch of a bucket, and keeps the connection open until the consumer is running.
   * If the connection closed just as the server responds, the NATS client would leave an interval timer running, and
   * the process would never exit.
   */
  async startConsumer<T>(start: () => Promise<T>): Promise<T> {
    if (this.#isDisposed) throw new Error("the connection is closed");
    const pendingStart = start();
    this.#startingConsumers.add(pendingStart);
    try {
      return await pendingStart;
    } finally {
      this.#startingConsumers.delete(pendingStart);
    }
  }

  /** Calls `listener` each time a lost connection is restored. Returns a function that removes the listener. */
  onReconnect(listener: () => void): () => void {
    this.#openConnection.reconnected.add(listener);
    return () => void this.#openConnection.reconnected.delete(listener);
  }

  /** Calls `listener` each time the connection is lost. Returns a function that removes the listener. */
  onDisconnect(listener: () => void): () => void {
    this.#openConnection.disconnected.add(listener);
    return () => void this.#openConnection.disconnected.delete(listener);
  }

  /**
   * Calls `listener` each time the server denies the permission to publish to a subject. Returns a function that
   * removes the listener.
   */
  onDenied(listener: (subject: string, error: Error) => void): () => void {
    this.#openConnection.denialListeners.add(listener);
    return () => void this.#openConnection.denialListeners.delete(listener);
  }

  /**
   * Checks that the server has not denied publishing or subscribing to these subjects. The server reports a denial only
   * asynchronously, after the operation.
   *
   * @throws {MuonError} `failed_precondition`, if the server has denied one of the subjects.
   */
  checkAllowed(doing: string, subjects: readonly string[]): void {
    const { denied } = this.#openConnection;
    const refusalError = subjects.map((subject) => denied.get(subject)).find(Boolean);
    if (refusalError === undefined) return;
    // Clear the denials for publishing, because that permission may be granted later. Keep the denials for subscribing,
    // because a denied subscription stays closed.
    for (const subject of subjects) {
      if (Object(denied.get(subject)).operation === "publish") denied.delete(subject);
    }
    throw this.error(doing, refusalError, true);
  }

  /** Returns an error for a failed operation. `doing` completes the sentence "NATS at … cannot …". */
  error(doing: string, cause: unknown, notProcessed = false): MuonError {
    if (cause instanceof MuonError) return cause;
    const [, failureKind] = FAILURE_PATTERNS.find(([pattern]) => pattern.test(messageOf(cause))) ?? [];
    if (failureKind !== undefined) {
      const advice = failureKind === "denied" ? NATS_PERMISSION_ADVICE : "";
      return new EngineError(failureKind, `cannot ${doing}: ${messageOf(cause)}${advice}`, {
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
    if (this.#isDisposed) return;
    this.#isDisposed = true;
    if (this.#startingConsumers.size > 0) {
      await this.#waitBriefly(() => Promise.allSettled(this.#startingConsumers));
    }
    if (--this.#sharedState.users > 0) return;
    const { opening } = this.#sharedState;
    this.#sharedState.opening = undefined;
    const close = ({ connection, closed }: OpenConnection) => connection.close().finally(closed);
    // Do not wait for a connection that is still being opened, because its server may not respond.
    if (this.#openedConnection === undefined) return void opening?.then(close).catch(() => {});
    // Send the messages that are still buffered.
    await this.#waitBriefly(() => this.connection.flush());
    await close(this.#openedConnection);
  }

  /** Waits a limited time for work that needs the server. Skips the work if the connection is lost. */
  async #waitBriefly(work: () => Promise<unknown>): Promise<void> {
    if (!this.connected) return;
    await waitAtMost(this.#openConnection.clock, CLOSE_TIMEOUT, work().catch(() => {}));
  }
}

async function openCountedConnection(
  protocol: keyof typeof OPEN_CONNECTION_COUNTS,
  address: Address,
  options: NatsOptions & { readonly isWanted: () => boolean },
): Promise<OpenConnection> {
  if (OPEN_CONNECTION_COUNTS.TCP + OPEN_CONNECTION_COUNTS.WebSocket > OPEN_CONNECTION_COUNTS[protocol]) {
    throw new StartError(
      `Cannot use NATS at ${address.text} over ${protocol}: the client allows either TCP or WebSocket in one process. ` +
        "Write all addresses of NATS with ws:// or wss://, or none",
    );
  }
  OPEN_CONNECTION_COUNTS[protocol]++;
  const onClosed = (): void => void OPEN_CONNECTION_COUNTS[protocol]--;
  try {
    return await openConnection(address, { ...options, over: protocol, closed: onClosed });
  } catch (error) {
    onClosed();
    throw error;
  }
}

function resolveAddress(
  { address, platform }: Pick<NatsOptions, "address" | "platform">,
): { readonly written: string; readonly over: keyof typeof OPEN_CONNECTION_COUNTS } {
  const addressText = address ?? (platform?.env("NATS_URL") || DEFAULT_SERVER);
  return { written: addressText, over: /(^|,)\s*wss?:\/\//i.test(addressText) ? "WebSocket" : "TCP" };
}

/** Loads the package that {@link connectNats} needs for an address. */
export async function loadNats(options: Pick<NatsOptions, "address" | "platform">): Promise<void> {
  await loadLibrary(resolveAddress(options).over);
}

function loadLibrary(protocol: keyof typeof OPEN_CONNECTION_COUNTS): Promise<NatsLibrary> {
  return protocol === "TCP"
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
function webSocketOptionsOf(
  { servers, path }: Address,
  { platform, tls, onDialError }: Pick<NatsOptions, "platform"> & Omit<NatsSocketOptions, "platform">,
): object {
  if (platform?.dialWebSocket === undefined) {
    throw new TypeError("NATS over WebSocket needs the option platform");
  }
  const dialer = { dialWebSocket: platform.dialWebSocket.bind(platform) };
  const isEncrypted = tls !== undefined;
  return {
    servers: servers.map((server) => `${isEncrypted ? "wss" : "ws"}://${hostAndPort(server)}`),
    tls: undefined,
    // Build the URL here, so that the path and TLS also apply to the servers that the cluster announces.
    wsFactory(server: string) {
      const url = `${isEncrypted ? "wss" : "ws"}://${server.replace(/^\w+:\/\/|\/.*/g, "")}/${
        encodeURI(path)
      }`;
      return Promise.resolve({
        socket: new NatsSocket(url, { platform: dialer, tls, onDialError }),
        encrypted: isEncrypted,
      });
    },
  };
}

async function openConnection(
  address: Address,
  { clock, log, tls, platform, over: protocol, closed: onClosed, isWanted }:
    & NatsOptions
    & Pick<OpenConnection, "closed">
    & {
      readonly over: keyof typeof OPEN_CONNECTION_COUNTS;
      readonly isWanted: () => boolean;
    },
): Promise<OpenConnection> {
  const library = await loadLibrary(protocol);
  const login = await loginOf(address, { library, platform });
  const handshakeFirst = address.options.get("tls_first") === "true";
  const inboxPrefix = address.options.get("inbox_prefix");
  const certificates = withCertificates(
    { handshakeFirst },
    (part) => login.certificates[part] ?? tls?.[part],
  );
  const usesTls = address.secure || handshakeFirst ||
    Object.values(login.certificates).some((pem) => pem !== undefined);
  const options: NodeConnectionOptions = {
    servers: address.servers.map(hostAndPort),
    ...login.options,
    ...(usesTls ? { tls: certificates } : {}),
    ...(inboxPrefix === undefined ? {} : { inboxPrefix }),
    ...CONNECTION_TIMEOUTS[address.servers.length === 1 ? "alone" : "several"],
    name: "muon",
    maxReconnectAttempts: -1,
    // Keep reconnecting after a refused login, because a restarting server may refuse the password until it has read
    // its configuration.
    ignoreAuthErrorAbort: true,
    reconnectTimeWait: RECONNECT_DELAY,
    // Turn off async traces, because they capture a stack trace for each request.
    noAsyncTraces: true,
  };
  let dialError: unknown;
  const webSocketOptions = protocol === "TCP" ? undefined : webSocketOptionsOf(address, {
    platform,
    tls: usesTls ? certificates : undefined,
    onDialError: (error) => dialError = error,
  });
  // Apply the workaround on Deno, and also if no platform is given, because the runtime may then be Deno.
  if (protocol === "TCP" && (platform?.runtime ?? "deno") === "deno") guardAgainstEarlySocketErrors();
  const deadline = clock.now() + STARTUP_TIMEOUT;
  for (;;) {
    try {
      dialError = undefined;
      const connection = await (webSocketOptions === undefined
        ? library.connect(options)
        : library.wsconnect({ ...options, ...webSocketOptions }));
      const openedConnection: OpenConnection = {
        createInbox: () =>
          library.createInbox(inboxPrefix),
        createHeaders: () => library.headers(),
        closed: onClosed,
        clock,
        connection,
        servers: address.text,
        reconnected: new Set(),
        denied: new Map(),
        denialListeners: new Set(),
        disconnected: new Set(),
        connected: true,
      };
      void watchConnectionStatus(openedConnection, login, log);
      return openedConnection;
    } catch (thrown) {
      const cause = dialError ?? thrown;
      if (isServerUnavailable(cause) && clock.now() < deadline && isWanted()) {
        await sleep(clock, RECONNECT_DELAY);
        continue;
      }
      const advice = adviceFor(cause, { usesTls });
      const message = `Cannot connect to NATS at ${address.text}: ${messageOf(cause)}. ${advice}`;
      throw withReason(
        new StartError(message, { cause }),
        isServerUnavailable(cause) ? "server_down" : undefined,
      );
    }
  }
}

/** Returns the advice that is added to the error message of a failed connection. */
function adviceFor(error: unknown, { usesTls }: { readonly usesTls: boolean }): string {
  if (isLoginRefused(error)) {
    return "Write the user and password into the address, or name a file in NATS_CREDS or NATS_NKEY";
  }
  // With TLS 1.3, a server refuses a client only after the handshake. Depending on the runtime and on the version of the
  // package, that shows as a timeout, as the server's alert, or as a cut connection.
  const hasTimedOut = isError(error) && error.name === "TimeoutError";
  if (hasTimedOut || /\balert\b/.test(messageOf(error)) || usesTls && isConnectionCut(error)) {
    return "Check the address. If the server demands a client certificate, name one that it trusts in NATS_CERT and NATS_KEY";
  }
  if (!isServerUnavailable(error)) return "Check the address and the certificates";
  return 'Start a server with "nats-server -js", or say where it is, as in --kv, --registry_address, --broker_address ' +
    "or --transport_address";
}

/**
 * Whether a connection error may go away once the server has started. That is not so for a refused login or a TLS
 * problem.
 */
function isServerUnavailable(error: unknown): boolean {
  return !isLoginRefused(error) &&
    !/certificate|does not support '?tls|HTTP [2-4]\d\d/i.test(messageOf(error));
}

function isLoginRefused(error: unknown): boolean {
  return isError(error) && /^(Authorization|UserAuthenticationExpired)Error$/.test(error.name);
}

async function watchConnectionStatus(
  openedConnection: OpenConnection,
  login: Login,
  log: Logger,
): Promise<void> {
  const { connection, servers, reconnected, disconnected } = openedConnection;
  for await (const status of connection.status()) {
    if (status.type === "disconnect" && openedConnection.connected) {
      openedConnection.connected = false;
      log.warn("the connection to NATS is lost, and is opened again", { servers });
      for (const listener of [...disconnected]) listener();
    } else if (status.type === "reconnecting") {
      // Reload the credentials in the background, because the package does not wait. If this attempt to connect is
      // faster than the reload, the next attempt uses the new files.
      void login.reload();
    } else if (status.type === "reconnect") {
      if (!openedConnection.connected) log.info("connected to NATS again", { servers });
      openedConnection.connected = true;
      openedConnection.denied.clear();
      for (const listener of [...reconnected]) listener();
    } else if (status.type === "error") {
      const { subject, operation } = status.error as {
        readonly subject?: string;
        readonly operation?: string;
      };
      if (subject !== undefined && openedConnection.denied.size < MAX_DENIED_SUBJECTS) {
        openedConnection.denied.set(subject, status.error);
      }
      if (operation === "publish") {
        for (const listener of openedConnection.denialListeners) listener(subject!, status.error);
      }
      log.warn("NATS reports an error", { servers, error: status.error });
    }
  }
  openedConnection.connected = false;
}
