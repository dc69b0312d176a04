/**
 * The connections of a client: one for each transport and address, and extra ones while that is full. A connection is
 * opened when it is first needed and closed when it is idle. All services at an address share the first one.
 *
 * @module
 */

import type { Clock, Timer } from "../system/clock.ts";
import { messageOf, MuonError } from "../model/errors.ts";
import { AUTHORITY, SERVER_NAMES } from "../model/record/foreign_nodes.ts";
import { UNKNOWN_PROTOCOL } from "../model/record/foreign_nodes.ts";
import { untilAborted } from "../util/async.ts";
import type { RunInContext } from "../system/platform.ts";
import type { Node } from "../model/record/record.ts";
import type { CallHandler, Connection, DialOptions, Transport } from "../transport/transport.ts";
import type { HeadersFor } from "./edge_proofs.ts";
import { type CalledMethod, chooseConnection, isCrowded, type OwnedConnection } from "./extra_connections.ts";

/** Time in ms after which a call stops waiting for a connection, if there is another node. */
export const PATIENCE = 1_000;
/** An idle connection is closed after this time at the earliest, and after twice this time at the latest, in ms. */
export const CONNECTION_IDLE = 300_000;
/** Time in ms for which no extra connection to a node is opened after one has failed. */
export const EXTRA_PAUSE = 1_000;

interface Dialling {
  readonly connection: Promise<Connection>;
  readonly controller: AbortController;
  waiting: number;
}

interface Pooled extends OwnedConnection {
  readonly key: string;
  /** Until when no extra connection is opened beside it, in ms on the steady clock. */
  aloneUntil: number;
  /** Whether a call used it since the last check for idle connections. */
  used: boolean;
  /** Whether it is being closed because it was idle. */
  closing: boolean;
}

/** Options of a {@link ConnectionPool}. */
export interface ConnectionPoolOptions {
  /** Clock for closing idle connections. */
  readonly clock: Clock;
  /**
   * Runs code in the client's own async context. Connections and timers are created there: many calls share them, so
   * they must not inherit the context of the first call.
   */
  readonly run: RunInContext;
  /** Handles calls that nodes make over these connections. @default {they are refused} */
  readonly accept?: CallHandler | undefined;
  /** Returns the headers for a node. @default {none} */
  readonly headersFor?: HeadersFor | undefined;
}

/** Opens, shares and closes connections. */
export class ConnectionPool implements AsyncDisposable {
  readonly #transports: readonly Transport[];
  readonly #options: ConnectionPoolOptions;
  readonly #open = new Map<string, Pooled>();
  /** The extra connections, by the key of the first one, the oldest first. */
  readonly #extras = new Map<string, readonly Pooled[]>();
  /**
   * The last connection that `open` found for a node. It saves most calls the choice of a transport and the look-up by
   * key.
   */
  readonly #byNode = new WeakMap<Node, Pooled>();
  readonly #all = new Set<Pooled>();
  readonly #dialling = new Map<string, Dialling>();
  #idleTimer: Timer | undefined;
  #closed = false;

  /** @param transports In order of preference. */
  constructor(transports: readonly Transport[], options: ConnectionPoolOptions) {
    this.#transports = transports;
    this.#options = options;
  }

  /**
   * Returns the first transport that supports one of the node's protocols.
   *
   * @param name Name of the only transport to consider. @default {all are considered}
   * @throws {MuonError} `invalid_argument` if there is no transport of that name. `unavailable` if no transport
   * supports the node; the detail names the protocols of both sides.
   */
  transport(node: Node, name: string | undefined): Transport {
    const usable = name === undefined
      ? this.#transports
      : this.#transports.filter((transport) => transport.name === name);
    if (usable.length === 0) {
      throw new MuonError("invalid_argument", `There is no transport "${name}"; there is ${this.#names()}`, {
        id: "muon.client",
        notProcessed: true,
      });
    }
    const { muon, protocol } = node.metadata;
    // Trust the name if the caller passed it together with an address, or if the record names no protocol.
    const trusted = name !== undefined &&
      (muon === name || (muon === undefined && protocol === undefined));
    const found = trusted ? usable[0] : usable.find((transport) => transport.speaks(node));
    if (found !== undefined) return found;
    throw new MuonError(
      "unavailable",
      protocol === UNKNOWN_PROTOCOL
        ? "The node names no protocol: add ?protocol=muon, grpc or connect to the registry's address"
        : `No transport reaches the node: it speaks ${
          muon ?? protocol ?? "nothing muon knows"
        }, and this process has ${usable.map((transport) => transport.name).join(", ")}`,
      { id: "muon.client", notProcessed: true, where: { node: node.id, address: node.address } },
    );
  }

