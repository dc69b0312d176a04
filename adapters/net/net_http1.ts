/**
 * Serves the HTTP/1.1 connections of the net host. A connection begins on the fast path, and moves to `node:http` with the
 * first request that the fast path cannot read, or that is for an application.
 *
 * @module
 */

import type { IncomingMessage, Server as HttpServer, ServerOptions, ServerResponse } from "node:http";
import process from "node:process";
import type { Duplex } from "node:stream";
import type { Clock } from "../../runtime/system/clock.ts";
import type { RunInContext } from "../../runtime/system/platform.ts";
import {
  type AnswerProtocol,
  draining,
  type Refusal,
  type SiteProtocol,
  toAnswer,
} from "../../runtime/system/protocol_router.ts";
import { settle, type SettledAnswer } from "../../runtime/system/settled_answer.ts";
import { answerBy } from "../../runtime/system/web_messages.ts";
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
import { lingerAfter } from "./lingering.ts";
import { isBunBefore } from "../machine/old_bun.ts";
import { createOldBunServer } from "./old_bun_http.ts";
import { writeBytes, writeHeadsAsBytes } from "./socket_encoding.ts";
import { ignoringOffers, Upgrades, type UpgradesOptions } from "./upgrade.ts";

/** A connection of the net host. */
export interface Connection extends FastPathConnection {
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

/** Options of {@link NetHttp1}. */
export interface NetHttp1Options extends UpgradesOptions {
  /** Limits how long the rest of a body is read after its response. */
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
  /** Begins a request in an async context of its own. */
  readonly asOwnRequest: FastPathHost["asOwnRequest"];
  /** Gives the requests of `node:http` their async context. @default {that of their socket's events} */
  readonly inStartContext: RunInContext | undefined;
  /** Enters the context of the start in `node:http`, which reads without the socket's events. @default {not needed} */
  readonly resetContext?: (() => void) | undefined;
}

/** Reads the requests of connections, and passes them to the mounted protocols. */
export class NetHttp1 {
  readonly #options: NetHttp1Options;
  readonly #fastPath: FastPathHost;
  readonly #upgrades: Upgrades;
  #http: HttpServer | undefined;

  constructor(options: NetHttp1Options) {
    const { mounts, report, keepAlive, asOwnRequest } = this.#options = options;
    this.#upgrades = new Upgrades(options);
    this.#fastPath = {
      asOwnRequest,
      get draining(): boolean {
        return options.draining();
      },
      get leaving(): boolean {
        return options.leaving();
      },
      keepAlive,
      find(head): AnswerProtocol | undefined {
        const protocol: SiteProtocol | undefined = options.refuses() ? undefined : mounts.http(head);
        // Tracers and error trackers learn of an application's requests only from `node:http`.
        return protocol?.answer === undefined || protocol.hasApp ? undefined : protocol as AnswerProtocol;
      },
      failed: (error, { head, protocol }) => toAnswer(broken(error, { report, protocol, request: head })),
    };
  }

  /** Serves a connection, whose first bytes were read already. */
  accept(connection: Connection, first: Buffer): void {
    const { socket } = connection;
    if (this.#options.secure && process.versions.deno !== undefined) writeBytes(socket);
    connection.fastPath = serveShortRequests(connection, {
      host: this.#fastPath,
      leave: () => {
        connection.fastPath = undefined;
        if (process.versions.bun !== undefined) writeHeadsAsBytes(socket);
        const http = this.#http ??= this.#makeHttp();
        if (this.#options.inStartContext === undefined) http.emit("connection", socket);
        else this.#options.inStartContext(() => http.emit("connection", socket));
      },
    });
    socket.emit("data", first);
  }

  /** Created for the first request that the fast path cannot serve, as loading `node:http` slows down the start. */
  #makeHttp(): HttpServer {
    const options = {
      keepAliveTimeout: this.#options.keepAlive,
      requestTimeout: 0,
      noDelay: true,
      maxHeaderSize: LONGEST_HEAD,
      // By default, only the first of two `authorization` headers is kept. All other hosts join them.
      joinDuplicateHeaders: true,
      ...beforeEachRequest(ignoringOffers(this.#options.mounts), this.#options.resetContext),
    };
    const request = (message: IncomingMessage, response: ServerResponse): void =>
      void this.#options.asOwnRequest(() => this.#answer(message, response));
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
    Object.defineProperty(http, "listening", { get: () => !this.#options.draining() });
    http.on("upgrade", (message, socket, head) => {
      const connection = this.#options.connections.get(socket);
      if (connection === undefined) socket.destroy();
      else this.#upgrades.serve(message, connection, head);
    });
    return http;
  }

  async #answer(message: IncomingMessage, response: ServerResponse): Promise<void> {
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
      // Browsers keep their end of a connection open, so close both. If the request is still arriving, that could lose
      // the response.
      if (message.complete) connection.socket.destroySoon();
      else connection.socket.end();
    });
    dropEqualRepeats(message);
    const head = headOf(message);
    // The server closes connections only while it stops, or at their maximum age. Otherwise that is up to the client.
    if (isDraining() || leaving() || connection.aged) response.shouldKeepAlive = false;
    if (this.#options.refuses()) return sendRefusal(draining(head), response);
    const protocol = mounts.http(head);
    if (protocol === undefined) return sendRefusal(mounts.notFound(head), response);
    try {
      const answer = await answerBy(protocol, request, connection.peer);
      const isLast = isDraining() || leaving() || connection.aged;
      await sendAnswer(isLast ? asLast(answer) : answer, response);
    } catch (error) {
      if (response.destroyed) return;
      const refusal = broken(error, { report, protocol, request: head });
      if (!response.headersSent) return sendRefusal(refusal, response);
      // Only HTTP/1.1 has chunks. Otherwise a usual close would look like the end of the body. A TLS socket has no reset.
      if (message.httpVersion !== "1.1" && !secure) connection.socket.resetAndDestroy();
      response.destroy();
    }
  }
}

/** Hono's streams say `keep-alive` themselves, which `node:http` would obey. */
function asLast(answer: SettledAnswer): SettledAnswer {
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

/** Lets a server call a function when it creates a request. A listener would run only after a tracer has opened its span. */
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
