/**
 * Serves the HTTP/1.1 connections of the net host. A connection begins on the fast path, muon's own HTTP parser. It
 * moves to `node:http` with the first request that the fast path cannot parse, or that a tracer must see.
 *
 * @module
 */

import type { IncomingMessage, Server as HttpServer, ServerOptions, ServerResponse } from "node:http";
import process from "node:process";
import type { Duplex } from "node:stream";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { RunInContext } from "../../runtime/base/system/platform.ts";
import {
  draining,
  type FetchProtocol,
  type Refusal,
  type SiteProtocol,
  toAnswer,
} from "../../runtime/base/http/protocol_router.ts";
import { settle, type SettledAnswer } from "../../runtime/base/http/settled_answer.ts";
import { respondWithProtocol } from "../../runtime/base/http/web_messages.ts";
import { LONGEST_HEAD } from "../web/bounds.ts";
import { broken } from "../web/report.ts";
import { NodeRequest } from "./bare_request.ts";
import { continueUnlessRefused, dropEqualRepeats, headOf, sendAnswer } from "./http_bridge.ts";
import {
  type FastPath,
  type FastPathConnection,
  type FastPathHost,
  serveShortRequests,
} from "./http_fast_path/fast_path.ts";
import { watchForTracers } from "./http_tracers.ts";
import { lingerAfter } from "./lingering.ts";
import { patchDenoTlsWrites, writeHeadsAsBytes } from "./socket_encoding.ts";
import { optionsIgnoringUnknownUpgrades, Upgrades, type UpgradesOptions } from "./upgrade.ts";

/** A connection of the net host. */
export interface Connection extends FastPathConnection {
  /**
   * How many sweeps for idle connections have run since the last request began. Sweeps during a request are not
   * counted.
   */
  quiet: number;
  /** The number of this connection's requests that `node:http` is handling. */
  requests: number;
  /** The latest request that `node:http` is handling. */
  message: IncomingMessage | undefined;
  /** Serves the connection until a request needs `node:http`. */
  fastPath: FastPath | undefined;
  /**
   * Whether the connection has become a WebSocket or speaks HTTP/2. Such connections close themselves when they are
   * idle.
   */
  detached: boolean;
}

/** Options of {@link NetHttp1}. */
export interface NetHttp1Options extends UpgradesOptions {
  /** The clock for the timeout on reading the rest of a request's body after its response. */
  readonly clock: Clock;
  /** Whether the connections have TLS. */
  readonly secure: boolean;
  /** The open connections, by their sockets. */
  readonly connections: ReadonlyMap<Duplex, Connection>;
  /** How long an idle connection is kept, in ms. */
  readonly keepAlive: number;
  /** Whether requests are still served, but each response closes its connection. */
  readonly leaving: () => boolean;
  /** Whether new requests get status 503. */
  readonly refuses: () => boolean;
  /**
   * Runs a callback in a copy of the current async context. Each request begins in such a copy, so that what it sets
   * with `enterWith` reaches no later request of its connection.
   */
  readonly inOwnContext: <R>(begin: () => R) => R;
  /** Whether the runtime itself traces the requests of `node:http`. @default {false} */
  readonly tracesHttp?: boolean | undefined;
  /** Runs a callback in the async context that requests inherit. */
  readonly inStartContext: RunInContext;
  /**
   * Switches to the async context of the host's start when `node:http` creates a request. Needed where `node:http`
   * reads without using the socket's events. @default {not needed}
   */
  readonly resetContext?: (() => void) | undefined;
}

/** Reads the requests of connections, and passes them to the mounted protocols. */
export class NetHttp1 {
  readonly #options: NetHttp1Options;
  readonly #fastPathHost: FastPathHost;
  readonly #upgrades: Upgrades;
  #httpServer: HttpServer | undefined;
  #hasTracer: (() => boolean) | undefined;

