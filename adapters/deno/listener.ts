/**
 * The port and the WebSockets of `Deno.serve`, for the hosts that use that server.
 *
 * @module
 */

import { LIMITS } from "../../runtime/model/policy.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import type { HostOptions, MessageSocket } from "../../runtime/system/host.ts";
import { hasTelemetry } from "../../runtime/system/packages.ts";
import { DENO_IDLE_TIMEOUT } from "../../runtime/system/pings.ts";
import { StartError } from "../../runtime/system/start_error.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { hostPort, listenError } from "../web/address.ts";
import { BACKLOG } from "../web/bounds.ts";
import { reporter } from "../web/report.ts";
import { WebMessageSocket } from "../web/web_socket.ts";
import { captureContext, contextResetter } from "./async_context.ts";
import { addressOf, takeServeAddress } from "./serve_address.ts";

/** Delay before a failed server is replaced, in ms. */
const LISTEN_AGAIN = 50;

/** What Deno passes with a request. */
export type Info = Deno.ServeHandlerInfo<Deno.NetAddr>;

/** The host that uses a {@link DenoListener}. */
export interface ListenerOwner {
  readonly clock: Clock;
  /** Responds to a request. */
  readonly answer: (request: Request, info: Info) => Promise<Response> | Response;
  /** Called when a socket of {@link DenoListener.upgrade} has closed. */
  readonly socketClosed?: () => void;
}

/** Listens with `Deno.serve`. Disposing it closes the port, and all connections unless a shutdown has begun. */
export class DenoListener implements AsyncDisposable {
  /** `host:port`. */
  readonly address: string;
  /** Whether it has the address in `DENO_SERVE_ADDRESS`. */
  readonly hasServeAddress: boolean;
  /** The open sockets of {@link DenoListener.upgrade}, each with Deno's own socket. */
  readonly sockets: Map<WebMessageSocket, WebSocket> = new Map();
  readonly #options: HostOptions;
  readonly #owner: ListenerOwner;
  readonly #end = new AbortController();
  /** `Deno.serve` may run a request in the async context of the one before it. */
  readonly #run = captureContext();
  /** Deno reads and cancels a body in the context in which the handler has returned. */
  readonly #reset = contextResetter(true);
  #server: Deno.HttpServer<Deno.NetAddr>;
  #shut = false;

  /** @throws {Error} If it cannot listen on the address. The message names the address and says what to do. */
  constructor(options: HostOptions, owner: ListenerOwner) {
    const { hostname = "127.0.0.1", port = 0 } = this.#options = options;
    this.#owner = owner;
    try {
      this.#server = this.#listen(hostname, port);
    } catch (error) {
      throw listenError(hostPort(hostname, port), error);
    }
    const { addr } = this.#server;
    this.address = addressOf(addr);
    this.hasServeAddress = takeServeAddress(addr);
    if (addr.hostname === undefined && options.exposed !== true) {
      this.#end.abort();
      throw new StartError(
        "DENO_SERVE_ADDRESS has replaced an inner port with a socket that other services cannot call: " +
          'start with denoDeploy of "@muon/muon/deno", which serves only the site',
      );
    }
  }

  /**
   * Starts a server, and another one on the same port if it fails. `Deno.serve` ends when it cannot accept a
   * connection, for example with too many open files.
   */
  #listen(hostname: string, port: number): Deno.HttpServer<Deno.NetAddr> {
    const { tls } = this.#options;
    const { clock } = this.#owner;
    const server = Deno.serve({
      hostname,
      port,
      tcpBacklog: BACKLOG,
      signal: this.#end.signal,
      onListen: () => {},
      ...(tls === undefined ? {} : { cert: tls.cert, key: tls.key }),
    }, this.#handler());
    server.finished.catch((error) => {
      if (this.#ended) return;
      reporter(this.#options)(`cannot accept connections on ${this.address}; trying again`, error);
      // While the port is closed, only this timer keeps the process alive.
      const later = (): void => void clock.after(LISTEN_AGAIN, again, { background: false });
      const again = (): void => {
        if (this.#ended) return;
        try {
          this.#server = this.#listen(hostname, server.addr.port);
        } catch {
          later();
        }
      };
      later();
    });
    return server;
  }

  /** Returns the handler for `Deno.serve`. Of a request's async context, it keeps only the span that `OTEL_DENO` has begun. */
  #handler(): ListenerOwner["answer"] {
    const { answer } = this.#owner;
    if (!hasTelemetry()) return (request, info) => (this.#reset?.(), this.#run(answer, request, info));
    const contexts = Deno.telemetry.contextManager;
    return (request, info) => {
      const ofRequest = contexts.active();
      this.#run(() => contexts.with(ofRequest, () => contextResetter(true)))?.();
      return this.#run(() => contexts.with(ofRequest, () => answer(request, info)));
    };
  }

  /** Whether the port is closed or closing. */
  get #ended(): boolean {
    return this.#shut || this.#end.signal.aborted;
  }

  /** Accepts a WebSocket, and returns the response that opens it. */
  upgrade(
    request: Request,
    { subprotocol, text }: { readonly subprotocol: string; readonly text?: boolean },
    open: (socket: MessageSocket) => void,
  ): Response {
    let upgraded: Deno.WebSocketUpgrade;
    try {
      // `protocol` is not passed: Deno refuses offers that are joined without a space, as npm `ws` sends them.
      // muon.v1 has its own pings.
      upgraded = Deno.upgradeWebSocket(request, { idleTimeout: text ? DENO_IDLE_TIMEOUT : 0 });
    } catch (error) {
      return new Response(`Cannot upgrade to a WebSocket: ${(error as Error).message}`, { status: 400 });
    }
    const { socket, response } = upgraded;
    if (subprotocol !== "") response.headers.set("sec-websocket-protocol", subprotocol);
    const forget = (): void => {
      this.sockets.delete(accepted);
      this.#owner.socketClosed?.();
    };
    const accepted = new WebMessageSocket(socket, {
      protocol: subprotocol,
      text,
      maxMessage: this.#options.maxMessage ?? LIMITS.maxMessage,
      clock: this.#owner.clock,
      endOfTurn,
      // Deno cannot close a socket at once: a peer that does not read gets the close frame after what is buffered.
      terminate: () => {
        if (socket.readyState <= WebSocket.OPEN) socket.close(1011, "terminated");
        forget();
      },
    });
    this.sockets.set(accepted, socket);
    socket.addEventListener("open", () => open(accepted));
    socket.addEventListener("close", forget);
    return response;
  }

  /**
   * Whether a socket is open or still sends. The others may never end: a client that is asleep confirms no close, and
   * Deno does not report a client that has left during the handshake.
   */
  get hasSocketsInUse(): boolean {
    return [...this.sockets.values()].some(({ readyState, bufferedAmount }) =>
      readyState === WebSocket.OPEN || bufferedAmount > 0
    );
  }

  /** Closes the port and all WebSockets. Resolves when the running requests have ended. */
  shutdown(): Promise<void> {
    this.#shut = true;
    return this.#server.shutdown();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const socket of this.sockets.keys()) socket.terminate();
    // Aborting a server that was shut down throws from an event listener, where nobody can catch it.
    if (this.#shut) return;
    this.#end.abort();
    await this.#server.finished.catch(() => {}); // It may have failed before.
  }
}
