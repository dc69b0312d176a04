/**
 * What the transports over muon.v1 share: their options, and the connections of a server.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { MessageSocket, Peer } from "../../base/http/host.ts";
import type { Limits } from "../../base/model/policy.ts";
import { clockInContext } from "../../base/system/async_context.ts";
import { type ConnectionTimes, renewalAge } from "../../base/http/connection_times.ts";
import type { System } from "../../base/system/platform.ts";
import { TimerWheel } from "../../base/util/timer_wheel.ts";
import type { CallHandler, Connection, DialOptions, IncomingCall } from "../transport.ts";
import type { IdleContext } from "./idle.ts";
import { CROWD, HELD_FOR_STRANGERS, WIRE, type WireOptions, wireOptions } from "./limits.ts";
import { type ConnectionContext, MuonConnection } from "./connection.ts";
import type { FindConnection } from "./progress.ts";
import { Renewal } from "./renewal.ts";

/** Options of a transport over muon.v1. */
export interface MuonOptions {
  /** Clock, platform and other services of the machine. */
  readonly system: System;
  /** Limits for what this process accepts. @default {LIMITS} */
  readonly limits?: Partial<Limits>;
  /** Keepalive, and the maximum age of the connections that clients open. @default {none is set} */
  readonly connectionTimes?: ConnectionTimes | undefined;
  /** Further options of muon.v1, mainly for benchmarks. @default {WIRE} */
  readonly wire?: Partial<WireOptions>;
  /** Id of this process's node, sent to the peer. @default {""} */
  readonly node?: string;
  /** Name of the program, sent to the peer for people to read. @default {"muon (<runtime> <version>)"} */
  readonly agent?: string;
  /** Called with each connection that a client opened. Use it to make calls to the client. */
  readonly onConnection?: (connection: Connection) => void;
}

/** Creates the connections of one transport. They share a timer wheel. */
export class ConnectionFactory {
  /** Limits of this side, and settings for sending. */
  readonly options: WireOptions;
  readonly #context: ConnectionContext;
  /** The same for connections that clients opened. */
  readonly #listening: ConnectionContext;
  /** The same two, for connections that open while many others are open. */
  readonly #crowded: Readonly<Record<"dialling" | "listening", ConnectionContext>>;
  readonly #idling: IdleContext;
  readonly #watching: TimerWheel;
  /** Returns the age at which a connection that a client opened is renewed, in ms. */
  readonly #nextAge: (() => number) | undefined;
  /** Number of open connections that this side opened. */
  #dialled = 0;
  readonly #dialledGone = (): void => void this.#dialled--;