  /**
   * Returns an open connection to a node, or `undefined` if one has to be opened.
   *
   * @param name Name of the transport. @default {the first that supports one of the node's protocols}
   * @param method The method that is called. @default {the first connection is returned, even if it is full}
   * @throws {MuonError} As {@link ConnectionPool.transport}.
   */
  open(node: Node, name?: string, method?: CalledMethod): Connection | undefined {
    const first = this.#first(node, name);
    if (first === undefined || method === undefined || !isCrowded(first.connection)) return first?.connection;
    const chosen = chooseConnection(method, {
      first,
      extras: this.#extras.get(first.key) ?? [],
      mayOpen: this.#options.clock.now() >= first.aloneUntil,
    });
    if (chosen !== undefined) chosen.used = true;
    return chosen?.connection;
  }

  /** Whether the node has announced its stop on the connection that it had last, which may be closed by now. */
  stops(node: Node): boolean {
    return this.#byNode.get(node)?.connection.peerStops === true;
  }

  #first(node: Node, name: string | undefined): Pooled | undefined {
    let pooled = name === undefined ? this.#byNode.get(node) : undefined;
    if (pooled === undefined || pooled.closing || !pooled.connection.accepting) {
      pooled = this.#open.get(keyOf(node, this.transport(node, name)));
      if (pooled === undefined || !pooled.connection.accepting) return undefined;
      if (name === undefined) this.#byNode.set(node, pooled);
    }
    pooled.used = true;
    return pooled;
  }

  /**
   * Returns an open connection to a node, or opens one. Concurrent calls share one attempt, and may fill the connection:
   * if it {@link isCrowded}, ask {@link ConnectionPool.open} again. After a failure, the next call tries again.
   *
   * @param options `name` and `method`: as for {@link ConnectionPool.open}. `signal`: stops waiting. `elsewhere`: whether the call
   * could use another node; if so, this rejects when connecting takes too long.
   */
  async connect(
    node: Node,
    options: {
      readonly name?: string | undefined;
      readonly method?: CalledMethod;
      readonly signal?: AbortSignal;
      readonly elsewhere?: (() => boolean) | undefined;
    },
  ): Promise<Connection> {
    const { elsewhere, name, method, signal } = options;
    const existing = this.open(node, name, method);
    if (existing !== undefined) return existing;
    const first = this.#first(node, name);
    if (first !== undefined && method !== undefined) {
      // One at a time, so that the limits of extra connections hold.
      return await this.#share(`extra ${first.key}`, {
        signal,
        dial: (signal) => this.#dialExtra(node, { first, name, method, signal }),
      });
    }
    if (elsewhere === undefined) return await this.#connect(node, options);
    const slow = Promise.withResolvers<never>();
    const timer = this.#options.clock.after(PATIENCE, () => {
      if (!elsewhere()) return;
      const detail = `No connection within ${PATIENCE} ms`;
      slow.reject(new MuonError("unavailable", detail, { id: "muon.client", notProcessed: true }));
    });
    try {
      // The node may just be far away. Connecting continues, and later calls use the connection.
      return await Promise.race([this.#connect(node, options), slow.promise]);
    } finally {
      timer.cancel();
    }
  }

  async #connect(
    node: Node,
    { name, signal }: { readonly name?: string | undefined; readonly signal?: AbortSignal },
  ): Promise<Connection> {
    const transport = this.transport(node, name);
    const key = keyOf(node, transport);
    return await this.#share(key, { signal, dial: (signal) => this.#dial(key, { node, transport, signal }) });
  }

  /** Waits for the attempt to connect that has this key. Starts it with `dial` if there is none. */
  async #share(
    key: string,
    { signal, dial }: {
      readonly signal: AbortSignal | undefined;
      readonly dial: (signal: AbortSignal) => Promise<Connection>;
    },
  ): Promise<Connection> {
    if (this.#closed) throw clientClosed();
    let dialling = this.#dialling.get(key);
    if (dialling === undefined) {
      const controller = new AbortController();
      const connection = dial(controller.signal).finally(() => this.#forget(key, controller));
      dialling = { connection, controller, waiting: 0 };
      // The waiting calls report a failure. If none is left, the failure must not count as an unhandled rejection.
      dialling.connection.catch(() => {});
      this.#dialling.set(key, dialling);
    }
    dialling.waiting++;
    try {
      return await untilAborted(dialling.connection, signal);
    } finally {
      dialling.waiting--;
      if (dialling.waiting === 0) {
        // No call waits any more, so the attempt is aborted. Later calls must not join it.
        this.#forget(key, dialling.controller);
        dialling.controller.abort();
      }
    }
  }

  async #dial(
    key: string,
    { node, transport, signal }: {
      readonly node: Node;
      readonly transport: Transport;
      readonly signal: AbortSignal;
    },
  ): Promise<Connection> {
    try {
      const connection = await this.#dialNode(node, transport, { signal });
      await this.#add(key, connection, undefined);
      return connection;
    } catch (error) {
      const where = { node: node.id, address: node.address };
      if (error instanceof MuonError) {
        // A record says whether the node uses TLS. An address that a caller passed may lack its scheme, so check
        // whether the node expects TLS.
        if (
          node.metadata.secure !== undefined || !mayWantTls(error) ||
          !await wantsTls(transport, { node, signal })
        ) throw error.at(where);
        const scheme = transport.name === "http" ? "https" : "wss";
        throw new MuonError(
          error.status,
          `${error.detail}; it wants TLS: call ${scheme}://${node.address}`,
          { id: error.id, where, notProcessed: error.notProcessed, cause: error },
        );
      }
      throw new MuonError(
        "unavailable",
        `Cannot connect: ${messageOf(error)}`,
        {
          id: "muon.client",
          where,
          notProcessed: true,
          cause: error,
        },
      );
    }
  }

  /**
   * Opens an extra connection for a method, and returns the first connection. A failure fails no call: the node responds
   * on the connections that it has, so calls can wait there.
   */
  async #dialExtra(
    node: Node,
    { first, name, method, signal }: {
      readonly first: Pooled;
      readonly name: string | undefined;
      readonly method: CalledMethod;
      readonly signal: AbortSignal;
    },
  ): Promise<Connection> {
    const beside = first.connection;
    // The node may turn out to want only one connection.
    await beside.greeting;
    if (!isCrowded(beside)) return beside;
    const { service, endpoint, streams } = method;
    try {
      const transport = this.transport(node, name);
      const connection = await this.#dialNode(node, transport, { signal, extra: { beside, streams } });
      // A node that has too many connections says so with its greeting.
      await connection.greeting;
      await this.#add(first.key, connection, { service, endpoint, streams });
      if (connection.accepting) return beside;
    } catch {
      if (signal.aborted) return beside;
    }
    first.aloneUntil = this.#options.clock.now() + EXTRA_PAUSE;
    return beside;
  }

  #dialNode(node: Node, transport: Transport, options: DialOptions): Promise<Connection> {
    const { run, accept, headersFor } = this.#options;
    const headers = headersFor?.(node);
    return run(() => transport.dial(node, { ...options, accept, headers }));
  }

  async #add(key: string, connection: Connection, owner: CalledMethod | undefined): Promise<void> {
    if (this.#closed) {
      await connection[Symbol.asyncDispose]();
      throw clientClosed();
    }
    const pooled = { key, connection, owner, aloneUntil: -Infinity, used: true, closing: false };
    if (owner === undefined) this.#open.set(key, pooled);
    else this.#extras.set(key, [...this.#extras.get(key) ?? [], pooled]);
    this.#all.add(pooled);
    if (this.#idleTimer === undefined) this.#closeIdleLater();
    void connection.closed.then(() => this.#remove(pooled));
  }

  #forget(key: string, controller: AbortController): void {
    if (this.#dialling.get(key)?.controller === controller) this.#dialling.delete(key);
  }

  #remove(pooled: Pooled): void {
    this.#all.delete(pooled);
    this.#withdraw(pooled);
  }

  /** Gives the connection no more calls. */
  #withdraw(pooled: Pooled): void {
    const { key } = pooled;
    if (this.#open.get(key) === pooled) this.#open.delete(key);
    const extras = this.#extras.get(key)?.filter((extra) => extra !== pooled) ?? [];
    if (extras.length > 0) this.#extras.set(key, extras);
    else this.#extras.delete(key);
  }

  #closeIdleLater(): void {
    const { run, clock } = this.#options;
    const routine = this.#all.values().every(({ connection }) => connection.inflight > 0);
    this.#idleTimer = run(() => clock.after(CONNECTION_IDLE, () => this.#closeIdle(), { routine }));
  }

  #closeIdle(): void {
    this.#idleTimer = undefined;
    for (const pooled of this.#all) {
      const busy = pooled.connection.inflight > 0;
      if (!busy && !pooled.used && !pooled.closing) void this.#close(pooled);
      pooled.used = busy;
    }
    if (this.#all.size > 0) this.#closeIdleLater();
  }

  /** Closes an idle connection, after the calls that the node itself made over it have finished. */
  async #close(pooled: Pooled): Promise<void> {
    const { connection } = pooled;
    pooled.closing = true;
    this.#withdraw(pooled);
    try {
      await connection.drain();
      await connection[Symbol.asyncDispose]();
    } catch {
      // The connection is no longer used, so an error while closing it does not matter.
    }
    this.#remove(pooled);
  }

  #names(): string {
    return this.#transports.map((transport) => transport.name).join(", ") || "none";
  }

  /** Waits until the calls in flight have finished or the signal is aborted. */
  async drain(signal: AbortSignal): Promise<void> {
    await Promise.all([...this.#all].map(({ connection }) => connection.drain(signal)));
  }

  /** Closes all connections. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    this.#idleTimer?.cancel();
    for (const { controller } of this.#dialling.values()) controller.abort();
    await Promise.all([...this.#all].map(({ connection }) => connection[Symbol.asyncDispose]()));
  }
}

function clientClosed(): MuonError {
  return new MuonError("unavailable", "The client is closed", { id: "muon.client", notProcessed: true });
}

/**
 * Whether a server closed a plain HTTP connection, or sent something that is not HTTP. Each runtime has its own error
 * texts for this.
 */
function mayWantTls({ status, detail }: MuonError): boolean {
  return status === "unavailable" &&
    // deno-lint-ignore muon/texts
    /socket hang up|Connection ended|closed unexpectedly|closed before message|Parse Error|invalid HTTP version|Invalid response|Malformed_HTTP/
      .test(detail);
}

/**
 * Whether a server expects TLS. Tries to connect with TLS, because servers also close connections for other reasons.
 */
async function wantsTls(
  transport: Transport,
  { node, signal }: { readonly node: Node; readonly signal: AbortSignal },
): Promise<boolean> {
  try {
    const secure = { ...node, metadata: { ...node.metadata, secure: "true" } };
    const connection = await transport.dial(secure, { signal });
    await connection[Symbol.asyncDispose]();
    return true;
  } catch (error) {
    // Before 1.4.3, Bun calls every failed handshake an "unknown certificate verification error".
    return /certificate(?! verification error)|self.signed|issuer/i.test(messageOf(error));
  }
}

function keyOf({ address, metadata }: Node, transport: Transport): string {
  const { secure, muon, protocol } = metadata;
  // A node whose record names no protocol is called with Go Micro's first protocol. It gets its own connection, even if
  // its address supports other protocols too.
  const silent = muon === undefined && !protocol ? "silent " : "";
  const name = protocol === "grpc-web" ? protocol : transport.name;
  // A certificate that was accepted for the names of one service says nothing about another service.
  const tls = secure === "true" ? `tls ${metadata[SERVER_NAMES] ?? ""} ` : "";
  return `${name} ${silent}${tls}${address} ${metadata[AUTHORITY] ?? ""}`;
}
