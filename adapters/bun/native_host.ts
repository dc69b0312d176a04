/**
 * `Bun.serve` as the host of a site with `server: "native"`.
 *
 * @module
 */

import { LIMITS } from "../../runtime/model/policy.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import type { NativeConnection, SiteHostOptions } from "../../runtime/system/native_server.ts";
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

/** Without muon, `c.env` is the server, so applications call these methods on it. */
const METHODS = ["upgrade", "requestIP", "timeout", "publish", "subscriberCount"] as const;

/** Whether Bun loses a refusal that is sent while the client still uploads. */
const RESETS_UPLOADS = bun.version.startsWith("1.4.");

/** Listens with `Bun.serve`. */
export class BunNativeHost extends NativeHost {
  readonly addresses: readonly string[];
  protected readonly stop: GracefulStop = new GracefulStop({
    closePort: () => void this.#server.stop(false),
    isIdle: () => {
      // A request that was running may have opened a further socket.
      this.#sockets.closeThoseOfApp();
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
    const settings = Object.entries(options.native?.bun ?? {}).filter(([, value]) => value !== undefined);
    this.#server = listenWithBun(options, {
      // Otherwise Bun shows errors to clients, with their source code.
      development: false,
      ...Object.fromEntries(settings),
      fetch: (request) => this.#fetch(request),
      websocket: this.#sockets.handler,
    });
    this.#addBindings = bindingsOf(this.#server);
    this.addresses = [hostPort(this.#server.address.address, this.#server.address.port)];
  }

  [Symbol.asyncDispose](): Promise<void> {
    // The connections close at once. On Bun 1.4, the promise would also wait for a route that never responds.
    void this.#server.stop(true);
    return Promise.resolve();
  }

  #fetch(request: Request): Promise<Response> {
    const server = this.#server;
    // A running request may be silent for longer than an idle connection.
    server.timeout(request, 0);
    const from = server.requestIP(request);
    const connection: NativeConnection = {
      addBindings: (env, given) =>
        given === request ? this.#addBindings(env) : bindingsOf(forCopies(server, request))(env),
      upgrade: ({ headers, open }) =>
        server.upgrade(request, { headers, data: new MethodSocket(headers, open) })
          ? new Response(null, { status: 101 })
          : new Response("Cannot upgrade to a WebSocket", { status: 400 }),
      // Bun forgets the client of a request that is upgraded or closed.
      afterUpgrade: async (response) =>
        await response ??
          (server.requestIP(request) === null ? new Response(null, { status: 101 }) : undefined),
    };
    // Without the header `Host`, the URL is only a path.
    const whole = request.url.startsWith("/") ? new WebRequest(request).forFetch : request;
    const peer = { address: from === null ? "" : addressOf(from) };
    return RESETS_UPLOADS && isLastUpload(whole)
      ? serveLastUpload(whole, (copy) => this.respond(copy, peer, connection), this.#clock)
      : this.respond(whole, peer, connection);
  }
}

function bindingsOf(server: Server): AddBindings {
  const [upgrade, requestIP, timeout, publish, subscriberCount] = METHODS.map((name) =>
    Reflect.get(server, name).bind(server)
  );
  // Assignments by name cost much less than `Object.assign`.
  return (env) => {
    env.server = server;
    env.upgrade = upgrade;
    env.requestIP = requestIP;
    env.timeout = timeout;
    env.publish = publish;
    env.subscriberCount = subscriberCount;
  };
}

/** As `hostPort`, which costs more so that a lasting address takes less memory. */
function addressOf({ address, port }: Server["address"]): string {
  return address.includes(":") ? `[${address}]:${port}` : `${address}:${port}`;
}

/** Bun knows only its own request. Returns a server that also takes the copy that muon has made. */
function forCopies(server: Server, original: Request): Server {
  return new Proxy(server, {
    get(_, name): unknown {
      const member: unknown = Reflect.get(server, name);
      if (typeof member !== "function") return member;
      return (...given: unknown[]): unknown =>
        member.apply(
          server,
          name !== "fetch" && given[0] instanceof Request ? given.with(0, original) : given,
        );
    },
  });
}
