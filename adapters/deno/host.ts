/**
 * Deno's own server as a {@link Host}.
 *
 * @module
 */

import type { Clock } from "../../runtime/base/system/clock.ts";
import { isPromise } from "../../runtime/base/util/async.ts";
import type {
  BareAnswer,
  Host,
  HostOptions,
  Peer,
  Protocol,
  RequestHead,
} from "../../runtime/base/http/host.ts";
import {
  asksForSocket,
  draining,
  type FetchProtocol,
  ProtocolRouter,
  toResponse,
} from "../../runtime/base/http/protocol_router.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import { hostPort } from "../web/address.ts";
import { lateRequests } from "../web/late_requests.ts";
import { broken, type Report, reporter } from "../web/report.ts";
import { DenoListener, type Info } from "./listener.ts";
import { DenoRequest } from "./request.ts";

/**
 * Listens with `Deno.serve`.
 *
 * @throws {TypeError} If client certificates are required: `Deno.serve` would silently ignore that.
 * @throws {Error} If it cannot listen on the address. The message names the address and says what to do.
 */
export function serveDeno(options: HostOptions, { clock }: { readonly clock: Clock }): Host {
  if (options.tls?.clientCa !== undefined) {
    throw new TypeError("Deno.serve cannot check client certificates: serve with the net host (serveNet)");
  }
  return new DenoHost(options, clock);
}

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
  readonly addresses: readonly string[];
  readonly #clock: Clock;
  readonly #report: Report;
  readonly #mounts: ProtocolRouter;
  readonly #listener: DenoListener;
  #requests = 0;
  #draining = false;
  /** Requests that arrived while draining. */
  #late = 0;
  #idle: (() => void) | undefined;

  readonly #over = () => {
    this.#requests--;
    this.#checkIdle();
  };

  constructor(options: HostOptions, clock: Clock) {
    this.#mounts = new ProtocolRouter({ onUnserved: options.onUnserved });
    this.#report = reporter(options);
    this.#clock = clock;
    this.#listener = new DenoListener(options, {
      clock,
      answer: (request, info) => this.answer(request, info),
      socketClosed: () => this.#checkIdle(),
    });
    this.addresses = [this.#listener.address];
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
      return this.#listener.upgrade(web, found.protocol, (socket) => found.protocol.socket(socket, peer));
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

  #checkIdle(): void {
    if (this.#requests === 0 && this.#listener.sockets.size === 0) this.#idle?.();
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
    if (this.#requests === 0 && this.#listener.sockets.size === 0) await this.#listener.shutdown();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#draining = true;
    await this.#listener[Symbol.asyncDispose]();
  }
}
