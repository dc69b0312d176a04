/**
 * Serves a site on the runtime's own server. The site gets the runtime's `Request`, and the runtime gets the site's `Response`.
 *
 * @module
 */

import type { Host, HostOptions, Peer, Protocol, RequestHead } from "../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../runtime/base/http/native_server.ts";
import { ProtocolRouter, type SiteProtocol, toResponse } from "../../runtime/base/http/protocol_router.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import { type GracefulStop, withConnectionClose } from "./graceful_stop.ts";
import { broken, type Report, reporter } from "./report.ts";

/** What `Bun.serve` and `Deno.serve` have in common as the host of a site. */
export abstract class NativeHost implements Host {
  abstract readonly addresses: readonly string[];
  protected abstract readonly stop: GracefulStop;
  readonly #protocolRouter: ProtocolRouter;
  readonly #reportError: Report;

  constructor(options: HostOptions) {
    this.#protocolRouter = new ProtocolRouter(options);
    this.#reportError = reporter(options);
  }

  mount(protocol: Protocol): Disposable {
    return this.#protocolRouter.mount(protocol);
  }

  handOver(signal: AbortSignal, isBrief?: boolean): Promise<void> {
    return this.stop.handOver(signal, isBrief);
  }

  drain(signal: AbortSignal): Promise<void> {
    return this.stop.drain(signal);
  }

  abstract [Symbol.asyncDispose](): Promise<void>;

  /** Responds to a request of the runtime. */
  protected respond(request: Request, peer: Peer, connection: NativeConnection): Promise<Response> {
    const head = new LazyHead(request);
    const serveRequest = (): Promise<Response> =>
      this.#serve(head, (protocol) => protocol.fetch!(request, peer, connection));
    return this.stop.arrivesLate() ? this.stop.serveLate(head, serveRequest) : serveRequest();
  }

  async #serve(
    head: RequestHead,
    fetch: (protocol: SiteProtocol) => Promise<Response> | Response,
  ): Promise<Response> {
    const protocol: SiteProtocol | undefined = this.#protocolRouter.http(head);
    if (protocol === undefined) return toResponse(this.#protocolRouter.notFound(head));
    try {
      const response = await fetch(protocol);
      return this.stop.hasBegun ? withConnectionClose(response) : response;
    } catch (error) {
      return toResponse(broken(error, { report: this.#reportError, protocol, request: head }));
    }
  }
}

/**
 * The head of a request, whose path is parsed only on demand. The path is rarely needed, because a site accepts all
 * paths.
 */
class LazyHead implements RequestHead {
  readonly method: string;
  readonly #url: string;
  readonly #headers: Headers;

  constructor({ method, url, headers }: Request) {
    this.method = method;
    this.#url = url;
    this.#headers = headers;
  }

  get path(): string {
    return pathOfUrl(this.#url);
  }

  header(name: string): string | null {
    return this.#headers.get(name);
  }
}
