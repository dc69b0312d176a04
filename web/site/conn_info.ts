/**
 * Tells the middleware of a site who has sent a request.
 *
 * @module
 */

import type { Peer } from "../../runtime/system/host.ts";
import { ipOf } from "../access/client_address.ts";

/** The client of a request, in the form of Hono's helper `getConnInfo`. */
export interface ConnInfo {
  /** The client. It has no members if the platform does not tell its address. */
  remote: {
    /** Its IP address. */
    address?: string;
    /** The version of that address. */
    addressType?: "IPv4" | "IPv6";
  };
}

/** The key in `c.env` of the client's address behind trusted proxies. */
const CLIENT = Symbol.for("muon.web.client");

/**
 * Returns the client of a request to a site, on every runtime and at every door. With `trustedProxies`, that is the client
 * which the outermost proxy has seen.
 *
 * @example
 * ```ts
 * app.use("/admin/*", ipRestriction(getConnInfo, { allowList: ["10.0.0.0/8"] }));
 * ```
 */
export function getConnInfo(context: { readonly env: unknown }): ConnInfo {
  const env = context.env as { readonly [CLIENT]?: string; readonly peer?: Peer } | undefined;
  const address = ipOf(env?.[CLIENT] ?? "") ?? ipOf(env?.peer?.address ?? "");
  return { remote: address === undefined ? {} : { address, addressType: familyOf(address) } };
}

/** Returns the `c.env` of a request, with the values for {@link getConnInfo}. `forwarded` is what trusted proxies report. */
export function siteBindings(
  peer: Peer,
  stopping: AbortSignal,
  forwarded: string | undefined,
): Record<string | symbol, unknown> {
  return { peer, stopping, [CLIENT]: forwarded ?? peer.address };
}

/**
 * Returns the values of `c.env` for Hono's helpers `getConnInfo` of Bun and Deno, where the runtime does not give them. Those
 * helpers report the connection, as they do without muon.
 */
export function connectionBindings(peer: Peer): object {
  const address = ipOf(peer.address);
  const digits = /^(?:\[.*\]|[^:]*):(\d+)$/.exec(peer.address)?.[1];
  const port = digits === undefined ? undefined : Number(digits);
  return {
    remoteAddr: { transport: "tcp", hostname: address, port },
    requestIP: () => address === undefined ? null : { address, family: familyOf(address), port },
  };
}

function familyOf(address: string): "IPv4" | "IPv6" {
  return address.includes(":") ? "IPv6" : "IPv4";
}
