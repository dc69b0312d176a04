/**
 * Bun's own server as a {@link Host}.
 *
 * @module
 */

import process from "node:process";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { looseText, utf8 } from "../../runtime/base/util/bytes.ts";
import type {
  BareAnswer,
  BareSignal,
  Host,
  HostOptions,
  MessageSocket,
  Peer,
  Protocol,
  RequestHead,
} from "../../runtime/base/http/host.ts";
import {
  asksForSocket,
  draining,
  ProtocolRouter,
  type SocketProtocol,
  toResponse,
} from "../../runtime/base/http/protocol_router.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { isBunBefore } from "../machine/old_bun.ts";
import { hostPort, listenError } from "../web/address.ts";
import { EventSocket } from "../web/event_socket.ts";
import { LONGEST_HEAD } from "../web/bounds.ts";
import { GracefulStop } from "../web/graceful_stop.ts";
import { lateRequests } from "../web/late_requests.ts";
import { broken, type Report, reporter } from "../web/report.ts";
import { bun, type BunServeOptions, type BunServer, type BunServerSocket } from "./api.ts";
import { isLastUpload, serveLastUpload } from "./last_upload.ts";
import { WebRequest } from "../web/web_request.ts";

/** How long an idle HTTP connection is kept, in s. This is Bun's maximum. Go's client closes its own after 90 s. */
const KEEP_ALIVE = 255;
/** Bun 1.4.0 can stop writing a large message that is sent during its drain event. */
const DEFERS_DRAIN = isBunBefore("1.4.1");

/** Data of a WebSocket: first its protocol and peer, then the open socket. */
type Data = { readonly protocol: SocketProtocol; readonly peer: Peer } | BunSocket;
type NativeSocket = BunServerSocket<unknown>;

/**
 * Listens with `Bun.serve`.
 *
 * @throws {TypeError} If client certificates are required: Bun checks them, but does not report whose they are.
 * @throws {Error} If it cannot listen on the address. The message names the address and says what to do.
 */
export function serveBun(options: HostOptions, { clock }: { readonly clock: Clock }): Host {
  const { tls, maxMessage = LIMITS.maxMessage } = options;
  if (tls?.clientCa !== undefined) {
    throw new TypeError(
      "Bun.serve does not say whose a client certificate is: serve with the net host (serveNet)",
    );
  }
  const host = new BunHost(clock, options);
  host.listensOn(listenWithBun<Data>(options, {
    fetch: (request, server) => host.answer(request, server),
    websocket: {
      maxPayloadLength: maxMessage,
      // No idle timeout and no pings: muon sends its own pings.
      idleTimeout: 0,
      sendPings: false,
      // 0: no limit. Bun drops messages beyond a limit. muon's credits keep the buffer small.
      backpressureLimit: 0,
      closeOnBackpressureLimit: false,
      perMessageDeflate: false,
      open: (socket) => {
        const { data } = socket;
        if (data instanceof BunSocket) return;
        const opened = socket.data = new BunSocket(socket, data.protocol);
        data.protocol.socket(opened, data.peer);
      },
      message: ({ data }, message) => data instanceof BunSocket && data.receive(message),
      ping: ({ data }) => data instanceof BunSocket && data.countFrame(),
      pong: ({ data }) => data instanceof BunSocket && data.countFrame(),
      drain: ({ data }) => data instanceof BunSocket && data.drained(),
      close: ({ data }, code, reason) => data instanceof BunSocket && data.end(code, reason),
    },
  }));
  return host;
}

/**
 * Starts a server with handlers.
 *
 * @throws {Error} If it cannot listen on the address. The message names the address and says what to do.
 */
export function listenWithBun<T>(
  { hostname = "127.0.0.1", port = 0, tls }: HostOptions,
  handlers: Pick<BunServeOptions<T>, "fetch" | "websocket" | "development">,
): BunServer<T> {
  try {
    return bun.serve<T>({
      hostname,
      port,
      // By default, Bun shares the port between the workers of node:cluster.
      reusePort: false,
      idleTimeout: KEEP_ALIVE,
      // The protocol limits the size of bodies.
      maxRequestBodySize: Number.MAX_SAFE_INTEGER,
      ...(tls === undefined ? {} : { tls: { cert: tls.cert, key: tls.key } }),
      ...handlers,
    });
  } catch (error) {
    throw listenError(hostPort(hostname, port), error);
  }
}

/**
 * Makes Bun accept request headers as long as muon's other hosts do, instead of 16 KiB. The limit applies to the
 * whole process, and only `node:http` can set it.
 */
