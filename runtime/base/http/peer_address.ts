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

/** Why a site does not know the address of a client: a proxy may have `forwarded` it, or it is `missing`. */
export type UnknownAddress = "forwarded" | "missing";

/** The metadata key under which a site passes an {@link UnknownAddress} to the method. */
export const UNKNOWN_ADDRESS = "muon-client-unknown";

/** The cause and the cure for each {@link UnknownAddress}. */
export const UNKNOWN_ADDRESS_TEXTS: Readonly<Record<UnknownAddress, string>> = {
  forwarded:
    "a proxy may be in front: set trustedProxies of defineWeb (--api_trusted_proxies) to the number " +
    "of proxies, or to 0 if clients connect directly",
  missing: "the request has come without an address: call handler(request, { clientAddress }), or " +
    "gateway.fetch(request, { peer })",
};

/** Returns the error for a program that reads an address which is not known. */
export function unknownAddressError(reason: UnknownAddress): TypeError {
  return new TypeError(`The address of the client is not known, because ${UNKNOWN_ADDRESS_TEXTS[reason]}`);
}

/**
 * Returns the IP address of the client that has sent a request, at any entry point. A caller that can reach the
 * service's own port can claim any address.
 *
 * @throws {TypeError} If the site lacks `trustedProxies`, or if another server has passed the request on without an
 *   address.
 *
 * @example
 * ```ts
 * ctx.log.info("a login has failed", { address: clientAddressOf(ctx) });
 * ```
 */
export function clientAddressOf(
  context: { readonly peer: Peer; readonly metadata: { get(key: string): string | undefined } },
): string {
  const unknown = context.metadata.get(UNKNOWN_ADDRESS) as UnknownAddress | undefined;
  if (unknown !== undefined) throw unknownAddressError(unknown);
  return context.metadata.get("muon-client-address") ?? ipOf(context.peer).replace(/^::ffff:(?=\d+\.)/, "");
}
