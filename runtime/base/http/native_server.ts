/**
 * The interface between a site with `server: "native"` and the runtime's own HTTP server.
 *
 * @module
 */

import type { Limits } from "../model/policy.ts";
import type { BareHeaders, HostOptions, MessageSocket } from "./host.ts";
import { StartError } from "../system/start_error.ts";

/** The settings that a site passes to the runtime's server. */
export interface NativeOptions {
  /** Bun's handler for the WebSockets of the application. */
  readonly websocket: object | undefined;
  /** Further settings of `Bun.serve`. @default {none} */
  readonly bun?: object | undefined;
  /** Whether the site has a `proxy` handler, which needs access to raw connections for WebSockets. */
  readonly hasProxy: boolean;
}

/** The options of a host that may serve a site. */
export interface SiteHostOptions extends HostOptions {
  /** Selects `Bun.serve` or `Deno.serve`, which pass every request to `fetch`. Node ignores this option. @default {none} */
  readonly native?: NativeOptions | undefined;
  /**
   * Whether muon's own server begins each request in the async context in which the server started to listen. The
   * scopes of a site have the context values from startup, and a tracer's span. On Deno, the server always behaves this
   * way.
   *
   * @default {false}
   */
  readonly keepsContext?: boolean;
}

/** Options for accepting the WebSocket of a method. The socket's messages are text. */
export interface SocketAcceptance {
  /** The headers of the response. */
  readonly headers: Headers;
  /** Called with the socket once it is open. */
  readonly open: (socket: MessageSocket) => void;
}

/** The operations that the runtime's server offers for one request. */
export interface NativeConnection {
  /**
   * Adds to `c.env` the values that the runtime would normally provide. `request` is the runtime's request, or a copy
   * of it.
   */
  addBindings(env: Record<string, unknown>, request: Request): void;
  /**
   * Copies the headers of the runtime's request for faster lookups. Returns `undefined` for any other
   * headers, such as those that a middleware has put in their place. @default {none}
   */
  copyOfHeaders?(headers: Headers): BareHeaders | undefined;
  /** Accepts the request's WebSocket, and returns the response for the runtime. */
  upgrade(acceptance: SocketAcceptance): Response;
  /** Supplies the response that Hono needs, if a route has upgraded its request and returned nothing. @default {none} */
  readonly afterUpgrade?: (response: Promise<Response | undefined>) => Promise<Response | undefined>;
}

/** The settings of `Bun.serve` that muon sets itself, each with advice on what a program should use instead. */
const RESERVED_BUN_SETTINGS: Readonly<Record<string, string>> = {
  fetch: "use the option app",
  websocket: "use the option websocket",
  hostname: "use --public_address or --api_address",
  port: "use --public_address or --api_address",
  unix: "use --public_address or --api_address",
  reusePort: "only muon's server can share a port",
  tls: "use --tls_cert_file and --tls_key_file",
};

/**
 * Checks that a native site has no setting that only muon's server supports, and no setting that would override one
 * that muon sets itself.
 *
 * @param asked `limits`: only the limits that the program has set. `others`: further settings that only muon's server
 *   supports, by name, each with whether it is on.
 * @throws {StartError} If the site has such a setting.
 */
export function checkNativeServer(
  { hasProxy, bun = {} }: NativeOptions,
  { runtime, limits, others }: {
    readonly runtime: string;
    readonly limits: Partial<Limits> | undefined;
    readonly others: Readonly<Record<string, boolean | undefined>>;
  },
): void {
  for (const [name, advice] of Object.entries(RESERVED_BUN_SETTINGS)) {
    if (Reflect.get(bun, name) === undefined) continue;
    throw new StartError(`Option "bun" of defineWeb cannot set ${name}: ${advice}`);
  }
  if (runtime !== "bun" && runtime !== "deno") return;
  const [setting] = Object.entries({
    "the limit maxConnections": Number.isFinite(limits?.maxConnections),
    "the limit headersTimeout": Number.isFinite(limits?.headersTimeout),
    "the handler proxy": hasProxy,
    ...others,
  }).find(([, isSet]) => isSet) ?? [];
  if (setting === undefined) return;
  throw new StartError(
    `The site has server: "native", but only muon's server supports ${setting}: remove one of the two settings`,
  );
}
