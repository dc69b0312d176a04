/**
 * Finds out whether a site knows the address of a client. A limit by address must not guess, because behind a proxy all
 * clients would share one limit.
 *
 * @module
 */

import { OptionError } from "../../runtime/config/settings.ts";
import type { Peer } from "../../runtime/base/http/host.ts";
import type { UnknownAddress } from "../../runtime/base/http/peer_address.ts";
import { forwardedAddress } from "./client_address.ts";

/** The headers in which a proxy reports the client's address. */
export const PROXY_HEADERS: readonly string[] = ["forwarded", "x-forwarded-for", "x-real-ip"];

/** @throws {OptionError} If there is a `rate`, and the number of proxies is not known. */
export function checkProxiesForRate(rate: string | undefined, trustedProxies: number | undefined): void {
  if (rate === undefined || trustedProxies !== undefined) return;
  throw new OptionError(
    "rate needs the option trustedProxies (--api_trusted_proxies), because behind a proxy all clients would share " +
      "one limit: set it to the number of proxies in front, or to 0",
    "trustedProxies: 0, or --api_trusted_proxies 0, if clients connect directly",
  );
}

/**
 * Returns why the address of a request's client is not known, or `undefined` if it is known. Without `trustedProxies`
 * it never is, so that a program fails in its first test, and not only behind its proxy.
 */
export function unknownAddressOf(
  headers: { get(name: string): string | null },
  peer: Peer,
  trustedProxies: number | undefined,
): UnknownAddress | undefined {
  if (trustedProxies === undefined) return "forwarded";
  const isMissing = peer.address === "" &&
    forwardedAddress(headers, trustedProxies) === undefined;
  return isMissing ? "missing" : undefined;
}
