/**
 * The net host: one port for HTTP/1.1, HTTP/2 and WebSockets, over `node:net` or `node:tls`. It runs on Node, Deno and
 * Bun. Node always uses it. Deno and Bun use it for client certificates, gRPC, and the ports that any client may reach.
 *
 * @module
 */

import type { IncomingMessage, Server as HttpServer, ServerResponse } from "node:http";
import type { AddressInfo, Server, Socket } from "node:net";
import type { Duplex } from "node:stream";
import process from "node:process";
import type { Server as TlsServer, TLSSocket } from "node:tls";
import { captureContext as captureOnNode, separatingRequests } from "./async_context.ts";
import { loadOnce } from "../../runtime/util/async.ts";
// @ts-types="@types/ws"
import type { WebSocketServer } from "ws";
import { type Clock, sleep, type Timer } from "../../runtime/system/clock.ts";
import { renewalAge } from "../../runtime/system/connection_times.ts";
import type { Host, HostOptions, Peer, Protocol, TlsOptions } from "../../runtime/system/host.ts";
import {
  type AnswerProtocol,
  draining,
  ProtocolRouter,
  type Refusal,
  toResponse,
} from "../../runtime/system/protocol_router.ts";
import type { Platform, RunInContext } from "../../runtime/system/platform.ts";
import { LIMITS, limitsOf } from "../../runtime/model/policy.ts";
import { hostPort, listenError } from "../web/address.ts";
import { BACKLOG, LONGEST_HEAD } from "../web/bounds.ts";
import { broken, type Report, reporter } from "../web/report.ts";
import { addBackpressure } from "../../runtime/util/tls_backpressure.ts";
import { NodeRequest } from "./bare_request.ts";
import {
  continueUnlessRefused,
  dropEqualRepeats,
  headOf,
  sendAnswer,
  sendResponse,
  toRequest,
} from "./http_bridge.ts";
import { lingerAfter } from "./lingering.ts";
import { peekVersion } from "./peek.ts";
import {
  type FastPath,
  type FastPathConnection,
  type FastPathHost,
  serveShortRequests,
} from "./http_fast_path/fast_path.ts";
import { NetHttp2 } from "./net_http2.ts";
import { machineClock } from "./clock.ts";
import { machineRandom } from "./random.ts";
import { probeWithTcp } from "./tcp_keepalive.ts";
import { watchSlowClients } from "./slow_clients.ts";
import { writeBytes, writeHeadsAsBytes } from "./socket_encoding.ts";
import { type Handshake, ignoringH2c, serveUpgrade, writeRefusal } from "./upgrade.ts";
import { WsSocket } from "./ws_socket.ts";
import { isBunBefore } from "./old_bun.ts";
import { createOldBunServer } from "./old_bun_http.ts";
import { importWs } from "./import_ws.ts";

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
/** How long the clients of a shared port have for a last request, and how often to look whether all have left, in ms. */
const HANDOVER = { longest: 1_000, step: 10 } as const;

