/**
 * The connections of a client: one for each transport and address, and extra ones while that is full. A connection is
 * opened when it is first needed and closed when it is idle. All services at an address share the first one.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";
import { MuonError } from "../../base/model/errors.ts";
import { AUTHORITY, SERVER_NAMES, UNKNOWN_PROTOCOL } from "../../base/model/record/foreign_nodes.ts";
import { untilAborted } from "../../base/util/async.ts";
import type { RunInContext } from "../../base/system/platform.ts";
import type { Node } from "../../base/model/record/record.ts";
import type { SilenceCheck } from "../../selector/registry_selector.ts";
import type { CallHandler, Connection, DialOptions, Silence, Transport } from "../../transport/transport.ts";
import { Connect, CONNECT_TICK, type ConnectOptions, noConnectionWithin } from "./connect.ts";
import { explainDialError } from "./dial_errors.ts";
import type { HeadersFor } from "./edge_proofs.ts";
import { Examination } from "./examination.ts";
import { type CalledMethod, chooseConnection, isCrowded, type OwnedConnection } from "./extra_connections.ts";

/** Time in ms after which a call stops waiting for a connection, if there is another node. */
export const PATIENCE = 1_000;
/** An idle connection is closed after this time at the earliest, and after twice this time at the latest, in ms. */
export const CONNECTION_IDLE = 300_000;
/** Time in ms for which no extra connection to a node is opened after one has failed. */
export const EXTRA_PAUSE = 1_000;

/** A node, and the transport that reaches it. */
interface Way {
  readonly node: Node;
  readonly transport: Transport;
}

/** A connect that calls share. */
interface Opening {
  readonly connect: Connect;
  /** Resolves with the node's first connection, when the new one is in the pool. */
  readonly done: Promise<Connection>;
}

interface Pooled extends OwnedConnection {
  readonly key: string;
  readonly way: Way;
  /** Until when no extra connection is opened beside it, in ms on the steady clock. */
  aloneUntil: number;
  /** Whether a call used it since the last check for idle connections. */
  used: boolean;
  /** Whether it is being closed, because it was idle or has been replaced. */
  closing: boolean;
  /** The examination of its last silence. */
  examination: Examination | undefined;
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
  readonly #connects = new Map<string, Opening>();
  #idleTimer: Timer | undefined;
  #isDraining = false;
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
   * Returns an open connection to a node, or opens one. Concurrent calls share one connect, and may fill the connection:
   * if it {@link isCrowded}, ask {@link ConnectionPool.open} again. After a failure, the next call tries again.
   *
   * @param options `name` and `method`: as for {@link ConnectionPool.open}. `signal`: stops waiting. `elsewhere`: called
   * when connecting takes long; if the call could use another node, this rejects.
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
    const { name, method, signal } = options;
    const existing = this.open(node, name, method);
    if (existing !== undefined) return existing;
    if (this.#closed) throw clientClosed();
    const way = { node, transport: this.transport(node, name) };
    const first = this.#first(node, name);
    if (first === undefined || method === undefined) return await this.#waitFor(this.#opening(way), options);
    // The node may turn out to want only one connection.
    await untilAborted(Promise.resolve(first.connection.greeting), signal);
    const chosen = this.open(node, name, method);
    return chosen ?? await this.#waitFor(this.#openingExtra(first, method), { signal });
  }

  /**
   * Returns a function that says whether a node is still silent: its connection is, or it has none. While the function
   * is called from time to time, the pool tries to connect, so that no call has to probe the node. Returns `undefined`
   * if the transport does not allow that.
   */
  silenceOf(node: Node, name: string | undefined): SilenceCheck | undefined {
    const way = { node, transport: this.transport(node, name) };
    if (!way.transport.dialsFreely) return undefined;
    let isOver = false;
    const isBusy = (): boolean =>
      this.#first(node, name)?.examination?.isBusy ??
        this.#connects.get(keyOf(node, way.transport))?.connect.mayBeBusy() === true;
    const isSilent = (): boolean => {
      if (isOver || this.#closed) return false;
      const first = this.#first(node, name);
      if (first !== undefined) {
        first.examination?.want();
        return first.connection.silent === true;
      }
      const { connect, done } = this.#opening(way);
      connect.want();
      // The connection may be closed again before the next check, because no call has used it.
      done.then(() => isOver = true, () => {});
      return true;
    };
    return Object.assign(isSilent, { isBusy });
  }

  async #waitFor(
    { connect, done }: Opening,
    { signal, elsewhere }: {
      readonly signal?: AbortSignal | undefined;
      readonly elsewhere?: (() => boolean) | undefined;
    },
  ): Promise<Connection> {
    const slow = Promise.withResolvers<never>();
    let timer: Timer | undefined;
    const check = (waited: number): void => {
      connect.want();
      // The node may just be far away. The connect goes on, and later calls use the connection.
      if (waited >= PATIENCE && elsewhere?.()) return slow.reject(noConnectionWithin(waited));
      timer = this.#options.clock.after(CONNECT_TICK, () => check(waited + CONNECT_TICK));
    };
    check(0);
    try {
      return await untilAborted(Promise.race([done, slow.promise]), signal);
    } finally {
      timer?.cancel();
    }
  }