export function allowLongHeads(): void {
  const http = process.getBuiltinModule("node:http") as { maxHeaderSize: number };
  http.maxHeaderSize = Math.max(http.maxHeaderSize, LONGEST_HEAD);
}

/** A WebSocket that `Bun.serve` accepted. */
export class BunSocket extends EventSocket implements MessageSocket {
  readonly protocol: string;
  readonly copies = true;
  readonly closesEarly = true;
  /** Number of messages, pings and pongs of the client. `undefined`: the application's `idleTimeout` applies instead. */
  received: number | undefined = 0;
  readonly #socket: NativeSocket;
  #open = true;
  /** Whether this end refused a message and is closing. Later messages are ignored. */
  #refused = false;
  /** Whether the sender waits for a drain event. */
  #waits = false;

  readonly #text: boolean;

  constructor(
    socket: NativeSocket,
    { subprotocol, text = false }: Pick<SocketProtocol, "subprotocol" | "text">,
  ) {
    super();
    this.#socket = socket;
    this.protocol = subprotocol;
    this.#text = text;
    socket.binaryType = "uint8array";
  }

  get buffered(): number {
    return this.#open ? this.#socket.getBufferedAmount() : 0;
  }

  send(data: Uint8Array): void {
    if (!this.#open) return;
    const sent = this.#text ? this.#socket.send(looseText(data)) : this.#socket.send(data);
    if (sent < 0) this.#waits = true;
    // There is no limit, so 0 means that the socket is broken but has not reported it yet. Close it: after a lost
    // message, no later one may arrive.
    else if (sent === 0) this.terminate();
  }

  ping(): void {
    if (this.#open) this.#socket.ping();
  }

  close(code = 1000, reason = ""): void {
    if (!this.#open) return;
    this.#open = false;
    this.#socket.close(code, reason);
  }

  terminate(): void {
    if (this.closed) return;
    this.#open = false;
    this.#socket.terminate();
  }

  countFrame(): void {
    if (this.received !== undefined) this.received++;
  }

  receive(message: string | Uint8Array): void {
    this.countFrame();
    if (this.#refused) return;
    if (typeof message === "string" && this.#text) this.tellMessage(utf8(message));
    else if (typeof message === "string") {
      this.#refused = true;
      this.close(1003, "text messages are not taken");
    } else this.tellMessage(message);
  }

  drained(): void {
    if (!this.#waits || this.#socket.getBufferedAmount() > 0) return;
    this.#waits = false;
    if (DEFERS_DRAIN) setImmediate(() => this.#open && this.tellDrain());
    else this.tellDrain();
  }

  end(code: number, reason: string): void {
    this.#open = false;
    this.tellClose(code, reason);
  }
}

/**
 * The client of a request. Its address is read only when needed, as that is slow. Bun knows it until the request is
 * answered.
 */
class BunPeer implements Peer {
  /** Released when the address is read. Otherwise a WebSocket would keep its request in memory. */
  #request: Request | undefined;
  readonly #server: BunServer<Data>;
  readonly #hasUserAgent: boolean;
  #address = "";

  constructor(request: Request, server: BunServer<Data>) {
    this.#request = request;
    this.#server = server;
    this.#hasUserAgent = request.headers.has("user-agent");
  }

  /**
   * Bun does not show whether a request follows, and {@link https://github.com/oven-sh/bun/pull/38128 | cannot hold it}.
   * Browsers, `fetch` and the usual HTTP libraries name themselves, and do not pipeline. Load generators and bare
   * sockets, which may pipeline, do not name themselves.
   */
  get mayPipeline(): boolean {
    return !this.#hasUserAgent;
  }

  get address(): string {
    if (this.#request !== undefined) {
      const from = this.#server.requestIP(this.#request);
      this.#request = undefined;
      if (from !== null) this.#address = hostPort(from.address, from.port);
    }
    return this.#address;
  }
}

/** A request that may take long without its connection being closed as idle. */
class BunRequest extends WebRequest {
  readonly #server: BunServer<Data>;
  readonly #original: Request;

  /** @param original The request that the server knows, if `request` is a copy. */
  constructor(request: Request, server: BunServer<Data>, original: Request = request) {
    super(request);
    this.#original = original;
    this.#server = server;
  }

  /** Handlers that do not respond at once read the signal, so this also lifts the idle timeout. */
  override get signal(): BareSignal {
    this.lasts();
    return super.signal;
  }

  /** Lifts the idle timeout of the connection: a running request may be silent for longer. */
  lasts(): void {
    this.#server.timeout(this.#original, 0);
  }
}

class BunHost implements Host {
  addresses: readonly string[] = [];
  readonly #clock: Clock;
  readonly #mounts: ProtocolRouter;
  #server: BunServer<Data> | undefined;
  readonly #report: Report;
  readonly #isExposed: boolean;
  readonly #stop: GracefulStop;
  #draining = false;
  /** Requests that arrived while draining. */
  #late = 0;

  constructor(clock: Clock, options: HostOptions) {
    this.#clock = clock;
    this.#isExposed = options.exposed === true;
    this.#stop = new GracefulStop({
      // A port that refuses requests has waited already.
      waitsForPause: this.#isExposed ? undefined : false,
      closePort: () => void this.#server!.stop(false),
      isIdle: () => this.#server!.pendingRequests + this.#server!.pendingWebSockets === 0,
    });
    this.#report = reporter(options);
    this.#mounts = new ProtocolRouter({ onUnserved: options.onUnserved });
  }

  listensOn(server: BunServer<Data>): void {
    this.#server = server;
    this.addresses = [hostPort(server.address.address, server.address.port)];
  }

  mount(protocol: Protocol): Disposable {
    return this.#mounts.mount(protocol);
  }

  answer(web: Request, server: BunServer<Data>): Promise<Response> | Response | undefined {
    const request = new BunRequest(web, server);
    const peer = new BunPeer(web, server);
    if (!this.#draining && asksForSocket(request)) return this.#upgrade(request, { peer, server });
    if (!isLastUpload(web)) return this.#respond(request, peer);
    return serveLastUpload(
      web,
      (copy) => this.#respond(new BunRequest(copy, server, web), peer),
      this.#clock,
    );
  }

  #respond(request: BunRequest, peer: BunPeer): Promise<Response> | Response {
    if (this.#draining && !this.#isExposed) {
      this.#late++;
      return toResponse(draining(request));
    }
    return this.#stop.arrivesLate()
      ? this.#stop.serveLate(request, () => this.#serve(request, peer))
      : this.#serve(request, peer);
  }

  #serve(request: BunRequest, peer: BunPeer): Promise<Response> | Response {
    const protocol = this.#mounts.http(request);
    if (protocol === undefined) return toResponse(this.#mounts.notFound(request));
    try {
      if (protocol.answer === undefined) {
        request.lasts();
        const answer = protocol.fetch(request.forFetch, peer);
        return isPromise(answer) ? this.#later(answer, { protocol, request }) : answer;
      }
      const answer = protocol.answer(request, peer);
      return isPromise(answer)
        ? this.#later(answer.then((bare) => sent(bare, request)), { protocol, request })
        : sent(answer, request);
    } catch (error) {
      return this.#broken(error, { protocol, request });
    }
  }

  /**
   * Waits for a response. This is an async function because Bun accepts only native promises, and tracers replace the
   * global `Promise`.
   */
  async #later(
    response: Promise<Response>,
    about: { readonly protocol: Protocol; readonly request: RequestHead },
  ): Promise<Response> {
    try {
      return await response;
    } catch (error) {
      return this.#broken(error, about);
    }
  }

  /** Returns the response when a protocol throws. */
  #broken(error: unknown, about: { readonly protocol: Protocol; readonly request: RequestHead }): Response {
    return toResponse(broken(error, { report: this.#report, ...about }));
  }

  #upgrade(
    request: BunRequest,
    { peer, server }: { readonly peer: BunPeer; readonly server: BunServer<Data> },
  ): Response | undefined {
    const found = this.#mounts.socket(request);
    if ("refusal" in found) return toResponse(found.refusal);
    const { protocol } = found;
    // Read the address now: after the upgrade, Bun no longer knows it.
    const { address } = peer;
    const upgraded = server.upgrade(request.web, {
      data: { protocol, peer: { address } },
      headers: protocol.subprotocol === "" ? {} : { "sec-websocket-protocol": protocol.subprotocol },
    });
    return upgraded ? undefined : new Response("Cannot upgrade to a WebSocket", { status: 400 });
  }

  /** Loading `node:http` is slow, so it waits until the service is registered. */
  started(): void {
    allowLongHeads();
  }

  handOver(signal: AbortSignal, isBrief?: boolean): Promise<void> {
    return this.#stop.handOver(signal, isBrief);
  }

  async drain(signal: AbortSignal): Promise<void> {
    this.#draining = true;
    if (!this.#isExposed) await lateRequests(() => this.#late, { clock: this.#clock, signal });
    await this.#stop.drain(signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#draining = true;
    await this.#server!.stop(true);
  }
}

/** Converts the protocol's answer to a `Response`. */
function sent(answer: BareAnswer, request: BunRequest): Response {
  if (answer.body instanceof ReadableStream) request.lasts();
  return responseOf(answer);
}
