/**
 * Extracts the IP address from the address of a peer. A peer's address includes a port, except on workerd.
 *
 * @module
 */

import type { Peer } from "./host.ts";

/**
 * Matches an address with a port. An IPv6 address must be in brackets, because otherwise its last group would be
 * mistaken for a port.
 */
const ADDRESS_WITH_PORT = /^(?:\[(.+)\]|([^:]+)):\d+$/;

/**
 * Returns the address of a peer without the port, which changes with each connection. The result is the same on every
 * runtime. Behind a proxy, the result is the proxy's address.
 *
 * @example
 * ```ts
 * ipOf({ address: "[2001:db8::1]:50312" }); // "2001:db8::1"
 * ```
 */
export function ipOf({ address }: Pick<Peer, "address">): string {
  const [, inBrackets, withoutBrackets] = ADDRESS_WITH_PORT.exec(address) ?? [];
  return inBrackets ?? withoutBrackets ?? address;
}

/**
 * Returns the IP address of the client that has sent a request, at any entry point. Behind proxies, set
 * `trustedProxies`. A caller that can reach the service's own port can claim any address.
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
