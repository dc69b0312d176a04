/**
 * The net host: one port for HTTP/1.1, HTTP/2 and WebSockets, over `node:net` or `node:tls`. It runs on Node, Deno and
 * Bun. Node always uses it. Deno and Bun use it for client certificates, gRPC, and the ports that any client may reach.
 * This file listens, limits connections, and drains them.
 *
 * @module
 */

import { Wakeup } from "../../runtime/base/util/async.ts";
import { seededBy } from "../../runtime/base/system/random.ts";
import type { AddressInfo, Server, Socket } from "node:net";
import type { Duplex } from "node:stream";
import process from "node:process";
import type { Server as TlsServer, TLSSocket } from "node:tls";
import type { SiteHostOptions } from "../../runtime/base/http/native_server.ts";
import { captureContext as captureOnNode } from "../machine/async_context.ts";
import type { Clock, Timer } from "../../runtime/base/system/clock.ts";
import { renewalAge } from "../../runtime/base/http/connection_times.ts";
import { BACKLOG, HANDOVER, LAST_REQUESTS } from "../web/bounds.ts";
import type { Host, HostOptions, Peer, Protocol, TlsOptions } from "../../runtime/base/http/host.ts";
import { ProtocolRouter } from "../../runtime/base/http/protocol_router.ts";
import type { Platform, RunInContext } from "../../runtime/base/system/platform.ts";
import { LIMITS, limitsOf } from "../../runtime/base/model/policy.ts";
import { hostPort, listenError } from "../web/address.ts";
import { Arrivals, pollUntil } from "../web/arrivals.ts";
import { type Report, reporter } from "../web/report.ts";
import { addBackpressure } from "../../runtime/base/util/tls_backpressure.ts";
import { peekVersion } from "./peek.ts";
import { type Connection, NetHttp1, type NetHttp1Options } from "./net_http1.ts";
import { NetHttp2 } from "./net_http2.ts";
import { machineClock } from "../machine/clock.ts";
import { machineEntropy } from "../machine/random.ts";
import { probeWithTcp } from "./tcp_keepalive.ts";
import { watchSlowClients } from "./slow_clients.ts";

// Not a static import: in a bundled program, that would load the module at startup on every runtime. `node:http` and
// `node:tls` are loaded when they are first needed.
const { createServer: createNetServer } = process.getBuiltinModule("node:net");

/**
 * How long an idle connection is kept, in ms. Go's HTTP client closes its own idle connections after 90 s, and must be
 * first: if the server closes while a request is on its way, the request fails.
 */
export const KEEP_ALIVE = 120_000;
/** Maximum time until a new connection sends its first request, in ms. */
export const FIRST_REQUEST = 60_000;
/**
 * How often to look for idle connections, in ms. They are closed up to that much later. One timer for all connections
 * costs less than one per connection, reset at every read and write.
 */
export const SWEEP = 30_000;
/** During shutdown, maximum wait for the first request of a new connection, in ms. */
const NEWCOMER = 250;

/** What the net host needs of its runtime. */
type NetRuntime =
  & Pick<Platform, "captureContext">
  & Pick<NetHttp1Options, "clock" | "resetContext" | "tracesHttp">;

/**
 * Listens with the net host.
 *
 * @param options Where and how to listen.
 * @param runtime `clock`: measures how long connections are idle. `captureContext`: keeps the requests of a connection
 * apart. @default {the machine's clock, and Node's contexts}
 * @throws {Error} If it cannot listen on the address. The message names the address and says what to do.
 *
 * @example
 * ```ts
 * await using host = await serveNet({ port: 8080, tls: { cert, key, clientCa } });
 * host.mount(protocol);
 * ```
 */
export async function serveNet(
  options: HostOptions = {},
  runtime: NetRuntime = { clock: machineClock },
): Promise<Host> {
  const { hostname = "127.0.0.1", port = 0, reusePort = false, tls } = options;
  if (reusePort) await (await import("./shared_port.ts")).checkPortSharing();
  const host = new NetHost(options, runtime);
  const server = tls === undefined
    ? createNetServer({ noDelay: true, allowHalfOpen: true }, (socket) => host.accept(socket))
    : process.getBuiltinModule("node:tls").createServer({
      cert: tls.cert,
      key: tls.key,
      allowHalfOpen: true,
      handshakeTimeout: Math.min(
        FIRST_REQUEST,
        options.exposed && options.limits?.headersTimeout || Infinity,
      ),
      ALPNProtocols: ["h2", "http/1.1"],
      ...(tls.clientCa === undefined
        ? {}
        : { ca: tls.clientCa, requestCert: true, rejectUnauthorized: true }),
    }, (socket) => host.accept(socket));
  await new Promise<void>((resolve, reject) => {
    server.once("error", (error) => reject(listenError(hostPort(hostname, port), error)));
    // Exclusive: workers of a cluster would otherwise share the port and receive each other's calls.
    server.listen({ host: hostname, port, backlog: BACKLOG, exclusive: true, reusePort }, resolve);
  });
  host.listensOn(server);
  return host;
}

