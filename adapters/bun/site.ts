/**
 * What `Bun.serve` offers the application of a site with `server: "native"`. Other hosts do not load this file.
 *
 * @module
 */

import type { Peer } from "../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../runtime/base/http/native_server.ts";
import type { SocketUpgrade } from "../web/runtime_host.ts";
import type { BunServer } from "./api.ts";

type Server = BunServer<unknown>;
type AddBindings = (env: Record<string, unknown>) => void;

/**
 * The methods of Bun's server that are copied to `c.env`. Without muon, `c.env` is the server itself, so applications
 * call these methods there.
 */
const SERVER_METHODS = ["upgrade", "requestIP", "timeout", "publish", "subscriberCount"] as const;

/** Gives a site access to its server. */
export class BunSite {
  readonly #server: Server;
  readonly #upgrade: (request: Request, how: SocketUpgrade) => Response;
  readonly #addBindings: AddBindings;

  /** @param upgrade Accepts the WebSocket of a method. */
  constructor(server: Server, upgrade: (request: Request, how: SocketUpgrade) => Response) {
    this.#server = server;
    this.#upgrade = upgrade;
    this.#addBindings = createBindingsAdder(server);
  }

  /** Returns the client of a request. Its address is read at once, because a site may ask for it after the response. */
  peerOf(request: Request): Peer {
    const clientAddress = this.#server.requestIP(request);
    return { address: clientAddress === null ? "" : addressOf(clientAddress) };
  }

  /** Returns the operations for a request that the server has created. */
  connectionOf(request: Request): NativeConnection {
    const server = this.#server;
    return {
      addBindings: (env, appRequest) =>
        appRequest === request
          ? this.#addBindings(env)
          : createBindingsAdder(serverAcceptingCopies(server, request))(env),
      upgrade: ({ headers, open }) => this.#upgrade(request, { headers, open, text: true }),
      // Treat a request without a client address as upgraded: Bun forgets the address once a request is upgraded or
      // closed.
      afterUpgrade: async (response) =>
        await response ??
          (server.requestIP(request) === null ? new Response(null, { status: 101 }) : undefined),
    };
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
