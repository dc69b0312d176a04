/**
 * The port and the WebSockets of `Deno.serve`.
 *
 * @module
 */

import { LIMITS } from "../../runtime/base/model/policy.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { HostOptions } from "../../runtime/base/http/host.ts";
import { hasTelemetry } from "../../runtime/base/system/packages.ts";
import { DENO_IDLE_TIMEOUT } from "../../runtime/base/http/pings.ts";
import { StartError } from "../../runtime/base/system/start_error.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { hostPort, listenError } from "../web/address.ts";
import { BACKLOG } from "../web/bounds.ts";
import { reporter } from "../web/report.ts";
import type { SocketUpgrade } from "../web/runtime_host.ts";
import { WebMessageSocket } from "../web/web_socket.ts";
import { captureContext, contextResetter } from "./async_context.ts";
import { addressOf, takeServeAddress } from "./serve_address.ts";

/** Delay before a failed server is replaced, in ms. */
const RELISTEN_DELAY = 50;

/** The connection information that `Deno.serve` passes to its handler with each request. */
export type Info = Deno.ServeHandlerInfo<Deno.NetAddr>;

/** The host that uses a {@link DenoListener}. */
export interface ListenerOwner {
  readonly clock: Clock;
  /** Responds to a request. */
  readonly answer: (request: Request, info: Info) => Promise<Response> | Response;
}

/** Listens with `Deno.serve`. Disposal closes the port. It also closes all connections, unless a shutdown has begun. */
export class DenoListener implements AsyncDisposable {
  /** The address on which the server listens, as `host:port`. */
  readonly address: string;
  /** The open sockets that {@link DenoListener.upgrade} has accepted, each mapped to Deno's underlying `WebSocket`. */
  readonly sockets: Map<WebMessageSocket, WebSocket> = new Map();
  readonly #options: HostOptions;
  readonly #owner: ListenerOwner;
  readonly #abortController = new AbortController();
  /**
   * Runs a handler in the listener's own async context, because `Deno.serve` may run a request in the context of the
   * previous request.
   */
  readonly #runInContext = captureContext();
  /**
   * Switches to the listener's async context beyond the handler's return, because Deno reads and cancels a body in the
   * context in which the handler has returned.
   */
  readonly #resetContext = contextResetter(true);
  #server: Deno.HttpServer<Deno.NetAddr>;
  #isShutDown = false;

  /** @throws {Error} If it cannot listen on the address. The message names the address and says what to do. */
  constructor(options: HostOptions, owner: ListenerOwner) {
    const { hostname = "127.0.0.1", port = 0 } = this.#options = options;
    this.#owner = owner;
    try {
      this.#server = this.#startServer(hostname, port);
    } catch (error) {
      throw listenError(hostPort(hostname, port), error);
    }
    const { addr } = this.#server;
    this.address = addressOf(addr);
    const hasServeAddress = takeServeAddress(addr);
    if ((hasServeAddress || addr.hostname === undefined) && options.exposed !== true) {
      this.#abortController.abort();
      throw new StartError(
        "Deno gives DENO_SERVE_ADDRESS to the first server, and muon's first server is an inner port, where anybody could " +
          'call every method. Start with denoDeploy of "@muon/muon/deno", which serves only the site. Beside a server ' +
          'of your own, pass transport: "memory", which needs no port',
      );
    }
  }

