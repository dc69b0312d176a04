/**
 * What a site with `server: "native"` and the runtime's server know of each other.
 *
 * @module
 */

import type { Limits } from "../model/policy.ts";
import type { Host, HostOptions, MessageSocket } from "./host.ts";
import { StartError } from "./start_error.ts";

/** What a site asks of the runtime's server. */
export interface NativeOptions {
  /** Bun's handler for the WebSockets of the application. */
  readonly websocket: object | undefined;
  /** Further settings of `Bun.serve`. @default {none} */
  readonly bun?: object | undefined;
  /** Whether the site has the handler `proxy`, which needs whole connections for WebSockets. */
  readonly hasProxy: boolean;
}

/** The options of a host that may serve a site. */
export interface SiteHostOptions extends HostOptions {
  /** Selects `Bun.serve` or `Deno.serve`, which give every request to `fetch`. Node ignores it. @default {none} */
  readonly native?: NativeOptions | undefined;
  /**
   * Whether muon's own server begins each request in the async context in which it began to listen. The scopes of a
   * site have the values of the start, and a tracer's span. On Deno, the server always does this.
   *
   * @default {false}
   */
  readonly keepsContext?: boolean;
}

/** A host on the runtime's own server. */
export interface RuntimeHost extends Host {
  /** Whether Deno has given it the address in `DENO_SERVE_ADDRESS`, as far as muon can tell. @default {false} */
  readonly hasServeAddress?: boolean;
}

/** How to accept the WebSocket of a method. Its messages are text. */
export interface SocketAcceptance {
  /** The headers of the response. */
  readonly headers: Headers;
  /** Gets the socket once it is open. */
  readonly open: (socket: MessageSocket) => void;
}

/** What the runtime's server offers for one request. */
export interface NativeConnection {
  /** Adds the values to `c.env` that the runtime would give. `request` is the runtime's request, or a copy of it. */
  addBindings(env: Record<string, unknown>, request: Request): void;
  /** Accepts the request's WebSocket, and returns the response for the runtime. */
  upgrade(how: SocketAcceptance): Response;
  /** Supplies the response that Hono needs, if a route has upgraded its request and returned nothing. @default {none} */
  readonly afterUpgrade?: (response: Promise<Response | undefined>) => Promise<Response | undefined>;
}

/** The settings of `Bun.serve` that muon makes itself, and what a program does instead. */
const OWN_SETTINGS: Readonly<Record<string, string>> = {
  fetch: "use the option app",
  websocket: "use the option websocket",
  hostname: "use --public_address or --api_address",
  port: "use --public_address or --api_address",
  unix: "use --public_address or --api_address",
  reusePort: "only muon's server can share a port",
  tls: "use --tls_cert_file and --tls_key_file",
};

/**
 * Checks that a native site has no setting that only muon's server can follow, or that would replace one of muon's own.
 *
 * @param asked `limits`: only those that the program has set. `others`: whether each such setting is on, by its name.
 * @throws {StartError} If there is such a setting.
 */
export function checkNativeServer(
  { hasProxy, bun = {} }: NativeOptions,
  { runtime, limits, others }: {
    readonly runtime: string;
    readonly limits: Partial<Limits> | undefined;
    readonly others: Readonly<Record<string, boolean | undefined>>;
  },
): void {
  for (const [name, advice] of Object.entries(OWN_SETTINGS)) {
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
