/**
 * Sessions of ZooKeeper, over `node-zookeeper-client`.
 *
 * That client waits for ever for a silent server, cannot be closed while it reconnects, and never returns to a server that
 * has lost its data. So each of its objects is used for one connection only, and the session decides on the next.
 *
 * @module
 */

import type * as Library from "node-zookeeper-client";
import { type Address, hostAndPort, type Server } from "../../../runtime/engine_support/address.ts";
import { EngineError, type Failure, reasonOf } from "../../../runtime/engine_support/errors.ts";
import type { Clock, Timer } from "../../../runtime/system/clock.ts";
import { loadPackage, rethrow } from "../../../runtime/system/packages.ts";
import { looseText } from "../../../runtime/util/bytes.ts";

/** How long a server may take to respond, in ms. */
const TIMEOUT = 5_000;
/** How long it may take to accept a session, if there are other servers to try, in ms. */
const HANDSHAKE = 2_000;
/** Longest time between two checks that it still responds, in ms. */
const HEARTBEAT = 3_000;
/** How long it may take to end a session, in ms. */
const CLOSING = 1_000;

/** The parts of the client that have no public way to be reached. Its version is fixed, and has not changed for years. */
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
type Failed = Error | Library.Exception | null | undefined;
type Callback<T> = (error: Failed, result: T) => void;

/** The servers, and the client's package. */
export interface Ensemble {
  /** The servers and the login. */
  readonly address: Address;
  /** The package. */
  readonly library: unknown;
  /** Time. */
  readonly clock: Clock;
}

/** What a path holds. */
export interface Znode {
  /** Its data. */
  readonly text: string;
  /** Changes with each write. */
  readonly version: number;
  /** Whether it is an ephemeral node of this session. */
  readonly isOwn: boolean;
}

/** With these, a client continues a session on another connection. */
interface Credentials {
  readonly sessionId: Buffer;
  readonly sessionPassword: Buffer;
}

/**
 * Loads the client's package.
 *
 * @throws {PackageError} If it is not installed.
 */
export async function openEnsemble(address: Address, clock: Clock): Promise<Ensemble> {
  const module = await loadPackage<{ readonly default?: unknown }>("node-zookeeper-client", {
    neededBy: "ZooKeeper",
    load: async () => {
      try {
        return await import("node-zookeeper-client");
      } catch (error) {
        rethrow(error);
      }
    },
  });
  return { address, clock, library: module.default ?? module };
}

/** A session, which connects when it is needed. Once it has expired, the next connection begins another. */
export class ZooKeeperSession {
  readonly #ensemble: Ensemble;
  readonly #timeout: number;
  #connecting: Promise<ZooKeeperConnection> | undefined;
  #current: ZooKeeperConnection | undefined;
  #credentials: Credentials | undefined;
  #next = 0;
  #isClosed = false;

  /** @param timeout How long the servers keep the session without a connection, in ms. They may choose another time. */
  constructor(ensemble: Ensemble, timeout: number) {
    this.#ensemble = ensemble;
    this.#timeout = Math.min(Math.ceil(timeout), 2 ** 31 - 1);
  }

