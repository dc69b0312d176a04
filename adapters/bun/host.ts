/**
 * Bun's own server as a {@link Host}.
 *
 * @module
 */

import process from "node:process";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { BareSignal, Host, Peer } from "../../runtime/base/http/host.ts";
import type { SiteHostOptions } from "../../runtime/base/http/native_server.ts";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { hostPort, listenError } from "../web/address.ts";
import { LONGEST_HEAD } from "../web/bounds.ts";
import { GracefulStop } from "../web/graceful_stop.ts";
import { RuntimeHost, type SocketUpgrade } from "../web/runtime_host.ts";
import { bun, type BunServer } from "./api.ts";
import { isLastUpload, serveLastUpload } from "./last_upload.ts";
import type { BunSite } from "./site.ts";
import { BunSockets, OpeningSocket } from "./sockets.ts";
import { WebRequest } from "../web/web_request.ts";

/** How long an idle HTTP connection is kept, in s. This is Bun's maximum. Go's client closes its own after 90 s. */
const KEEP_ALIVE = 255;

/** Whether this version of Bun loses an error response that is sent while the client is still uploading. */
const LOSES_EARLY_RESPONSES = bun.version.startsWith("1.4.");

type Server = BunServer<unknown>;

/**
 * Listens with `Bun.serve`.
 *
 * @throws {TypeError} If client certificates are required: Bun checks them, but does not report whose they are.
 * @throws {Error} If it cannot listen on the address. The message names the address and says what to do.
 */
export async function serveBun(
  options: SiteHostOptions,
  { clock }: { readonly clock: Clock },
): Promise<Host> {
  if (options.tls?.clientCa !== undefined) {
    throw new TypeError(
      "Bun.serve does not say whose a client certificate is: serve with the net host (serveNet)",
    );
  }
  return new BunHost(options, { clock, Site: options.native && (await import("./site.ts")).BunSite });
}

class BunHost extends RuntimeHost {
  readonly addresses: readonly string[];
  protected readonly stop: GracefulStop;
  readonly #sockets: BunSockets;
  readonly #server: Server;
  readonly #site: BunSite | undefined;

  constructor(
    options: SiteHostOptions,
    { clock, Site }: { readonly clock: Clock; readonly Site: typeof BunSite | undefined },
  ) {
    const { native, exposed, maxMessage = LIMITS.maxMessage } = options;
    const refusesWhileDraining = exposed !== true && native === undefined;
    super(options, { clock, refusesWhileDraining });
    this.stop = new GracefulStop({
      // A port that refuses requests has waited already.
      waitsForPause: refusesWhileDraining ? false : undefined,
      closePort: () => void this.#server.stop(false),
      isIdle: () => {
        // Close the application's WebSockets at each check, because a request that was still running may have opened a
        // new socket.
        this.#sockets.closeAppSockets();
        return this.#server.pendingRequests + this.#server.pendingWebSockets === 0;
      },
    });
    if (native !== undefined) allowLongHeads();
    this.#sockets = new BunSockets(native && (native.websocket ?? {}), maxMessage);
    this.#server = this.#listen(options);
    this.#site = Site && new Site(this.#server, (request, how) => this.upgrade(request, how));
    this.addresses = [hostPort(this.#server.address.address, this.#server.address.port)];
  }

  /** Loading `node:http` is slow, so it waits until the service is registered. */
  started(): void {
    allowLongHeads();
  }

  protected async close(): Promise<void> {
    const stopped = this.#server.stop(true);
    // Do not wait for a site: the connections close at once, but on Bun 1.4 the promise would also wait for a route
    // that never responds.
    if (this.#site === undefined) await stopped;
  }

  protected upgrade(request: Request, how: SocketUpgrade): Response {
    return this.#server.upgrade(request, { headers: how.headers, data: new OpeningSocket(how) })
      ? new Response(null, { status: 101 })
      : new Response("Cannot upgrade to a WebSocket", { status: 400 });
  }

  #listen({ hostname = "127.0.0.1", port = 0, tls, native }: SiteHostOptions): Server {
    const siteSettings = Object.entries(native?.bun ?? {}).filter(([, value]) => value !== undefined);
    try {
      return bun.serve<unknown>({
        hostname,
        port,
        // By default, Bun shares the port between the workers of node:cluster.
        reusePort: false,
        idleTimeout: KEEP_ALIVE,
        // The protocol limits the size of bodies.
        maxRequestBodySize: Number.MAX_SAFE_INTEGER,
        // In development mode, Bun would show errors and their source code to clients.
        development: false,
        ...(tls === undefined ? {} : { tls: { cert: tls.cert, key: tls.key } }),
        ...Object.fromEntries(siteSettings),
        fetch: (request) => this.#answer(request),
        websocket: this.#sockets.handler,
      });
    } catch (error) {
      throw listenError(hostPort(hostname, port), error);
    }
  }

  #answer(web: Request): Promise<Response> | Response {
    const server = this.#server;
    const peer = this.#site?.peerOf(web) ?? new BunPeer(web, server);
    const connection = this.#site?.connectionOf(web);
    // A site gets a copy of its request only where that is needed.
    if ((connection === undefined || LOSES_EARLY_RESPONSES) && isLastUpload(web)) {
      const respond = (copy: Request) => this.respond(new BunRequest(copy, server, web), peer, connection);
      return serveLastUpload(web, respond, this.clock);
    }
    return this.respond(new BunRequest(web, server), peer, connection);
  }
}

/**
 * Makes Bun accept request headers as long as muon's other hosts do, instead of 16 KiB. The limit applies to the
 * whole process, and only `node:http` can set it.
 */
function allowLongHeads(): void {
  const http = process.getBuiltinModule("node:http") as { maxHeaderSize: number };
  http.maxHeaderSize = Math.max(http.maxHeaderSize, LONGEST_HEAD);
}

/**
 * The client of a request. Its address is read only when needed, as that is slow. Bun knows it until the request is
 * answered.
 */
class BunPeer implements Peer {
  /** Released when the address is read. Otherwise a WebSocket would keep its request in memory. */
  #request: Request | undefined;
  readonly #server: Server;
  readonly #hasUserAgent: boolean;
  #address = "";

  constructor(request: Request, server: Server) {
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
  readonly #server: Server;
  readonly #original: Request;

  /** @param original The request that the server knows, if `request` is a copy. */
  constructor(request: Request, server: Server, original: Request = request) {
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
  override lasts(): void {
    this.#server.timeout(this.#original, 0);
  }
}
