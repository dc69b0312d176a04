/**
 * Splits the address of a peer. It has a port, except on workerd.
 *
 * @module
 */

import type { Peer } from "./host.ts";

/** The last group of an IPv6 address without brackets is no port. */
const WITH_PORT = /^(?:\[(.+)\]|([^:]+)):\d+$/;

/**
 * Returns the address of a peer without its port, which changes with each connection. It is the same on every
 * runtime. Behind a proxy, it is the proxy's address.
 *
 * @example
 * ```ts
 * ipOf({ address: "[2001:db8::1]:50312" }); // "2001:db8::1"
 * ```
 */
export function ipOf({ address }: Pick<Peer, "address">): string {
  const [, inBrackets, plain] = WITH_PORT.exec(address) ?? [];
  return inBrackets ?? plain ?? address;
}

/**
 * Returns the IP address of the client that has sent a request, at any door. Behind proxies, set `trustedProxies`. A
 * caller that reaches the service's own port can claim any address.
 *
 * @example
 * ```ts
 * ctx.log.info("a login has failed", { address: clientAddressOf(ctx) });
 * ```
 */
export function clientAddressOf(
  context: { readonly peer: Peer; readonly metadata: { get(key: string): string | undefined } },
): string {
  return context.metadata.get("muon-client-address") ?? ipOf(context.peer).replace(/^::ffff:(?=\d+\.)/, "");
}
