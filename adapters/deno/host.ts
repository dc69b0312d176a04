/**
 * Deno's own server as a {@link Host}.
 *
 * @module
 */

import type { Clock } from "../../runtime/base/system/clock.ts";
import type { Host, Peer } from "../../runtime/base/http/host.ts";
import type { SiteHostOptions } from "../../runtime/base/http/native_server.ts";
import { hostPort } from "../web/address.ts";
import { pollUntil } from "../web/arrivals.ts";
import type { GracefulStop } from "../web/graceful_stop.ts";
import { RuntimeHost, type SocketUpgrade } from "../web/runtime_host.ts";
import { WebRequest } from "../web/web_request.ts";
import { DenoListener, type Info } from "./listener.ts";
import { DenoRequest, mayHaveHttp2Body, withCheckedBody } from "./request.ts";
import { addressOf } from "./serve_address.ts";
import type { DenoSite } from "./site.ts";

/**
 * Listens with `Deno.serve`.
 *
 * @throws {TypeError} If client certificates are required: `Deno.serve` would silently ignore that.
 * @throws {Error} If it cannot listen on the address. The message names the address and says what to do.
 */
export async function serveDeno(
  options: SiteHostOptions,
  { clock }: { readonly clock: Clock },
): Promise<Host> {
  if (options.tls?.clientCa !== undefined) {
    throw new TypeError("Deno.serve cannot check client certificates: serve with the net host (serveNet)");
  }
  return new DenoHost(options, { clock, Site: options.native && (await import("./site.ts")).DenoSite });
}

/**
 * The client of a request. Its address is read only when needed, as that is slow. Deno knows it until the request is
 * answered.
 */
class DenoPeer implements Peer {
  /** Released when the address is read. Otherwise the peer would keep its request in memory. */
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

class DenoHost extends RuntimeHost {
  readonly addresses: readonly string[];
  protected readonly stop: GracefulStop | undefined;
  readonly #listener: DenoListener;
  readonly #site: DenoSite | undefined;

  constructor(
    options: SiteHostOptions,
    { clock, Site }: { readonly clock: Clock; readonly Site: typeof DenoSite | undefined },
  ) {
    super(options, { clock, refusesWhileDraining: Site === undefined });
    this.#listener = new DenoListener(options, {
      clock,
      answer: (request, info) => this.#answer(request, info),
    });
    this.#site = Site && new Site(this.#listener, options);
    this.stop = this.#site?.stop;
    this.addresses = [this.#listener.address];
  }

  /**
   * `Deno.serve` cannot close its port and keep its WebSockets, as `shutdown` closes them. So without a site, the port
   * stays open while they finish, and new requests get status 503. The port closes when all are done.
   */
  override async drain(signal: AbortSignal): Promise<void> {
    await super.drain(signal);
    if (this.#site !== undefined) return;
    const isIdle = (): boolean => this.runningRequests === 0 && this.#listener.sockets.size === 0;
    await pollUntil(isIdle, { signal });
    if (isIdle()) await this.#listener.shutdown();
  }

  protected close(): Promise<void> {
    return this.#listener[Symbol.asyncDispose]();
  }

  protected upgrade(request: Request, how: SocketUpgrade): Response {
    return this.#listener.upgrade(request, how);
  }

  #answer(web: Request, info: Info): Promise<Response> | Response {
    if (this.#site === undefined) {
      return this.respond(new DenoRequest(web, () => this.#countUntilSent(info)), new DenoPeer(info));
    }
    let request = new WebRequest(web);
    if (mayHaveHttp2Body(request)) request = new WebRequest(withCheckedBody(web));
    return this.respond(
      request,
      { address: addressOf(info.remoteAddr) },
      this.#site.accept(request.web, info),
    );
  }

  /** A response that may be streamed counts as running until it is sent. For others, the server's shutdown waits. */
  #countUntilSent({ completed }: Info): void {
    const uncount = (): void => void this.runningRequests--;
    this.runningRequests++;
    completed.then(uncount, uncount);
  }
}