  /** Returns the connect for the first connection to a node. Starts it if there is none. */
  #opening(way: Way): Opening {
    const key = keyOf(way.node, way.transport);
    return this.#share(key, {
      way,
      dial: (signal) =>
        this.#dial(way, { signal }).catch((error) => explainDialError(error, { ...way, signal })),
      take: async (opened) => this.#add({ key, way, connection: await opened, owner: undefined }).connection,
    });
  }

  /**
   * Returns the connect for an extra connection: one at a time, so that their limits hold. A failure fails no call: the
   * node responds on the connections that it has, so calls can wait there.
   */
  #openingExtra(first: Pooled, { service, endpoint, streams }: CalledMethod): Opening {
    const { key, way, connection: beside } = first;
    return this.#share(`extra ${key}`, {
      way,
      dial: async (signal) => {
        const connection = await this.#dial(way, { signal, extra: { beside, streams } });
        // A node that has too many connections says so with its greeting.
        await connection.greeting;
        return connection;
      },
      take: async (opened) => {
        const connection = await opened.catch((): undefined => undefined);
        if (connection !== undefined) {
          this.#add({ key, way, connection, owner: { service, endpoint, streams } });
        }
        if (connection?.accepting !== true) first.aloneUntil = this.#options.clock.now() + EXTRA_PAUSE;
        return beside;
      },
    });
  }

  /** Returns the connect that has this key. If there is none, starts one with `dial`, and passes its result to `take`. */
  #share(
    key: string,
    { way, dial, take }: {
      readonly way: Way;
      readonly dial: (signal: AbortSignal) => Promise<Connection>;
      readonly take: (opened: Promise<Connection>) => Promise<Connection>;
    },
  ): Opening {
    let opening = this.#connects.get(key);
    if (opening === undefined) {
      const connect = this.#options.run(() => new Connect(dial, this.#connectOptions(way)));
      const done = take(connect.connection).finally(() => this.#connects.delete(key));
      // The waiting calls report a failure. If none is left, the failure must not count as an unhandled rejection.
      done.catch(() => {});
      this.#connects.set(key, opening = { connect, done });
    }
    return opening;
  }

  /** A process that accepts calls stays alive anyway. But an attempt that is never repeated must not block the next. */
  #connectOptions({ node, transport }: Way): ConnectOptions {
    const { clock, accept } = this.#options;
    const { dialsFreely = false } = transport;
    return {
      clock,
      lingers: dialsFreely && accept !== undefined,
      repeats: () => dialsFreely,
      knock: transport.knock && ((signal) => transport.knock!(node, signal)),
    };
  }

  #dial({ node, transport }: Way, options: DialOptions): Promise<Connection> {
    const { run, accept, headersFor } = this.#options;
    const headers = headersFor?.(node);
    return run(() => transport.dial(node, { ...options, accept, headers }));
  }

  /** @throws {MuonError} `unavailable`, if the pool is closed. */
  #add(opened: Pick<Pooled, "key" | "way" | "connection" | "owner">): Pooled {
    const { key, connection, owner } = opened;
    if (this.#closed) {
      Promise.resolve(connection[Symbol.asyncDispose]()).catch(() => {});
      throw clientClosed();
    }
    const pooled: Pooled = {
      ...opened,
      aloneUntil: -Infinity,
      used: true,
      closing: false,
      examination: undefined,
    };
    if (owner === undefined) this.#open.set(key, pooled);
    else this.#extras.set(key, [...this.#extras.get(key) ?? [], pooled]);
    this.#all.add(pooled);
    if (this.#idleTimer === undefined) this.#closeIdleLater();
    if (opened.way.transport.dialsFreely) {
      connection.onSilence?.((silence) => this.#options.run(() => this.#examine(pooled, silence)));
    }
    void connection.closed.then(() => this.#remove(pooled));
    return pooled;
  }

  #examine(pooled: Pooled, silence: Silence): void {
    const { key, way, connection } = pooled;
    pooled.examination = new Examination(silence, {
      ...this.#connectOptions(way),
      connection,
      dial: (signal) => this.#dial(way, { signal }),
      replace: (second) => {
        const isFirst = this.#open.get(key) === pooled && !this.#closed;
        if (!pooled.closing) void this.#close(pooled);
        if (isFirst) this.#add({ key, way, connection: second, owner: undefined });
        else Promise.resolve(second[Symbol.asyncDispose]()).catch(() => {});
      },
    });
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

  /** Closes a connection after its calls have finished, also those that the node itself made over it. */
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
    this.#isDraining = true;
    await Promise.all([...this.#all].map(({ connection }) => connection.drain(signal)));
  }

  /** Whether {@link ConnectionPool.drain} has been called. */
  get isDraining(): boolean {
    return this.#isDraining;
  }

  /** Whether the pool has been disposed. */
  get isClosed(): boolean {
    return this.#closed;
  }

  /** Closes all connections. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    this.#idleTimer?.cancel();
    for (const { connect } of this.#connects.values()) connect.abort(clientClosed());
    await Promise.all([...this.#all].map(({ connection }) => connection[Symbol.asyncDispose]()));
  }
}

function clientClosed(): MuonError {
  return new MuonError("unavailable", "The client is closed", { id: "muon.client", notProcessed: true });
}

function keyOf({ address, metadata }: Node, transport: Transport): string {
  const { secure, muon, protocol } = metadata;
  // A node whose record names no protocol is called with Go Micro's first protocol. It gets its own connection, even if
  // its address supports other protocols too.
  const silent = muon === undefined && !protocol ? "silent " : "";
  const name = protocol === "grpc-web" ? protocol : transport.name;
  // A certificate that was accepted for the names of one service says nothing about another service.
  const tls = secure === "true" ? `tls ${metadata[SERVER_NAMES] ?? ""} ` : "";
  const sidecar = "sidecar" in metadata ? "sidecar " : "";
  return `${name} ${silent}${sidecar}${tls}${address} ${metadata[AUTHORITY] ?? ""}`;
}
