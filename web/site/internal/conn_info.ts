/**
 * Gives the middleware of a site the address of a request's client.
 *
 * @module
 */

import { type AppRequestState, requestStateOf } from "../../../runtime/service/hono_app.ts";
import type { Peer } from "../../../runtime/base/http/host.ts";
import { unknownAddressError } from "../../../runtime/base/http/peer_address.ts";
import { ipOf } from "../../access/client_address.ts";

/** The client of a request, in the format of Hono's helper `getConnInfo`. */
export interface ConnInfo {
  /** The client. The object is empty if the platform does not report the client's address. */
  remote: {
    /** The client's IP address. */
    address?: string;
    /** The IP version of the address. */
    addressType?: "IPv4" | "IPv6";
  };
}

/** What a site knows about the client of a request. */
export interface ClientState extends AppRequestState {
  /** The client's address: behind trusted proxies, the one that they report. `null` if the site lacks `trustedProxies`. */
  readonly clientAddress: string | null;
}

/**
 * Returns the client of a request to a site, on every runtime and at every entry point. With `trustedProxies`, that is
 * the client which the outermost proxy has seen.
 *
 * @throws {TypeError} If the site lacks `trustedProxies`.
 *
 * @example
 * ```ts
 * app.use("/admin/*", ipRestriction(getConnInfo, { allowList: ["10.0.0.0/8"] }));
 * ```
 */
export function getConnInfo(context: { readonly env: unknown }): ConnInfo {
  if (requestStateOf<ClientState>(context)?.clientAddress === null) throw unknownAddressError("forwarded");
  const address = nearestAddressOf(context);
  return { remote: address === undefined ? {} : { address, addressType: familyOf(address) } };
}

/** Returns the address that trusted proxies report, or else that of the connection, which may be a proxy's. */
export function nearestAddressOf(context: { readonly env: unknown }): string | undefined {
  const peer = (context.env as { readonly peer?: Peer } | undefined)?.peer;
  return ipOf(requestStateOf<ClientState>(context)?.clientAddress ?? "") ?? ipOf(peer?.address ?? "");
}

/**
 * Returns the values of `c.env` that describe a connection: `peer`, and what Hono's own `getConnInfo` helpers for Bun
 * and Deno read. They are frozen, because behind a proxy the requests of many users share a connection.
 */
export function connectionBindings(peer: Peer): object {
  const address = ipOf(peer.address);
  const portText = /^(?:\[.*\]|[^:]*):(\d+)$/.exec(peer.address)?.[1];
  const port = portText === undefined ? undefined : Number(portText);
  return {
    peer: Object.freeze({ address: peer.address, identity: peer.identity }),
    remoteAddr: Object.freeze({ transport: "tcp", hostname: address, port }),
    requestIP: () => address === undefined ? null : { address, family: familyOf(address), port },
  };
}

function familyOf(address: string): "IPv4" | "IPv6" {
  return address.includes(":") ? "IPv6" : "IPv4";
}