  /** Returns the connection, or tries each server once. */
  connection(): Promise<ZooKeeperConnection> {
    return this.#connecting ??= this.#connect().then((connection) => {
      connection.lost.throwIfAborted();
      connection.lost.addEventListener("abort", () => this.#connecting = undefined);
      return connection;
    }).catch((error) => {
      this.#connecting = undefined;
      throw error;
    });
  }

  /** Ends the session, and with it its ephemeral nodes. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#current?.close();
  }

  async #connect(): Promise<ZooKeeperConnection> {
    const { address: { servers, text } } = this.#ensemble;
    for (let left = servers.length;;) {
      if (this.#isClosed) {
        throw new EngineError("refused", "the session is closed", { engine: "ZooKeeper", servers: text });
      }
      const connection = this.#current = new ZooKeeperConnection(this.#ensemble, {
        server: servers[this.#next++ % servers.length]!,
        timeout: this.#timeout,
        credentials: this.#credentials,
      });
      try {
        this.#credentials = await connection.opened;
        return connection;
      } catch (error) {
        if (connection.hasExpired && this.#credentials !== undefined) {
          this.#credentials = undefined;
          this.#next--;
        } else if (--left === 0) throw error;
      }
    }
  }
}

/** One connection to one server. It does not keep the process alive. Methods reject with an `EngineError`. */
export class ZooKeeperConnection {
  /** Resolves when the server has accepted the session. */
  readonly opened: Promise<Credentials>;
  /** Is aborted when the connection has ended, with the error. */
  readonly lost: AbortSignal;
  /** Are called with the path of each watch that fires. A watch fires once. */
  readonly listeners: Set<(path: string) => void> = new Set();
  /** Whether the server has said that the session is over. */
  hasExpired = false;
  readonly #ensemble: Ensemble;
  readonly #library: typeof Library;
  readonly #client: Library.Client;
  readonly #manager: ConnectionManager;
  readonly #server: Server;
  /** Rejects each request that waits for its response. */
  readonly #waiting = new Set<(error: EngineError) => void>();
  readonly #watcher = ({ path }: Library.Event): void => {
    for (const listener of this.listeners) listener(path);
  };
  readonly #ending = new AbortController();
  #heartbeat: Timer | undefined;

  constructor(
    ensemble: Ensemble,
    how: { readonly server: Server; readonly timeout: number; readonly credentials: Credentials | undefined },
  ) {
    const { user, password, servers } = ensemble.address;
    this.#ensemble = ensemble;
    this.#server = how.server;
    this.#library = ensemble.library as typeof Library;
    const options = { sessionTimeout: how.timeout, ...how.credentials };
    const client = this.#client = this.#library.createClient(hostAndPort(how.server), options);
    this.#manager = (client as unknown as { connectionManager: ConnectionManager }).connectionManager;
    this.lost = this.#ending.signal;
    if (user !== "") client.addAuthInfo("digest", this.#bytesOf(`${user}:${password}`));
    this.opened = this.#request<Credentials>(
      "",
      (done) => this.#open(done),
      servers.length > 1 ? HANDSHAKE : TIMEOUT,
    )
      .then((credentials) => credentials!);
  }

  /** Returns the names below a path. With `watch`, the listeners learn when they change, or the path comes to exist. */
  async children(path: string, watch = false): Promise<readonly string[]> {
    const names = await this.#request<string[]>(
      path,
      (done) =>
        watch ? this.#client.getChildren(path, this.#watcher, done) : this.#client.getChildren(path, done),
    );
    if (names !== undefined || !watch) return names ?? [];
    const exists = await this.#request(path, (done) => this.#client.exists(path, this.#watcher, done));
    return exists ? await this.children(path, watch) : [];
  }

  /** Returns what a path holds. With `watch`, the listeners learn when that changes, if the path exists. */
  get(path: string, watch = false): Promise<Znode | undefined> {
    return this.#request<Znode>(path, (done) => {
      const got = (error: Failed, data: Buffer | undefined, stat?: Library.Stat) =>
        done(error, {
          text: data ? looseText(data) : "",
          version: stat?.version ?? -1,
          isOwn: stat?.ephemeralOwner.equals(this.#client.getSessionId()) ?? false,
        });
      if (watch) this.#client.getData(path, this.#watcher, got);
      else this.#client.getData(path, got);
    });
  }

  /**
   * Makes a path an ephemeral node of this session with this text, in one step, and creates the paths above it.
   *
   * @param write `replaces`: what the path holds now.
   * @returns `false` if the path has changed since.
   */
  async putEphemeral(
    path: string,
    { text, replaces }: { readonly text: string; readonly replaces: Znode | undefined },
  ): Promise<boolean> {
    const data = this.#bytesOf(text);
    if (replaces === undefined) await this.#createPath(path.slice(0, path.lastIndexOf("/")));
    const transaction = this.#client.transaction();
    if (replaces?.isOwn) transaction.setData(path, data, replaces.version);
    else {
      if (replaces !== undefined) transaction.remove(path, replaces.version);
      transaction.create(path, data, this.#rights(), this.#library.CreateMode.EPHEMERAL);
    }
    return await this.#request(path, (done) => transaction.commit((error: Failed) => done(error, true))) ??
      false;
  }

  /** Removes a path, unless it has changed. */
  async remove(path: string, { version }: Znode): Promise<void> {
    await this.#request(
      path,
      (done) => this.#client.remove(path, version, (error: Failed) => done(error, true)),
    );
  }

  /** Ends the session. */
  async close(): Promise<void> {
    if (this.#heartbeat !== undefined) {
      await this.#request("", () => this.#client.close(), CLOSING).catch(() => {});
    }
    this.#end("the session is closed");
  }

  #open(done: Callback<Credentials>): void {
    const client = this.#client;
    const manager = this.#manager;
    const receive = manager.onSocketData.bind(manager);
    // Its own parser does not know IPv6.
    manager.servers = [{ host: this.#server.host, port: this.#server.port }];
    manager.onSocketError = (error) => this.#end(reasonOf(error) || String(Object(error).code));
    // Its timer would outlive a failed attempt, and keep the process alive. The request has a timeout of its own.
    manager.connectTimeout = 0;
    manager.onSocketConnectTimeout = () => {};
    manager.onSocketData = (bytes) => {
      try {
        receive(bytes);
      } catch {
        this.#end("the response is invalid. Is it ZooKeeper?");
      }
    };
    client.once("connected", () => {
      if (this.lost.aborted) return manager.socket?.destroy();
      manager.socket?.unref();
      this.#beat();
      done(null, { sessionId: client.getSessionId(), sessionPassword: client.getSessionPassword() });
    });
    client.once("expired", () => {
      this.hasExpired = true;
      this.#end("the session has expired");
    });
    client.once("authenticationFailed", () => this.#end("the login is refused", "login"));
    // Its own method would connect again.
    manager.onSocketClosed = () =>
      this.#end(
        this.#heartbeat === undefined
          ? "it has closed the connection. Is it ZooKeeper, on a port without TLS, and has it a quorum?"
          : "the connection is lost",
      );
    client.connect();
  }

  #beat(): void {
    const wait = Math.min(HEARTBEAT, this.#client.getSessionTimeout() / 3);
    this.#heartbeat = this.#ensemble.clock.after(wait, () => {
      this.#request("/", (done) => this.#client.exists("/", done)).catch(() => {})
        .then(() => this.lost.aborted || this.#beat());
    });
  }

  async #createPath(path: string): Promise<void> {
    if (path === "" || await this.#request<unknown>(path, (done) => this.#client.exists(path, done))) return;
    await this.#createPath(path.slice(0, path.lastIndexOf("/")));
    await this.#request(
      path,
      (done) => this.#client.create(path, this.#rights(), this.#library.CreateMode.PERSISTENT, done),
    );
  }

  /** With a login, others may only read. */
  #rights(): Library.ACL[] {
    const { ACL, Id, Permission } = this.#library;
    const anyone = new Id("world", "anyone");
    if (this.#ensemble.address.user === "") return [new ACL(Permission.ALL, anyone)];
    return [new ACL(Permission.ALL, new Id("auth", "")), new ACL(Permission.READ, anyone)];
  }

  /** Resolves to `undefined` if the path is missing, exists already, or has another version. */
  #request<T>(path: string, send: (done: Callback<T>) => void, timeout = TIMEOUT): Promise<T | undefined> {
    if (this.lost.aborted) return Promise.reject(this.lost.reason);
    const { promise, resolve, reject } = Promise.withResolvers<T | undefined>();
    const late = () => this.#end(`no response within ${timeout / 1_000} s`);
    const timer = this.#ensemble.clock.after(timeout, late, { background: false });
    this.#waiting.add(reject);
    const { NO_NODE, NODE_EXISTS, BAD_VERSION, NO_AUTH } = this.#library.Exception;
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
      this.#waiting.delete(reject);
    });
  }

  #end(reason: string, failure: Failure = "unreachable"): void {
    if (this.lost.aborted) return;
    const error = this.#errorOf(failure, reason);
    this.#ending.abort(error);
    this.#heartbeat?.cancel();
    this.#manager.socket?.destroy();
    for (const reject of this.#waiting) reject(error);
  }

  #errorOf(failure: Failure, reason: string): EngineError {
    return new EngineError(failure, reason, { engine: "ZooKeeper", servers: hostAndPort(this.#server) });
  }

  /** The client takes only Buffers, which are no global everywhere. */
  #bytesOf(text: string): Buffer {
    return (this.#client.getSessionId().constructor as unknown as { from(text: string): Buffer }).from(text);
  }
}