interface Connection extends FastPathConnection {
  /** Number of sweeps since the last request began. Not counted while a request is served. */
  quiet: number;
  /** Requests that `node:http` is handling. */
  requests: number;
  /** The last of them. */
  message: IncomingMessage | undefined;
  /** Serves the connection until a request needs `node:http`. */
  fastPath: FastPath | undefined;
  /** Whether it is a WebSocket or speaks HTTP/2. Those close themselves when they are idle. */
  detached: boolean;
}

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
  { clock, captureContext = captureOnNode }: Pick<Platform, "captureContext"> & { readonly clock: Clock } = {
    clock: machineClock,
  },
): Promise<Host> {
  const { hostname = "127.0.0.1", port = 0, reusePort = false, tls } = options;
  if (reusePort) await (await import("./shared_port.ts")).checkPortSharing();
  // Node 22 never repeats a failed import. If the first caller took the last free file, no caller would get through.
  if (process.versions.node.startsWith("22.")) importWs().catch(() => {});
  const host = new NetHost(options, clock, captureContext);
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

/** The package `ws` is loaded with the first WebSocket, to keep startup fast. */
async function webSocketServer(maxMessage: number): Promise<WebSocketServer> {
  const { WebSocketServer } = await importWs();
  return new WebSocketServer({
    noServer: true,
    clientTracking: false,
    perMessageDeflate: false,
    maxPayload: maxMessage,
  });
}

class NetHost implements Host {
  addresses: readonly string[] = [];
  readonly #options: HostOptions;
  readonly #clock: Clock;
  readonly #random = machineRandom();
  readonly #report: Report;
  readonly #mounts: ProtocolRouter;
  #http: HttpServer | undefined;
  readonly #fastPath: FastPathHost;
  readonly #asOwnRequest: FastPathHost["asOwnRequest"];
  readonly #http2: NetHttp2;
  readonly #raw = new Set<Socket>();
  readonly #connections = new Map<Duplex, Connection>();
  #server: Server | undefined;
  #sweeper: Timer | undefined;
  #slowClients: Pick<Timer, "cancel"> | undefined;
  readonly #sockets = loadOnce(() => webSocketServer(this.#options.maxMessage ?? LIMITS.maxMessage));
  #accepted = 0;
  #draining = false;
  /** Whether requests are still served, but each response closes its connection. */
  #leaving = false;
  /**
   * Whether new connections are closed at once. While draining, the host still accepts some, to refuse their requests.
   */
  #closed = false;
  #idle: (() => void) | undefined;

  constructor(options: HostOptions, clock: Clock, captureContext: () => RunInContext) {
    this.#options = options;
    this.#clock = clock;
    this.#report = reporter(options);
    this.#mounts = new ProtocolRouter({ onUnserved: options.onUnserved, raw: true });
    const draining = () => this.#draining;
    const leaving = () => this.#leaving;
    const { limits, connectionTimes, tls } = options;
    this.#http2 = new NetHttp2({
      clock,
      limits,
      connectionTimes,
      random: this.#random,
      secure: tls !== undefined,
      mounts: this.#mounts,
      report: this.#report,
      draining,
    }, captureContext);
    this.#asOwnRequest = separatingRequests(captureContext);
    this.#fastPath = {
      asOwnRequest: this.#asOwnRequest,
      get draining() {
        return draining();
      },
      get leaving() {
        return leaving();
      },
      keeps: `connection: keep-alive\r\nkeep-alive: timeout=${KEEP_ALIVE / 1_000}\r\n`,
      find: (head) => {
        const protocol = this.#draining ? undefined : this.#mounts.http(head);
        return protocol?.answer === undefined ? undefined : protocol as AnswerProtocol;
      },
      failed: (error, { head, protocol }) => {
        const { status, body } = broken(error, { report: this.#report, protocol, request: head });
        return { status, headers: { "content-type": "application/json" }, body };
      },
    };
  }

  /** Created for the first request that the fast path cannot serve, as loading `node:http` slows down the start. */
  #makeHttp(): HttpServer {
    const options = {
      keepAliveTimeout: KEEP_ALIVE,
      requestTimeout: 0,
      noDelay: true,
      maxHeaderSize: LONGEST_HEAD,
      // By default, only the first of two `authorization` headers is kept. All other hosts join them.
      joinDuplicateHeaders: true,
      ...ignoringH2c(),
    };
    const request = (message: IncomingMessage, response: ServerResponse): void =>
      void this.#asOwnRequest(() => this.#answer(message, response));
    const checkContinue = (message: IncomingMessage, response: ServerResponse): void => {
      continueUnlessRefused(response);
      request(message, response);
    };
    const http = isBunBefore("1.4.3")
      ? createOldBunServer(options, { request, checkContinue })
      : process.getBuiltinModule("node:http").createServer(options, request).on(
        "checkContinue",
        checkContinue,
      );
    // Deno's `node:http` closes connections after the response if its server is not listening.
    Object.defineProperty(http, "listening", { get: () => !this.#draining });
    http.on("upgrade", (message, socket, head) => this.#upgrade(message, { socket, head }));
    return http;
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
      this.#accepted++;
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
    const server = this.#server as TlsServer;
    server.setSecureContext({
      cert,
      key,
      ...(clientCa === undefined ? {} : { ca: clientCa }),
    });
    if (!isBunBefore("1.4.3") || !server.listening) return;
    // These versions read the certificate only when they begin to listen. Open connections stay.
    const { address, port } = server.address() as AddressInfo;
    server.close();
    server.listen({
      host: address,
      port,
      backlog: BACKLOG,
      exclusive: true,
      reusePort: this.#options.reusePort === true,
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
      if (this.#connections.size === 0) this.#idle?.();
    });
    socket.setNoDelay(true);
    if (this.#options.tls !== undefined && process.versions.deno !== undefined) addBackpressure(socket);
    const { raw } = this.#mounts;
    if (raw.length === 0) return this.#serveHttp(connection);
    import("./raw_connection.ts").then(async ({ offerConnection }) => {
      connection.detached = await offerConnection(connection, raw);
      if (connection.detached) return;
      socket.resume();
      this.#serveHttp(connection);
    }).catch((error) => {
      this.#report("cannot serve a connection", error);
      socket.destroy();
    });
  }

  #serveHttp(connection: Connection): void {
    const { socket } = connection;
    peekVersion(socket, (http2, first) => {
      connection.detached = http2;
      if (http2) return void this.#http2.accept(socket, connection.peer, first);
      this.#serve(connection);
      socket.emit("data", first);
    });
  }

  #serve(connection: Connection): void {
    const age = this.#options.connectionTimes?.maxConnectionAge;
    if (age !== undefined) {
      const timer = this.#clock.after(renewalAge(age, this.#random), () => connection.aged = true);
      connection.socket.once("close", () => timer.cancel());
    }
    if (this.#options.tls !== undefined && process.versions.deno !== undefined) writeBytes(connection.socket);
    connection.fastPath = serveShortRequests(connection, {
      host: this.#fastPath,
      leave: () => {
        connection.fastPath = undefined;
        if (process.versions.bun !== undefined) writeHeadsAsBytes(connection.socket);
        this.#http ??= this.#makeHttp();
        this.#http.emit("connection", connection.socket);
      },
    });
  }

  async #answer(message: IncomingMessage, response: ServerResponse): Promise<void> {
    const connection = this.#connections.get(message.socket);
    if (connection === undefined) return void response.destroy();
    connection.quiet = 0;
    connection.requests++;
    connection.served++;
    connection.message = message;
    lingerAfter(response, this.#clock);
    let gone: (() => void) | undefined = undefined;
    response.once("close", () => {
      if (--connection.requests === 0) connection.message = undefined;
      if (!response.writableFinished) gone?.();
      if (!this.#draining) return;
      // Browsers keep their end of a connection open, so close both. If the request is still arriving, that could lose
      // the response.
      if (message.complete) connection.socket.destroySoon();
      else connection.socket.end();
    });
    dropEqualRepeats(message);
    const head = headOf(message);
    // The server closes connections only while it stops, or at their maximum age. Otherwise that is up to the client.
    if (this.#draining || this.#leaving || connection.aged) response.shouldKeepAlive = false;
    if (this.#draining) return sendRefusal(draining(head), response);
    const protocol = this.#mounts.http(head);
    if (protocol === undefined) return sendRefusal(this.#mounts.notFound(head), response);
    try {
      if (protocol.answer !== undefined) {
        const request = new NodeRequest(message);
        gone = () => request.abort();
        const answer = await protocol.answer(request, connection.peer);
        if (this.#draining || this.#leaving) response.shouldKeepAlive = false;
        return await sendAnswer(answer, response);
      }
      const abort = new AbortController();
      gone = () => abort.abort(new DOMException("The client has disconnected", "AbortError"));
      const request = toRequest(message, { secure: this.#options.tls !== undefined, signal: abort.signal });
      const answer = await protocol.fetch(request, connection.peer);
      if (this.#draining || this.#leaving) response.shouldKeepAlive = false;
      await sendResponse(answer, response);
    } catch (error) {
      if (response.destroyed) return;
      const refusal = broken(error, { report: this.#report, protocol, request: head });
      if (response.headersSent) response.destroy();
      else sendRefusal(refusal, response);
    }
  }

  #upgrade(message: IncomingMessage, { socket, head }: { socket: Duplex; head: Uint8Array }): void {
    const connection = this.#connections.get(socket);
    if (connection === undefined) return void socket.destroy();
    dropEqualRepeats(message);
    const request = headOf(message);
    if (this.#draining) return writeRefusal(draining(request), socket);
    const found = this.#mounts.socket(request);
    if ("refusal" in found) {
      const protocol = this.#mounts.http(request);
      if (protocol?.upgrade === undefined) return writeRefusal(found.refusal, socket);
      connection.detached = true;
      const accept = (handshake: Handshake): void => this.#openSocket(message, socket, handshake);
      const upgrade = { socket: connection.socket, head, protocol, peer: connection.peer, accept };
      return void serveUpgrade(message, upgrade).catch((error) =>
        writeRefusal(broken(error, { report: this.#report, protocol, request }), socket)
      ).finally(() => connection.detached = false);
    }
    connection.detached = true;
    const { protocol } = found;
    const { subprotocol, text } = protocol;
    this.#openSocket(message, socket, {
      head,
      subprotocol,
      text,
      opened: (one) => protocol.socket(one, connection.peer),
    });
  }

  #openSocket(
    message: IncomingMessage,
    socket: Duplex,
    { head, subprotocol, text, headers, opened }: Handshake,
  ): void {
    const maxMessage = this.#options.maxMessage ?? LIMITS.maxMessage;
    this.#sockets().then((sockets) => {
      if (this.#draining) return writeRefusal(draining(headOf(message)), socket);
      // Without `verifyClient`, `handleUpgrade` is synchronous, so no other upgrade can change these options in between.
      sockets.options.handleProtocols = () => subprotocol;
      sockets.removeAllListeners("headers")
        .on("headers", (lines) => headers?.forEach((value, name) => lines.push(`${name}: ${value}`)));
      sockets.handleUpgrade(message, socket, head as Buffer, (accepted) => {
        opened(new WsSocket(accepted, { copies: false, maxMessage, text }));
        socket.resume();
      });
    }, (error) => {
      this.#report("cannot load the package ws", error);
      socket.destroy();
    }).catch((error) => {
      this.#report("cannot open a WebSocket", error);
      socket.destroy();
    });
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

  /**
   * Accepts waiting connections, one per turn of the event loop, and reads their requests. A drain refuses these
   * requests, so that the callers try another node. If the connections were closed instead, the requests would fail.
   */
  async #takeWaiting(signal: AbortSignal): Promise<void> {
    // A count, not a time: a busy machine may need long for those that wait already.
    const most = this.#accepted + BACKLOG;
    let before: number;
    do {
      before = this.#accepted;
      for (let turn = 0; turn < 2; turn++) await new Promise((resolve) => setImmediate(resolve));
    } while (this.#accepted > before && this.#accepted <= most && !signal.aborted);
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

  async handOver(signal: AbortSignal): Promise<void> {
    // Linux resets the connections that still wait when the listener closes.
    await this.#takeWaiting(signal);
    this.#server?.close();
    // Only now: the clients that are sent away must not reconnect to this listener.
    this.#leaving = true;
    void this.goAway();
    // Closing an idle connection at once could cross a request on the network.
    const end = this.#clock.now() + HANDOVER.longest;
    while (this.#raw.size > 0 && this.#clock.now() < end && !signal.aborted) {
      await sleep(this.#clock, HANDOVER.step);
    }
  }

  async drain(signal: AbortSignal): Promise<void> {
    this.#draining = true;
    void this.goAway();
    await this.#takeWaiting(signal);
    this.#closed = true;
    this.#server?.close();
    this.#closeIdle(({ socket }) => socket.bytesRead > 0);
    if (this.#connections.size === 0 || signal.aborted) return;
    const newcomers = this.#clock.after(NEWCOMER, () => this.#closeIdle(() => true));
    await new Promise<void>((resolve) => {
      this.#idle = resolve;
      signal.addEventListener("abort", () => resolve(), { once: true });
    });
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

function sendRefusal(refusal: Refusal, response: ServerResponse): void {
  void sendResponse(toResponse(refusal), response).catch(() => response.destroy());
}
