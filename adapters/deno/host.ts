/**
 * Deno's own server as a {@link Host}.
 *
 * @module
 */

import type { Clock } from "../../runtime/system/clock.ts";
import { isPromise } from "../../runtime/util/async.ts";
import type {
  BareAnswer,
  Host,
  HostOptions,
  Peer,
  Protocol,
  RequestHead,
} from "../../runtime/system/host.ts";
import {
  asksForSocket,
  draining,
  type FetchProtocol,
  ProtocolRouter,
  type SocketProtocol,
  toResponse,
} from "../../runtime/system/protocol_router.ts";
import { responseOf } from "../../runtime/system/response.ts";
import { LIMITS } from "../../runtime/model/policy.ts";
import { endOfTurn } from "../machine/event_loop.ts";
import { hostPort, listenError } from "../web/address.ts";
import { BACKLOG } from "../web/bounds.ts";
import { lateRequests } from "../web/late_requests.ts";
import { broken, type Report, reporter } from "../web/report.ts";
import { DenoRequest } from "./request.ts";
import { WebMessageSocket } from "../web/web_socket.ts";
import { captureContext } from "./async_context.ts";

/**
 * Listens with `Deno.serve`.
 *
 * @throws {TypeError} If client certificates are required: `Deno.serve` would silently ignore that.
 * @throws {Error} If it cannot listen on the address. The message names the address and says what to do.
 */
export function serveDeno(options: HostOptions, { clock }: { readonly clock: Clock }): Host {
  const { hostname = "127.0.0.1", port = 0, tls } = options;
  if (tls?.clientCa !== undefined) {
    throw new TypeError("Deno.serve cannot check client certificates: serve with the net host (serveNet)");
  }
  const host = new DenoHost({
    clock,
    maxMessage: options.maxMessage ?? LIMITS.maxMessage,
    report: reporter(options),
    onUnserved: options.onUnserved,
  });
  // `Deno.serve` may run a request in the async context of the one before it.
  const run = captureContext();
  const answer = (request: Request, info: Info) => host.answer(request, info);
  const listen = (port: number) =>
    Deno.serve({
      hostname,
      port,
      tcpBacklog: BACKLOG,
      signal: host.ended,
      onListen: () => {},
      ...(tls === undefined ? {} : { cert: tls.cert, key: tls.key }),
    }, (request, info) => run(answer, request, info));
  try {
    host.listensOn(listen(port), listen);
  } catch (error) {
    throw listenError(hostPort(hostname, port), error);
  }
  return host;
}

/** Delay before a failed server is replaced, in ms. */
const LISTEN_AGAIN = 50;

type Server = Deno.HttpServer<Deno.NetAddr>;
type Info = Deno.ServeHandlerInfo<Deno.NetAddr>;

/**
 * The client of a request. Its address is read only when needed, as that is slow. Deno knows it until the request is
 * answered.
 */
class DenoPeer implements Peer {
  /** Released when the address is read. Otherwise a WebSocket would keep its request in memory. */
  #info: Info | undefined;
  #address = "";

  constructor(info: Info) {
    this.#info = info;
  }

  get address(): string {
    if (this.#info !== undefined) {
      try {
        const { hostname, port } = this.#info.remoteAddr;
        this.#address = hostPort(hostname, port);
      } catch {
        // The request is already answered.
      }
      this.#info = undefined;
    }
    return this.#address;
  }
}

class DenoHost implements Host {
  addresses: readonly string[] = [];
  readonly #clock: Clock;
  readonly #maxMessage: number;
  readonly #report: Report;
  readonly #mounts: ProtocolRouter;
  readonly #end = new AbortController();
  readonly #sockets = new Set<WebMessageSocket>();
  #server: Server | undefined;
  #requests = 0;
  #draining = false;
  /** Requests that arrived while draining. */
  #late = 0;
  #idle: (() => void) | undefined;

