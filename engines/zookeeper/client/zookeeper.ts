/**
 * ZooKeeper sessions, which use the package `node-zookeeper-client`.
 *
 * That package's client waits for ever for an unresponsive server, cannot be closed while it reconnects, and never
 * reconnects to a server that has lost its data. So each of its client objects is used for only one connection, and the
 * session here decides when and where to reconnect.
 *
 * @module
 */

import type * as Library from "node-zookeeper-client";
import { type Address, hostAndPort, type Server } from "../../../runtime/base/system/server_address.ts";
import { EngineError, type EngineFailure, reasonOf } from "../../../runtime/base/system/server_errors.ts";
import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/base/system/packages.ts";
import { looseText } from "../../../runtime/base/util/bytes.ts";

/** How long a server may take to respond, in ms. */
const REQUEST_TIMEOUT = 5_000;
/** How long a server may take to accept a session if there are other servers to try, in ms. */
const HANDSHAKE_TIMEOUT = 2_000;
/** The maximum time between two checks that the server still responds, in ms. */
const MAX_HEARTBEAT_INTERVAL = 3_000;
/** How long a server may take to end a session, in ms. */
const CLOSE_TIMEOUT = 1_000;

/**
 * The internals of the package's client that have no public API. Using them is safe enough, because the package's
 * version is pinned and has not changed for years.
 */
interface ConnectionManager {
  servers: readonly Pick<Server, "host" | "port">[];
  socket?: { destroy(): void; unref(): void };
  connectTimeout: number;
  onSocketClosed(): void;
  onSocketConnectTimeout(): void;
  onSocketError(error: Error): void;
  onSocketData(bytes: Uint8Array): void;
}

type Buffer = ReturnType<Library.Client["getSessionId"]>;
type CallbackError = Error | Library.Exception | null | undefined;
type Callback<T> = (error: CallbackError, result: T) => void;

/** A ZooKeeper cluster, with everything that is needed to connect to it. */
export interface Ensemble {
  /** The parsed address, with the servers and the login. */
  readonly address: Address;
  /** The loaded package `node-zookeeper-client`. */
  readonly library: unknown;
  /** The clock for timeouts and heartbeats. */
  readonly clock: Clock;
}

/** The content of a ZooKeeper node. */
export interface Znode {
  /** The node's data, as text. */
  readonly text: string;
  /** The node's version, which changes with each write. */
  readonly version: number;
  /** Whether the node is an ephemeral node of this session. */
  readonly isOwn: boolean;
}

/** The credentials with which a client continues a session on another connection. */
interface Credentials {
  readonly sessionId: Buffer;
  readonly sessionPassword: Buffer;
}

/**
 * Loads the package `node-zookeeper-client`, and returns it with the address and the clock.
 *
 * @throws {PackageError} If the package is not installed.
 */
export async function openEnsemble(address: Address, clock: Clock): Promise<Ensemble> {
  const loadedPackage = await loadPackage<{ readonly default?: unknown }>("node-zookeeper-client", {
    neededBy: "ZooKeeper",
    load: async () => {
      try {
        return await import("node-zookeeper-client");
      } catch (error) {
        rethrow(error);
      }
    },
  });
  return { address, clock, library: loadedPackage.default ?? loadedPackage };
}

/**
 * A ZooKeeper session, which connects when it is needed. After the session has expired, the next connection starts a
 * new session.
 */
export class ZooKeeperSession {
  readonly #ensemble: Ensemble;
  readonly #timeout: number;
  #pendingConnection: Promise<ZooKeeperConnection> | undefined;
  #currentConnection: ZooKeeperConnection | undefined;
  #credentials: Credentials | undefined;
  #nextServerIndex = 0;
  #isClosed = false;

  /**
   * @param timeout How long the servers keep the session alive without a connection, in ms. The servers may choose a
   *   different time.
   */
  constructor(ensemble: Ensemble, timeout: number) {
    this.#ensemble = ensemble;
    this.#timeout = Math.min(Math.ceil(timeout), 2 ** 31 - 1);
  }