  /**
   * Starts a server, and restarts it on the same port if it fails. `Deno.serve` ends when it cannot accept a
   * connection, for example with too many open files.
   */
  #startServer(hostname: string, port: number): Deno.HttpServer<Deno.NetAddr> {
    const { tls } = this.#options;
    const { clock } = this.#owner;
    const server = Deno.serve({
      hostname,
      port,
      tcpBacklog: BACKLOG,
      signal: this.#abortController.signal,
      onListen: () => {},
      ...(tls === undefined ? {} : { cert: tls.cert, key: tls.key }),
    }, this.#createHandler());
    server.finished.catch((error) => {
      if (this.#isClosed) return;
      reporter(this.#options)(`cannot accept connections on ${this.address}; trying again`, error);
      // This must not be a background timer: while the port is closed, nothing else keeps the process alive.
      const scheduleRetry = (): void => void clock.after(RELISTEN_DELAY, retryListen, { background: false });
      const retryListen = (): void => {
        if (this.#isClosed) return;
        try {
          this.#server = this.#startServer(hostname, server.addr.port);
        } catch {
          scheduleRetry();
        }
      };
      scheduleRetry();
    });
    return server;
  }

  /**
   * Returns the handler for `Deno.serve`. The handler drops the async context that comes with a request, except for the
   * span that `OTEL_DENO` has started.
   */
  #createHandler(): ListenerOwner["answer"] {
    const { answer } = this.#owner;
    if (!hasTelemetry()) {
      return (request, info) => (this.#resetContext?.(), this.#runInContext(answer, request, info));
    }
    const contextManager = Deno.telemetry.contextManager;
    return (request, info) => {
      const requestSpanContext = contextManager.active();
      this.#runInContext(() => contextManager.with(requestSpanContext, () => contextResetter(true)))?.();
      return this.#runInContext(() => contextManager.with(requestSpanContext, () => answer(request, info)));
    };
  }

  /** Whether the port is closed or closing. */
  get #isClosed(): boolean {
    return this.#isShutDown || this.#abortController.signal.aborted;
  }

  /** Accepts a WebSocket, and returns the response that opens it. */
  upgrade(request: Request, { headers, text, open }: SocketUpgrade): Response {
    let upgradeResult: Deno.WebSocketUpgrade;
    try {
      // Do not pass `protocol`: Deno refuses a list of subprotocols that is joined without spaces, as npm `ws` sends
      // it. Turn off Deno's pings for muon.v1, which has its own.
      upgradeResult = Deno.upgradeWebSocket(request, { idleTimeout: text ? DENO_IDLE_TIMEOUT : 0 });
    } catch (error) {
      return new Response(`Cannot upgrade to a WebSocket: ${(error as Error).message}`, { status: 400 });
    }
    const { socket, response } = upgradeResult;
    for (const [name, value] of headers) {
      if (name === "set-cookie" || !response.headers.has(name)) response.headers.append(name, value);
    }
    const removeSocket = (): void => void this.sockets.delete(acceptedSocket);
    const acceptedSocket = new WebMessageSocket(socket, {
      protocol: headers.get("sec-websocket-protocol") ?? "",
      text,
      maxMessage: this.#options.maxMessage ?? LIMITS.maxMessage,
      clock: this.#owner.clock,
      endOfTurn,
      // Deno cannot close a socket at once: a peer that does not read gets the close frame after what is buffered.
      terminate: () => {
        if (socket.readyState <= WebSocket.OPEN) socket.close(1011, "terminated");
        removeSocket();
      },
    });
    this.sockets.set(acceptedSocket, socket);
    socket.addEventListener("open", () => open(acceptedSocket));
    socket.addEventListener("close", removeSocket);
    return response;
  }

  /**
   * Whether any WebSocket is open or still has data to send. Other sockets do not count, because they may never finish
   * closing: a sleeping client does not confirm a close, and Deno does not report a client that has disconnected during
   * the handshake.
   */
  get hasSocketsInUse(): boolean {
    return [...this.sockets.values()].some(({ readyState, bufferedAmount }) =>
      readyState === WebSocket.OPEN || bufferedAmount > 0
    );
  }

  /** Closes the port and all WebSockets. Resolves when the running requests have ended. */
  shutdown(): Promise<void> {
    this.#isShutDown = true;
    return this.#server.shutdown();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.sockets.keys()) socket.terminate();
    // Do not abort a server that was shut down: Deno would throw from an event listener, where nobody can catch the
    // error.
    if (this.#isShutDown) return;
    this.#abortController.abort();
    await this.#server.finished.catch(() => {}); // The server may have failed earlier.
  }
}