  /** @throws {RangeError} If an option is out of range. The message names the option. */
  constructor(from: MuonOptions) {
    const { platform } = from.system;
    const wire = Object.entries(from.wire ?? {}).filter(([, value]) => value !== undefined);
    const { keepaliveTime, keepaliveTimeout, maxConnectionAge } = from.connectionTimes ?? {};
    const given = {
      ...from.limits,
      // The limit of that name is for the public port. Only the option `wire` sets this one.
      maxConnections: undefined as number | undefined,
      ...keepaliveTime !== undefined && { ping: Math.ceil(keepaliveTime), pingTimeout: WIRE.pingTimeout },
      ...keepaliveTimeout !== undefined && { pingTimeout: Math.ceil(keepaliveTimeout) },
      ...Object.fromEntries(wire),
    };
    this.#nextAge = maxConnectionAge === undefined
      ? undefined
      : () => renewalAge(maxConnectionAge, from.system.random);
    this.options = wireOptions(given);
    this.#context = {
      system: from.system,
      wheel: new TimerWheel(clockInContext(from.system)),
      options: this.options,
      agent: from.agent ?? `muon (${platform.runtime} ${platform.version})`,
      node: from.node ?? "",
    };
    this.#listening = { ...this.#context, options: wireOptions(given, HELD_FOR_STRANGERS) };
    this.#crowded = { dialling: withFewTokens(this.#context), listening: withFewTokens(this.#listening) };
    this.#watching = new TimerWheel(clockInContext(from.system));
    this.#idling = { clock: from.system.clock, wheel: this.#context.wheel };
  }

  /** Creates a connection over a socket that this side opened. */
  dialled(
    socket: MessageSocket,
    options: { readonly peer: Peer } & Pick<DialOptions, "accept" | "extra">,
  ): MuonConnection {
    const { peer, accept, extra } = options;
    const context = this.#dialled++ < CROWD.connections ? this.#context : this.#crowded.dialling;
    return new MuonConnection(socket, context, {
      gone: this.#dialledGone,
      peer,
      accept: accept ?? unimplemented,
      dialler: true,
      watching: this.#watching,
      backlog: extra?.beside instanceof MuonConnection ? extra.beside.backlog : undefined,
      // A connection that accepts calls keeps the process alive, because calls may arrive at any time.
      idling: accept === undefined ? this.#idling : undefined,
    });
  }

  /**
   * Creates a connection over a socket that a client opened.
   *
   * @param others How many other connections the listener has.
   */
  accepted(
    socket: MessageSocket,
    options: {
      readonly peer: Peer;
      readonly accept: CallHandler;
      readonly gone: (connection: MuonConnection) => void;
      readonly find?: FindConnection;
    },
    others = 0,
  ): MuonConnection {
    const context = others < CROWD.connections ? this.#listening : this.#crowded.listening;
    return new MuonConnection(socket, context, { ...options, dialler: false });
  }

  /** Renews a connection that a client opened when it has its maximum age, if there is one. */
  renewLater(connection: MuonConnection): void {
    if (this.#nextAge === undefined) return;
    const { maxStreams } = this.options;
    new Renewal(connection, { ...this.#idling, maxStreams }).start(this.#nextAge());
  }
}

function withFewTokens(context: ConnectionContext): ConnectionContext {
  const { options } = context;
  return { ...context, options: { ...options, tokens: Math.min(options.tokens ?? 0, CROWD.tokens) } };
}

/** The connections that clients opened, and their graceful shutdown. */
export class ServerConnections implements AsyncDisposable {
  readonly #connections = new Set<MuonConnection>();
  readonly #maker: ConnectionFactory;
  readonly #accept: CallHandler;
  readonly #onConnection: ((connection: Connection) => void) | undefined;
  readonly #gone = (connection: MuonConnection): void => void this.#connections.delete(connection);
  readonly #find: FindConnection = (trace) => [...this.#connections].find((one) => one.hasTrace(trace));
  #draining = false;

  /** @param options `accept` handles the calls on these connections. */
  constructor(
    maker: ConnectionFactory,
    options: {
      readonly accept: CallHandler;
      readonly onConnection: ((connection: Connection) => void) | undefined;
    },
  ) {
    this.#maker = maker;
    this.#accept = options.accept;
    this.#onConnection = options.onConnection;
  }

  /** Number of open connections. */
  get size(): number {
    return this.#connections.size;
  }

  /**
   * Accepts a socket that a client opened. During a shutdown, and above the limit `maxConnections`, the connection is
   * refused and the client gets the reason.
   */
  add(socket: MessageSocket, peer: Peer): void {
    const { maxConnections } = this.#maker.options;
    const connection = this.#maker.accepted(
      socket,
      { peer, accept: this.#accept, gone: this.#gone, find: this.#find },
      this.size,
    );
    this.#connections.add(connection);
    if (this.#draining) void connection.drain().then(() => connection[Symbol.asyncDispose]());
    else if (this.#connections.size > maxConnections) {
      void connection.turnAway(
        `it has ${maxConnections} connections open, its limit (maxConnections)`,
      );
    } else {
      this.#maker.renewLater(connection);
      this.#onConnection?.(connection);
    }
  }

  /**
   * Shuts down gracefully: no connection accepts new calls, and each is closed when its calls are over. When the signal
   * is aborted, the remaining connections are closed immediately.
   */
  async drain(signal: AbortSignal): Promise<void> {
    this.#draining = true;
    await Promise.all(Array.from(this.#connections, async (connection) => {
      await connection.drain(signal);
      // After an abort, callers of streams still get the reason, but this method does not wait until the sockets are
      // closed.
      const closed = connection[Symbol.asyncDispose]();
      if (!signal.aborted) await closed;
    }));
  }

  /** Closes the connections. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(Array.from(this.#connections, (connection) => connection[Symbol.asyncDispose]()));
  }
}

function unimplemented(call: IncomingCall): void {
  const { service, endpoint } = call.head;
  call.fail(
    new MuonError("unimplemented", `this end of the connection serves no calls: ${service} ${endpoint}`, {
      id: "muon.wire",
      notProcessed: true,
    }),
  );
}