  /** Returns the current connection. If there is none, tries each server once. */
  connection(): Promise<ZooKeeperConnection> {
    return this.#pendingConnection ??= this.#connect().then((connection) => {
      connection.lost.throwIfAborted();
      connection.lost.addEventListener("abort", () => this.#pendingConnection = undefined);
      return connection;
    }).catch((error) => {
      this.#pendingConnection = undefined;
      throw error;
    });
  }

  /** Ends the session, which deletes its ephemeral nodes. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#currentConnection?.close();
  }

  async #connect(): Promise<ZooKeeperConnection> {
    const { address: { servers, text } } = this.#ensemble;
    for (let remainingServerCount = servers.length;;) {
      if (this.#isClosed) {
        throw new EngineError("refused", "the session is closed", { engine: "ZooKeeper", servers: text });
      }
      const connection = this.#currentConnection = new ZooKeeperConnection(this.#ensemble, {
        server: servers[this.#nextServerIndex++ % servers.length]!,
        timeout: this.#timeout,
        credentials: this.#credentials,
      });
      try {
        this.#credentials = await connection.opened;
        return connection;
      } catch (error) {
        if (connection.hasExpired && this.#credentials !== undefined) {
          this.#credentials = undefined;
          this.#nextServerIndex--;
        } else if (--remainingServerCount === 0) throw error;
      }
    }
  }
}

/** One connection to one server. It does not keep the process alive. Methods reject with an `EngineError`. */
export class ZooKeeperConnection {
  /** Resolves when the server has accepted the session. */
  readonly opened: Promise<Credentials>;
  /** Aborts when the connection has ended, with the error as its reason. */
  readonly lost: AbortSignal;
  /** The callbacks that receive the path of each watch that fires. A watch fires only once. */
  readonly listeners: Set<(path: string) => void> = new Set();
  /** Whether the server has reported that the session has expired. */
  hasExpired = false;
  readonly #ensemble: Ensemble;
  readonly #zookeeperPackage: typeof Library;
  readonly #client: Library.Client;
  readonly #connectionManager: ConnectionManager;
  readonly #server: Server;
  /** The `reject` function of each request that awaits its response. */
  readonly #pendingRejections = new Set<(error: EngineError) => void>();
  readonly #onWatchEvent = ({ path }: Library.Event): void => {
    for (const listener of this.listeners) listener(path);
  };
  readonly #lossController = new AbortController();
  #heartbeatTimer: Timer | undefined;

  constructor(
    ensemble: Ensemble,
    settings: {
      readonly server: Server;
      readonly timeout: number;
      readonly credentials: Credentials | undefined;
    },
  ) {
    const { user, password, servers } = ensemble.address;
    this.#ensemble = ensemble;
    this.#server = settings.server;
    this.#zookeeperPackage = ensemble.library as typeof Library;
    const options = { sessionTimeout: settings.timeout, ...settings.credentials };
    const client = this.#client = this.#zookeeperPackage.createClient(hostAndPort(settings.server), options);
    this.#connectionManager =
      (client as unknown as { connectionManager: ConnectionManager }).connectionManager;
    this.lost = this.#lossController.signal;
    if (user !== "") client.addAuthInfo("digest", this.#bufferOf(`${user}:${password}`));
    this.opened = this.#request<Credentials>(
      "",
      (done) => this.#open(done),
      servers.length > 1 ? HANDSHAKE_TIMEOUT : REQUEST_TIMEOUT,
    )
      .then((credentials) => credentials!);
  }

  /**
   * Returns the names of a path's children. With `watch`, the listeners are notified when the children change, or when
   * the path is created.
   */
  async children(path: string, watch = false): Promise<readonly string[]> {
    const childNames = await this.#request<string[]>(
      path,
      (done) =>
        watch
          ? this.#client.getChildren(path, this.#onWatchEvent, done)
          : this.#client.getChildren(path, done),
    );
    if (childNames !== undefined || !watch) return childNames ?? [];
    const exists = await this.#request(path, (done) => this.#client.exists(path, this.#onWatchEvent, done));
    return exists ? await this.children(path, watch) : [];
  }

  /**
   * Returns the content of a path. With `watch`, the listeners are notified when the content changes, provided that the
   * path exists now.
   */
  get(path: string, watch = false): Promise<Znode | undefined> {
    return this.#request<Znode>(path, (done) => {
      const onData = (error: CallbackError, data: Buffer | undefined, stat?: Library.Stat) =>
        done(error, {
          text: data ? looseText(data) : "",
          version: stat?.version ?? -1,
          isOwn: stat?.ephemeralOwner.equals(this.#client.getSessionId()) ?? false,
        });
      if (watch) this.#client.getData(path, this.#onWatchEvent, onData);
      else this.#client.getData(path, onData);
    });
  }

  /**
   * Atomically makes a path an ephemeral node of this session with this text. Creates missing parent paths first.
   *
   * @param write `replaces` is the content that the path is expected to have, or `undefined` if it should not exist.
   * @returns `false` if the path no longer has the expected content.
   */
  async putEphemeral(
    path: string,
    { text, replaces }: { readonly text: string; readonly replaces: Znode | undefined },
  ): Promise<boolean> {
    const data = this.#bufferOf(text);
    if (replaces === undefined) await this.#createPath(path.slice(0, path.lastIndexOf("/")));
    const transaction = this.#client.transaction();
    if (replaces?.isOwn) transaction.setData(path, data, replaces.version);
    else {
      if (replaces !== undefined) transaction.remove(path, replaces.version);
      transaction.create(path, data, this.#aclForNewNodes(), this.#zookeeperPackage.CreateMode.EPHEMERAL);
    }
    return await this.#request(
      path,
      (done) => transaction.commit((error: CallbackError) => done(error, true)),
    ) ??
      false;
  }

  /** Removes a path, unless its version has changed. */
  async remove(path: string, { version }: Znode): Promise<void> {
    await this.#request(
      path,
      (done) => this.#client.remove(path, version, (error: CallbackError) => done(error, true)),
    );
  }

  /** Ends the session. */
  async close(): Promise<void> {
    if (this.#heartbeatTimer !== undefined) {
      await this.#request("", () => this.#client.close(), CLOSE_TIMEOUT).catch(() => {});
    }
    this.#endConnection("the session is closed");
  }

  #open(done: Callback<Credentials>): void {
    const client = this.#client;
    const connectionManager = this.#connectionManager;
    const onSocketData = connectionManager.onSocketData.bind(connectionManager);
    // Set the server directly, because the package's address parser does not support IPv6.
    connectionManager.servers = [{ host: this.#server.host, port: this.#server.port }];
    connectionManager.onSocketError = (error) =>
      this.#endConnection(reasonOf(error) || String(Object(error).code));
    // Disable the package's connect timer, which would outlive a failed attempt and keep the process alive. The request
    // has a timeout of its own.
    connectionManager.connectTimeout = 0;
    connectionManager.onSocketConnectTimeout = () => {};
    connectionManager.onSocketData = (bytes) => {
      try {
        onSocketData(bytes);
      } catch {
        this.#endConnection("the response is invalid. Is it ZooKeeper?");
      }
    };
    client.once("connected", () => {
      if (this.lost.aborted) return connectionManager.socket?.destroy();
      connectionManager.socket?.unref();
      this.#scheduleHeartbeat();
      done(null, { sessionId: client.getSessionId(), sessionPassword: client.getSessionPassword() });
    });
    client.once("expired", () => {
      this.hasExpired = true;
      this.#endConnection("the session has expired");
    });
    client.once("authenticationFailed", () => this.#endConnection("the login is refused", "login"));
    // Replace the package's handler, which would reconnect by itself.
    connectionManager.onSocketClosed = () =>
      this.#endConnection(
        this.#heartbeatTimer === undefined
          ? "it has closed the connection. Is it ZooKeeper, on a port without TLS, and has it a quorum?"
          : "the connection is lost",
      );
    client.connect();
  }

  #scheduleHeartbeat(): void {
    const heartbeatInterval = Math.min(MAX_HEARTBEAT_INTERVAL, this.#client.getSessionTimeout() / 3);
    this.#heartbeatTimer = this.#ensemble.clock.after(heartbeatInterval, () => {
      this.#request("/", (done) => this.#client.exists("/", done)).catch(() => {})
        .then(() => this.lost.aborted || this.#scheduleHeartbeat());
    });
  }

  async #createPath(path: string): Promise<void> {
    if (path === "" || await this.#request<unknown>(path, (done) => this.#client.exists(path, done))) return;
    await this.#createPath(path.slice(0, path.lastIndexOf("/")));
    await this.#request(
      path,
      (done) =>
        this.#client.create(path, this.#aclForNewNodes(), this.#zookeeperPackage.CreateMode.PERSISTENT, done),
    );
  }

  /** Returns the ACL for new nodes. With a login, other users may only read them. */
  #aclForNewNodes(): Library.ACL[] {
    const { ACL, Id, Permission } = this.#zookeeperPackage;
    const anyoneId = new Id("world", "anyone");
    if (this.#ensemble.address.user === "") return [new ACL(Permission.ALL, anyoneId)];
    return [new ACL(Permission.ALL, new Id("auth", "")), new ACL(Permission.READ, anyoneId)];
  }

  /** Sends a request. Resolves to `undefined` if the path is missing, already exists, or has a different version. */
  #request<T>(
    path: string,
    send: (done: Callback<T>) => void,
    timeout = REQUEST_TIMEOUT,
  ): Promise<T | undefined> {
    if (this.lost.aborted) return Promise.reject(this.lost.reason);
    const { promise, resolve, reject } = Promise.withResolvers<T | undefined>();
    const onTimeout = () => this.#endConnection(`no response within ${timeout / 1_000} s`);
    const timer = this.#ensemble.clock.after(timeout, onTimeout, { background: false });
    this.#pendingRejections.add(reject);
    const { NO_NODE, NODE_EXISTS, BAD_VERSION, NO_AUTH } = this.#zookeeperPackage.Exception;
    try {
      send((error, result) => {
        const { code, name } = Object(error);
        if (!error) resolve(result);
        else if ([NO_NODE, NODE_EXISTS, BAD_VERSION].includes(code)) resolve(undefined);
        else if (code !== NO_AUTH) reject(this.#errorOf("refused", `${name} for ${path}`));
        else {reject(
            this.#errorOf("denied", `no right for ${path}: the login is missing, wrong, or not in its ACL`),
          );}
      });
    } catch (error) {
      reject(this.#errorOf("refused", reasonOf(error)));
    }
    return promise.finally(() => {
      timer.cancel();
      this.#pendingRejections.delete(reject);
    });
  }

  #endConnection(reason: string, failure: EngineFailure = "unreachable"): void {
    if (this.lost.aborted) return;
    const error = this.#errorOf(failure, reason);
    this.#lossController.abort(error);
    this.#heartbeatTimer?.cancel();
    this.#connectionManager.socket?.destroy();
    for (const reject of this.#pendingRejections) reject(error);
  }

  #errorOf(failure: EngineFailure, reason: string): EngineError {
    return new EngineError(failure, reason, { engine: "ZooKeeper", servers: hostAndPort(this.#server) });
  }

  /**
   * Converts a text to a `Buffer`, which the package requires. It takes the class from an existing instance, because
   * `Buffer` is not a global in every runtime.
   */
  #bufferOf(text: string): Buffer {
    return (this.#client.getSessionId().constructor as unknown as { from(text: string): Buffer }).from(text);
  }
}
