/**
 * `Bun.serve` as the host of a site with `server: "native"`.
 *
 * @module
 */

import { LIMITS } from "../../runtime/base/model/policy.ts";
import type { Clock } from "../../runtime/base/system/clock.ts";
import type { NativeConnection, SiteHostOptions } from "../../runtime/base/http/native_server.ts";
import { hostPort } from "../web/address.ts";
import { GracefulStop } from "../web/graceful_stop.ts";
import { NativeHost } from "../web/native_host.ts";
import { WebRequest } from "../web/web_request.ts";
import { bun, type BunServer } from "./api.ts";
import { allowLongHeads, listenWithBun } from "./host.ts";
import { isLastUpload, serveLastUpload } from "./last_upload.ts";
import { MethodSocket, SiteSockets } from "./site_sockets.ts";

type Server = BunServer<unknown>;
type AddBindings = (env: Record<string, unknown>) => void;

/**
 * The methods of Bun's server that are copied to `c.env`. Without muon, `c.env` is the server itself, so applications
 * call these methods there.
 */
const SERVER_METHODS = ["upgrade", "requestIP", "timeout", "publish", "subscriberCount"] as const;

/** Whether this version of Bun loses an error response that is sent while the client is still uploading. */
const LOSES_EARLY_RESPONSES = bun.version.startsWith("1.4.");

/** Listens with `Bun.serve`. */
export class BunNativeHost extends NativeHost {
  readonly addresses: readonly string[];
  protected readonly stop: GracefulStop = new GracefulStop({
    closePort: () => void this.#server.stop(false),
    isIdle: () => {
      // Close the application's WebSockets at each check, because a request that was still running may have opened a
      // new socket.
      this.#sockets.closeAppSockets();
      return this.#server.pendingRequests + this.#server.pendingWebSockets === 0;
    },
  });
  readonly #clock: Clock;
  readonly #server: Server;
  readonly #sockets: SiteSockets;
  readonly #addBindings: AddBindings;

  /** @throws {Error} If it cannot listen on the address. */
  constructor(options: SiteHostOptions, clock: Clock) {
    super(options);
    allowLongHeads();
    this.#clock = clock;
    this.#sockets = new SiteSockets(options.native?.websocket ?? {}, options.maxMessage ?? LIMITS.maxMessage);
    const nativeSettings = Object.entries(options.native?.bun ?? {}).filter(([, value]) =>
      value !== undefined
    );
    this.#server = listenWithBun(options, {
      // In development mode, Bun would show errors and their source code to clients.
      development: false,
      ...Object.fromEntries(nativeSettings),
      fetch: (request) => this.#handleRequest(request),
      websocket: this.#sockets.handler,
    });
    this.#addBindings = createBindingsAdder(this.#server);
    this.addresses = [hostPort(this.#server.address.address, this.#server.address.port)];
  }

  [Symbol.asyncDispose](): Promise<void> {
    // Do not wait for `stop`: the connections close at once, but on Bun 1.4 its promise would also wait for a route
    // that never responds.
    void this.#server.stop(true);
    return Promise.resolve();
  }

  #handleRequest(request: Request): Promise<Response> {
    const server = this.#server;
    // Turn off Bun's idle timeout for this request, because a running request may send nothing for longer than an idle
    // connection is allowed to.
    server.timeout(request, 0);
    const clientAddress = server.requestIP(request);
    const connection: NativeConnection = {
      addBindings: (env, appRequest) =>
        appRequest === request
          ? this.#addBindings(env)
          : createBindingsAdder(serverAcceptingCopies(server, request))(env),
      upgrade: ({ headers, open }) =>
        server.upgrade(request, { headers, data: new MethodSocket(headers, open) })
          ? new Response(null, { status: 101 })
          : new Response("Cannot upgrade to a WebSocket", { status: 400 }),
      // Treat a request without a client address as upgraded: Bun forgets the address once a request is upgraded or
      // closed.
      afterUpgrade: async (response) =>
        await response ??
          (server.requestIP(request) === null ? new Response(null, { status: 101 }) : undefined),
    };
    // Rebuild the request with an absolute URL if needed: without a `Host` header, Bun's `request.url` is only a path.
    const absoluteRequest = request.url.startsWith("/") ? new WebRequest(request).forFetch : request;
    const peer = { address: clientAddress === null ? "" : addressOf(clientAddress) };
    return LOSES_EARLY_RESPONSES && isLastUpload(absoluteRequest)
      ? serveLastUpload(absoluteRequest, (copy) => this.respond(copy, peer, connection), this.#clock)
      : this.respond(absoluteRequest, peer, connection);
  }
}

function createBindingsAdder(server: Server): AddBindings {
  const [upgrade, requestIP, timeout, publish, subscriberCount] = SERVER_METHODS.map((name) =>
    Reflect.get(server, name).bind(server)
  );
  // Assign each property by name, because that is much faster than `Object.assign`.
  return (env) => {
    env.server = server;
    env.upgrade = upgrade;
    env.requestIP = requestIP;
    env.timeout = timeout;
    env.publish = publish;
    env.subscriberCount = subscriberCount;
  };
}

/**
 * Formats `host:port` like `hostPort`, but faster. `hostPort` does extra work so that a long-lived address string takes
 * less memory.
 */
function addressOf({ address, port }: Server["address"]): string {
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

/**
 * Returns a proxy of the server whose methods accept muon's copy of a request. The proxy passes `original` instead,
 * because Bun recognizes only the request object that it has created.
 */
function serverAcceptingCopies(server: Server, original: Request): Server {
  return new Proxy(server, {
    get(_, name): unknown {
      const member: unknown = Reflect.get(server, name);
      if (typeof member !== "function") return member;
      return (...args: unknown[]): unknown =>
        member.apply(
          server,
          name !== "fetch" && args[0] instanceof Request ? args.with(0, original) : args,
        );
    },
  });
}