class NetHost implements Host {
  addresses: readonly string[] = [];
  readonly #options: HostOptions;
  readonly #clock: Clock;
  /** Runs the events of sockets on Deno, where they would have the async context of the latest `import()`. */
  readonly #inEvents: RunInContext | undefined;
  readonly #random = seededBy(machineEntropy);
  readonly #report: Report;
  readonly #mounts: ProtocolRouter;
  readonly #http1: NetHttp1;
  readonly #http2: NetHttp2;
  readonly #raw = new Set<Socket>();
  readonly #connections = new Map<Duplex, Connection>();
  #server: Server | undefined;
  #sweeper: Timer | undefined;
  #slowClients: Pick<Timer, "cancel"> | undefined;
  readonly #arrivals: Arrivals = new Arrivals(() =>
    this.#options.exposed === true && this.#server!.listening && this.#arrivals.count > 0
  );
  #draining = false;
  /** Whether requests are still served, but each response closes its connection. */
  #leaving = false;
  /**
   * Whether new connections are closed at once. While draining, the host still accepts some, to respond to their requests.
   */
  #closed = false;
  readonly #idle = new Wakeup();

  constructor(
    options: SiteHostOptions,
    { clock, captureContext = captureOnNode, resetContext, tracesHttp }: NetRuntime,
  ) {
    this.#options = options;
    this.#clock = clock;
    this.#inEvents = process.versions.deno === undefined ? undefined : captureContext();
    this.#report = reporter(options);
    this.#mounts = new ProtocolRouter({ onUnserved: options.onUnserved });
    const draining = () => this.#draining;
    // muon's clients try another node after status 503, but browsers and proxies do not.
    const refuses = (): boolean => this.#draining && options.exposed !== true;
    const { limits, connectionTimes, tls } = options;
    const inStartContext = options.keepsContext ? captureContext() : undefined;
    this.#http2 = new NetHttp2({
      clock,
      limits,
      connectionTimes,
      random: this.#random,
      secure: tls !== undefined,
      mounts: this.#mounts,
      report: this.#report,
      draining: refuses,
    }, () => inStartContext ?? captureContext());
    this.#http1 = new NetHttp1({
      clock,
      secure: tls !== undefined,
      mounts: this.#mounts,
      report: this.#report,
      connections: this.#connections,
      keepAlive: KEEP_ALIVE,
      maxMessage: options.maxMessage ?? LIMITS.maxMessage,
      draining,
      refuses,
      leaving: () => this.#leaving,
      resetContext,
      inOwnContext: (begin) => captureContext()(begin),
      inStartContext: inStartContext ?? ((callback, ...args) => callback(...args)),
      tracesHttp,
    });
  }

  listensOn(server: Server): void {
    this.#server = server;
    this.#sweepLater();
    const limits = this.#options.exposed ? limitsOf(this.#options.limits) : undefined;
    this.#slowClients = limits &&
      watchSlowClients(() => this.#connections.values(), { clock: this.#clock, limits, isBusy });
    let full = false;
    const { address, port } = server.address() as AddressInfo;
    this.addresses = [hostPort(address, port)];
    // Includes sockets whose TLS handshake has not finished. They are not in `#connections` yet.
    server.on("connection", (socket) => {
      this.#arrivals.count++;
      if (limits !== undefined && this.#raw.size >= limits.maxConnections) {
        const reason = `${limits.maxConnections} are open (limit maxConnections)`;
        if (!full) this.#report(`refusing connections on ${this.addresses[0]}`, reason);
        full = true;
        return void socket.destroy();
      }
      // One report until the number has fallen clearly.
      full &&= this.#raw.size > limits!.maxConnections / 2;
      this.#raw.add(socket);
      socket.on("close", () => this.#raw.delete(socket));
    });
    server.on("tlsClientError", (_error, socket) => socket.destroy());
    // For example, too many open files. The connection is lost, the server continues.
    server.on("error", (error) => this.#report(`cannot accept a connection on ${this.addresses[0]}`, error));
  }

  mount(protocol: Protocol): Disposable {
    return this.#mounts.mount(protocol);
  }

  renew({ cert, key, clientCa }: TlsOptions): void {
    (this.#server as TlsServer).setSecureContext({
      cert,
      key,
      ...clientCa !== undefined && { ca: clientCa },
    });
  }

  accept(socket: Socket): void {
    if (this.#closed) return void socket.destroy();
    const connection: Connection = {
      socket,
      peer: peerOf(socket),
      quiet: (KEEP_ALIVE - FIRST_REQUEST) / SWEEP,
      requests: 0,
      served: 0,
      aged: false,
      message: undefined,
      fastPath: undefined,
      detached: false,
    };
    this.#connections.set(socket, connection);
    // The code that serves the connection listens for "close". Without a listener for "error", an error ends the
    // process.
    socket.on("error", () => {});
    socket.on("close", () => {
      this.#connections.delete(socket);
      if (this.#connections.size === 0) this.#idle.wake();
    });
    const [run, emit] = [this.#inEvents, socket.emit];
    if (run !== undefined) socket.emit = (...args: unknown[]) => run(Reflect.apply, emit, socket, args);
    socket.setNoDelay(true);
    if (this.#options.tls !== undefined && process.versions.deno !== undefined) addBackpressure(socket);
    const { hold } = this.#arrivals;
    if (hold === undefined) this.#serveHttp(connection);
    else void hold.then(() => this.#serveHttp(connection));
  }

  #serveHttp(connection: Connection): void {
    const { socket } = connection;
    peekVersion(socket, (http2, first) => {
      connection.detached = http2;
      if (http2) return void this.#http2.accept(socket, connection.peer, first);
      this.#limitAge(connection);
      this.#http1.accept(connection, first);
    });
  }

  #limitAge(connection: Connection): void {
    const age = this.#options.connectionTimes?.maxConnectionAge;
    if (age !== undefined) {
      const timer = this.#clock.after(renewalAge(age, this.#random), () => connection.aged = true);
      connection.socket.once("close", () => timer.cancel());
    }
  }

  #sweepLater(): void {
    this.#sweeper = this.#clock.after(SWEEP, () => {
      this.#sweep();
      this.#sweepLater();
    });
  }

  /**
   * Closes connections that have been idle for too long, or whose request has not arrived completely. Lets the system
   * check the clients of running requests, such as streams.
   */
  #sweep(): void {
    for (const connection of this.#connections.values()) {
      if (!isBusy(connection) && ++connection.quiet > KEEP_ALIVE / SWEEP) connection.socket.destroy();
      if (isBusy(connection) && !connection.detached) {
        probeWithTcp(connection.socket, this.#options.connectionTimes);
      }
    }
  }

  #closeIdle(which: (connection: Connection) => boolean): void {
    for (const connection of this.#connections.values()) {
      // Not `destroy`: a response may not be sent completely.
      if (!isBusy(connection) && which(connection)) connection.socket.destroySoon();
    }
  }

  goAway(): Promise<void> {
    return this.#http2.goAway();
  }

  async handOver(signal: AbortSignal, isBrief?: boolean): Promise<void> {
    await this.#arrivals.whenNoneWaits(signal, () => {
      // At the signal, connections may still wait. The drain has more time for them.
      if (!signal.aborted || this.#options.reusePort) this.#server?.close();
    });
    // Only now: the clients that are sent away must not reconnect to this listener.
    this.#leaving = true;
    void this.goAway();
    // Closing an idle connection at once could cross a request on the network.
    await pollUntil(() => this.#raw.size === 0, { signal, longest: isBrief ? LAST_REQUESTS : HANDOVER });
  }

  async drain(signal: AbortSignal): Promise<void> {
    this.#draining = true;
    void this.goAway();
    await this.#arrivals.whenNoneWaits(signal, () => this.#server?.close());
    this.#closed = true;
    this.#closeIdle(({ served }) => served > 0);
    if (this.#connections.size === 0 || signal.aborted) return;
    const newcomers = machineClock.after(NEWCOMER, () => this.#closeIdle(() => true));
    await this.#idle.wait(signal);
    newcomers.cancel();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#draining = this.#closed = true;
    this.#sweeper?.cancel();
    this.#slowClients?.cancel();
    const server = this.#server!;
    const closed = server.listening
      ? new Promise<void>((resolve) => server.close(() => resolve()))
      : Promise.resolve();
    for (const connection of this.#connections.values()) connection.socket.destroy();
    for (const socket of this.#raw) socket.destroy();
    await closed;
  }
}

function isBusy({ requests, fastPath, detached }: Connection): boolean {
  return requests > 0 || detached || fastPath?.busy === true;
}

function peerOf(socket: Socket): Peer {
  const address = hostPort(socket.remoteAddress ?? "", socket.remotePort ?? 0);
  const { getPeerCertificate } = socket as Partial<TLSSocket>;
  if (getPeerCertificate === undefined) return { address };
  const certificate = getPeerCertificate.call(socket as TLSSocket);
  const uri = /URI:([^,]+)/.exec(certificate?.subjectaltname ?? "")?.[1];
  const identity = uri ?? certificate?.subject?.CN;
  return identity === undefined ? { address } : { address, identity: String(identity) };
}