  #shut = false;
  readonly #over = () => {
    this.#requests--;
    this.#checkIdle();
  };

  constructor(options: {
    readonly clock: Clock;
    readonly maxMessage: number;
    readonly report: Report;
    readonly onUnserved: HostOptions["onUnserved"];
  }) {
    this.#mounts = new ProtocolRouter({ onUnserved: options.onUnserved });
    this.#report = options.report;
    this.#clock = options.clock;
    this.#maxMessage = options.maxMessage;
  }

  /** Aborted when the host is disposed. */
  get ended(): AbortSignal {
    return this.#end.signal;
  }

  /**
   * Uses a server, and starts another one on the same port if it fails. `Deno.serve` ends when it cannot accept a
   * connection, for example with too many open files.
   */
  listensOn(server: Server, listen: (port: number) => Server): void {
    this.#server = server;
    const { hostname, port } = server.addr;
    this.addresses = [hostPort(hostname, port)];
    server.finished.catch((error) => {
      if (this.#ended) return;
      this.#report(`cannot accept connections on ${this.addresses[0]}; trying again`, error);
      // While the port is closed, only this timer keeps the process alive.
      const later = (): void => void this.#clock.after(LISTEN_AGAIN, again, { background: false });
      const again = () => {
        if (this.#ended) return;
        try {
          this.listensOn(listen(port), listen);
        } catch {
          later();
        }
      };
      later();
    });
  }

  /** Whether the port is closed or closing. */
  get #ended(): boolean {
    return this.#shut || this.#end.signal.aborted;
  }

  mount(protocol: Protocol): Disposable {
    return this.#mounts.mount(protocol);
  }

  answer(web: Request, info: Info): Promise<Response> | Response {
    const request = new DenoRequest(web);
    if (this.#draining) {
      this.#late++;
      return toResponse(draining(request));
    }
    const peer = new DenoPeer(info);
    if (asksForSocket(request)) {
      const found = this.#mounts.socket(request);
      if ("refusal" in found) return toResponse(found.refusal);
      // Read the address now: after the upgrade, Deno no longer knows it.
      void peer.address;
      return this.#upgrade(web, found.protocol, peer);
    }
    const protocol = this.#mounts.http(request);
    if (protocol === undefined) return toResponse(this.#mounts.notFound(request));
    this.#requests++;
    if (protocol.answer === undefined) return this.#fetched(protocol, { request, info, peer });
    try {
      const answer = protocol.answer(request, peer);
      return isPromise(answer)
        ? answer.then((bare) => this.#sent(bare, info)).catch((error) => {
          this.#over();
          return this.#broken(error, { protocol, request });
        })
        : this.#sent(answer, info);
    } catch (error) {
      this.#over();
      return this.#broken(error, { protocol, request });
    }
  }

  async #fetched(
    protocol: FetchProtocol,
    { request, info, peer }: {
      readonly request: DenoRequest;
      readonly info: Info;
      readonly peer: Peer;
    },
  ): Promise<Response> {
    info.completed.then(this.#over, this.#over);
    try {
      return await protocol.fetch(request.forFetch, peer);
    } catch (error) {
      return this.#broken(error, { protocol, request });
    }
  }

  /** Returns the response when a protocol throws. */
  #broken(error: unknown, about: { readonly protocol: Protocol; readonly request: RequestHead }): Response {
    return toResponse(broken(error, { report: this.#report, ...about }));
  }

  /**
   * Converts the protocol's answer to a `Response`. A streamed response counts as running until it is sent. For others,
   * the server's shutdown waits.
   */
  #sent(answer: BareAnswer, info: Info): Response {
    const response = responseOf(answer);
    if (answer.body instanceof ReadableStream) info.completed.then(this.#over, this.#over);
    else this.#over();
    return response;
  }

  #upgrade(request: Request, protocol: SocketProtocol, peer: Peer): Response {
    let upgraded: Deno.WebSocketUpgrade;
    try {
      // `protocol` is not passed: Deno refuses offers that are joined without a space, as npm `ws` sends them. 0: no
      // pings, muon sends its own.
      upgraded = Deno.upgradeWebSocket(request, { idleTimeout: 0 });
    } catch (error) {
      return new Response(`Cannot upgrade to a WebSocket: ${(error as Error).message}`, { status: 400 });
    }
    const { socket, response } = upgraded;
    if (protocol.subprotocol !== "") response.headers.set("sec-websocket-protocol", protocol.subprotocol);
    const accepted = new WebMessageSocket(socket, {
      protocol: protocol.subprotocol,
      text: protocol.text,
      maxMessage: this.#maxMessage,
      clock: this.#clock,
      endOfTurn,
      // Deno cannot close a socket at once: a peer that does not read gets the close frame after what is buffered.
      terminate: () => {
        if (socket.readyState <= WebSocket.OPEN) socket.close(1011, "terminated");
        this.#forget(accepted);
      },
    });
    this.#sockets.add(accepted);
    socket.addEventListener("open", () => protocol.socket(accepted, peer));
    socket.addEventListener("close", () => this.#forget(accepted));
    return response;
  }

  #forget(socket: WebMessageSocket): void {
    this.#sockets.delete(socket);
    this.#checkIdle();
  }

  #checkIdle(): void {
    if (this.#requests === 0 && this.#sockets.size === 0) this.#idle?.();
  }

  /**
   * `Deno.serve` cannot close its port and keep its WebSockets, as `shutdown` closes them. So the port stays open while
   * they finish, and new requests get status 503. The port closes when all are done.
   */
  async drain(signal: AbortSignal): Promise<void> {
    this.#draining = true;
    await lateRequests(() => this.#late, { clock: this.#clock, signal });
    await new Promise<void>((resolve) => {
      this.#idle = resolve;
      signal.addEventListener("abort", () => resolve(), { once: true });
      if (signal.aborted) resolve();
      this.#checkIdle();
    });
    if (this.#requests === 0 && this.#sockets.size === 0) {
      this.#shut = true;
      await this.#server!.shutdown();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#draining = true;
    for (const socket of this.#sockets) socket.terminate();
    // Aborting a server that was shut down throws from an event listener, where nobody can catch it.
    if (!this.#shut) this.#end.abort();
    await this.#server!.finished.catch(() => {}); // It may have failed before.
  }
}
