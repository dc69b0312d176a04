/**
 * What `Bun.serve` and `Deno.serve` have in common as a {@link Host}, and when they can be one. muon's net host can do
 * more, but slows down the start.
 *
 * @module
 */

import type {
  BareAnswer,
  Host,
  HostOptions,
  Peer,
  Protocol,
  WebAnswer,
} from "../../runtime/base/http/host.ts";
import type { NativeConnection, SocketAcceptance } from "../../runtime/base/http/native_server.ts";
import {
  asksForSocket,
  draining,
  ProtocolRouter,
  type SiteProtocol,
  toResponse,
} from "../../runtime/base/http/protocol_router.ts";
import { answerOf } from "../../runtime/base/http/web_messages.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import { lateRequests } from "./arrivals.ts";
import type { GracefulStop } from "./graceful_stop.ts";
import { broken, type Report, reporter } from "./report.ts";
import type { WebRequest } from "./web_request.ts";

/**
 * Whether `Deno.serve` and `Bun.serve` support everything that the host options ask for. They cannot send trailers,
 * hand a raw connection to a protocol, renew their certificate, report a client's certificate, limit or renew
 * connections, or leave a shared port. `Deno.serve` silently ignores client certificates.
 */
export function fitsOwnServer(
  { http2, upgrades, exposed, reusePort, tls, connectionTimes }: HostOptions,
): boolean {
  return http2 !== true && upgrades !== true && exposed !== true && reusePort !== true &&
    connectionTimes?.maxConnectionAge === undefined &&
    tls?.clientCa === undefined &&
    tls?.renewable !== true;
}

/** How to accept a WebSocket. */
export interface SocketUpgrade extends SocketAcceptance {
  /** Whether the messages are text instead of bytes. */
  readonly text: boolean;
}

/** Passes the requests of the runtime's server to the mounted protocols. */
export abstract class RuntimeHost implements Host {
  abstract readonly addresses: readonly string[];
  /** Serves the requests that arrive during a stop, and closes the port. @default {the subclass closes the port} */
  protected abstract readonly stop: GracefulStop | undefined;
  protected readonly clock: Clock;
  /** How many requests a drain must wait for. This class counts those whose bare answer is not ready. */
  protected runningRequests = 0;
  readonly #router: ProtocolRouter;
  readonly #report: Report;
  readonly #refusesWhileDraining: boolean;
  #isDraining = false;
  #refusedRequests = 0;

  /** @param how `refusesWhileDraining`: whether requests get status 503 during a drain, instead of being served. */
  constructor(options: HostOptions, how: { readonly clock: Clock; readonly refusesWhileDraining: boolean }) {
    this.clock = how.clock;
    this.#router = new ProtocolRouter(options);
    this.#report = reporter(options);
    this.#refusesWhileDraining = how.refusesWhileDraining;
  }

  mount(protocol: Protocol): Disposable {
    return this.#router.mount(protocol);
  }

  async handOver(signal: AbortSignal, isBrief?: boolean): Promise<void> {
    await this.stop?.handOver(signal, isBrief);
  }

  async drain(signal: AbortSignal): Promise<void> {
    this.#isDraining = true;
    if (this.#refusesWhileDraining) {
      await lateRequests(() => this.#refusedRequests, { clock: this.clock, signal });
    }
    await this.stop?.drain(signal);
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#isDraining = true;
    return this.close();
  }

  /** Closes the port and all connections at once. */
  protected abstract close(): Promise<void>;

  /** Accepts the WebSocket of a request, and returns the response for the runtime. */
  protected abstract upgrade(request: Request, how: SocketUpgrade): Response;

  /**
   * Responds to a request.
   *
   * @param connection Set for a site with `server: "native"`. Such a site gets the runtime's `Request`, and accepts its
   *   WebSockets itself.
   */
  protected respond(
    request: WebRequest,
    peer: Peer,
    connection?: NativeConnection,
  ): Promise<Response> | Response {
    if (!this.#isDraining) {
      if (connection === undefined && asksForSocket(request)) return this.#openSocket(request, peer);
    } else if (this.#refusesWhileDraining) {
      this.#refusedRequests++;
      return toResponse(draining(request));
    }
    return this.stop?.arrivesLate()
      ? this.stop.serveLate(request, () => this.#serve(request, peer, connection))
      : this.#serve(request, peer, connection);
  }

  /** The address is read here, because the runtime forgets it at the upgrade. */
  #openSocket(request: WebRequest, { address }: Peer): Response {
    const found = this.#router.socket(request);
    if ("refusal" in found) return toResponse(found.refusal);
    const { protocol } = found;
    return this.upgrade(request.web, {
      headers: new Headers(
        protocol.subprotocol === "" ? {} : { "sec-websocket-protocol": protocol.subprotocol },
      ),
      text: protocol.text === true,
      open: (socket) => protocol.socket(socket, { address }),
    });
  }

  #serve(request: WebRequest, peer: Peer, connection?: NativeConnection): Promise<Response> | Response {
    const protocol = this.#router.http(request);
    if (protocol === undefined) return toResponse(this.#router.notFound(request));
    if (connection !== undefined || protocol.answer === undefined) {
      return this.#fetch(protocol, { request, peer, connection });
    }
    try {
      const answer = protocol.answer(request, peer);
      return isPromise(answer) ? this.#whenAnswered(answer, protocol, request) : responseTo(request, answer);
    } catch (error) {
      return this.#failed(error, protocol, request);
    }
  }

  async #fetch(
    protocol: SiteProtocol,
    { request, peer, connection }: {
      readonly request: WebRequest;
      readonly peer: Peer;
      readonly connection: NativeConnection | undefined;
    },
  ): Promise<Response> {
    try {
      request.lasts();
      if (connection === undefined) return await protocol.fetch!(request.forFetch, peer);
      // Without a `Host` header, Bun's `request.url` is only a path.
      const siteRequest = request.url.startsWith("/") ? request.forFetch : request.web;
      return this.stop!.finish(await protocol.fetch!(siteRequest, peer, connection));
    } catch (error) {
      return this.#failed(error, protocol, request);
    }
  }

  /** This is an async function because Bun accepts only native promises, and tracers replace the global `Promise`. */
  async #whenAnswered(
    answer: Promise<BareAnswer | WebAnswer>,
    protocol: Protocol,
    request: WebRequest,
  ): Promise<Response> {
    this.runningRequests++;
    try {
      return responseTo(request, await answer);
    } catch (error) {
      return this.#failed(error, protocol, request);
    } finally {
      this.runningRequests--;
    }
  }

  /** Returns the response when a protocol throws. */
  #failed(error: unknown, protocol: Protocol, request: WebRequest): Response {
    return toResponse(broken(error, { report: this.#report, protocol, request }));
  }
}

function responseTo(request: WebRequest, answer: BareAnswer | WebAnswer): Response {
  if (answer.body instanceof ReadableStream) request.lasts();
  return responseOf(answerOf(answer));
}