  constructor(options: NetHttp1Options) {
    const { mounts, report, keepAlive, secure, clock, inOwnContext, inStartContext } = this.#options =
      options;
    this.#upgrades = new Upgrades(options);
    this.#fastPathHost = {
      secure,
      clock,
      get draining(): boolean {
        return options.draining();
      },
      get leaving(): boolean {
        return options.leaving();
      },
      keepAlive,
      find: (head): FetchProtocol | undefined => {
        const protocol = options.refuses() ? undefined : mounts.http(head);
        return protocol && isApp(protocol) && this.#isTraced() ? undefined : protocol;
      },
      respond: (protocol, request, peer) =>
        inStartContext(() => inOwnContext(() => respondWithProtocol(protocol, request, peer))),
      failed: (error, { head, protocol }) => toAnswer(broken(error, { report, protocol, request: head })),
    };
  }

  /** Whether a tracer or an error tracker waits for requests in `node:http`, the only place where it sees them. */
  #isTraced(): boolean {
    this.#hasTracer ??= watchForTracers(this.#httpServer ??= this.#createHttpServer());
    return this.#options.tracesHttp === true || this.#hasTracer();
  }

  /** Serves a connection. `first` holds the bytes that were already read from its socket. */
  accept(connection: Connection, first: Buffer): void {
    const { socket } = connection;
    if (this.#options.secure && process.versions.deno !== undefined) patchDenoTlsWrites(socket);
    connection.fastPath = serveShortRequests(connection, {
      host: this.#fastPathHost,
      leave: () => {
        connection.fastPath = undefined;
        if (process.versions.bun !== undefined) writeHeadsAsBytes(socket);
        const httpServer = this.#httpServer ??= this.#createHttpServer();
        this.#options.inStartContext(() => httpServer.emit("connection", socket));
      },
    });
    socket.emit("data", first);
  }

  /**
   * Creates the `node:http` server. This happens only at the first request that may need it, because
   * loading `node:http` slows down the start.
   */
  #createHttpServer(): HttpServer {
    const options = {
      keepAliveTimeout: this.#options.keepAlive,
      requestTimeout: 0,
      noDelay: true,
      maxHeaderSize: LONGEST_HEAD,
      // Join repeated headers, as all other hosts do. By default, `node:http` keeps only the first of two
      // `authorization` headers.
      joinDuplicateHeaders: true,
      ...beforeEachRequest(optionsIgnoringUnknownUpgrades(this.#options.mounts), this.#options.resetContext),
    };
    const onRequest = (message: IncomingMessage, response: ServerResponse): void =>
      void this.#options.inOwnContext(() => this.#respond(message, response));
    const httpServer = process.getBuiltinModule("node:http").createServer(options, onRequest);
    httpServer.on("checkContinue", (message, response) => {
      continueUnlessRefused(response);
      onRequest(message, response);
    });
    // Pretend that the server listens until it drains, because Deno's `node:http` otherwise closes each connection
    // after its response.
    Object.defineProperty(httpServer, "listening", { get: () => !this.#options.draining() });
    httpServer.on("upgrade", (message, socket, head) => {
      const connection = this.#options.connections.get(socket);
      if (connection === undefined) socket.destroy();
      else this.#upgrades.serve(message, connection, head);
    });
    return httpServer;
  }

  async #respond(message: IncomingMessage, response: ServerResponse): Promise<void> {
    const { connections, clock, mounts, report, secure, draining: isDraining, leaving } = this.#options;
    const connection = connections.get(message.socket);
    if (connection === undefined) return void response.destroy();
    connection.quiet = 0;
    connection.requests++;
    connection.served++;
    connection.message = message;
    lingerAfter(response, clock);
    const request = new NodeRequest(message, secure);
    response.once("close", () => {
      if (--connection.requests === 0) connection.message = undefined;
      if (!response.writableFinished) request.abort();
      if (!isDraining()) return;
      // Close both directions, because browsers keep their side of a connection open. But only half-close if the
      // request is still arriving, because a full close could lose the response.
      if (message.complete) connection.socket.destroySoon();
      else connection.socket.end();
    });
    dropEqualRepeats(message);
    const head = headOf(message);
    // Turn off keep-alive only while the server stops, or when the connection has reached its maximum age. Otherwise
    // the client decides when to close.
    if (isDraining() || leaving() || connection.aged) response.shouldKeepAlive = false;
    if (this.#options.refuses()) return sendRefusal(draining(head), response);
    const protocol = mounts.http(head);
    if (protocol === undefined) return sendRefusal(mounts.notFound(head), response);
    try {
      const protocolResponse = await respondWithProtocol(protocol, request, connection.peer);
      const isLast = isDraining() || leaving() || connection.aged;
      await sendAnswer(isLast ? withConnectionClose(protocolResponse) : protocolResponse, response);
    } catch (error) {
      if (response.destroyed) return;
      const errorResponse = broken(error, { report, protocol, request: head });
      if (!response.headersSent) return sendRefusal(errorResponse, response);
      // Reset an HTTP/1.0 connection: without chunked encoding, a normal close would look like the end of the body. A
      // TLS socket cannot be reset.
      if (message.httpVersion !== "1.1" && !secure) connection.socket.resetAndDestroy();
      response.destroy();
    }
  }
}

/** Whether a web application, or other code that takes a `Request`, responds to the requests of a protocol. */
function isApp({ hasApp, answer }: SiteProtocol): boolean {
  return hasApp === true || answer === undefined;
}

/**
 * Sets `connection: close` on a response, replacing any `connection` header. Hono's streams set `keep-alive`
 * themselves, which `node:http` would obey.
 */
function withConnectionClose(answer: SettledAnswer): SettledAnswer {
  const headers = answer.headers.filter(([name]) => name !== "connection");
  return { ...answer, headers: [["connection", "close"], ...headers] };
}

function sendRefusal(refusal: Refusal, response: ServerResponse): void {
  try {
    void sendAnswer(settle(toAnswer(refusal), response.req.method!), response);
  } catch {
    response.destroy();
  }
}

/**
 * Returns server options that call `prepare` whenever `node:http` creates a request. A `request` listener would be too
 * late: it runs after a tracer has opened its span.
 */
function beforeEachRequest(options: ServerOptions, prepare: (() => void) | undefined): ServerOptions {
  if (prepare === undefined) return options;
  class Message extends (options.IncomingMessage ?? process.getBuiltinModule("node:http").IncomingMessage) {
    constructor(...args: ConstructorParameters<typeof IncomingMessage>) {
      prepare!();
      super(...args);
    }
  }
  return { ...options, IncomingMessage: Message };
}
