/**
 * Tells the addresses of a private network from those of the internet.
 *
 * @module
 */

import { isLoopback } from "./host_port.ts";

/** Matches the private ranges of IPv4 and IPv6, and the shared address space of carriers and clouds. */
export const PRIVATE_ADDRESS: RegExp =
  /^(?:10\.|192\.168\.|172\.(?:1[6-9]|2\d|3[01])\.|100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7])\.|f[cd][\da-f]{2}:)/i;

/**
 * The ranges that are not globally reachable, by IANA's registries of special-purpose addresses. The prefixes with which
 * a translator writes an IPv4 address of the internet, such as `64:ff9b::/96`, are left out.
 */
const UNROUTED_RANGES: readonly RegExp[] = [
  PRIVATE_ADDRESS,
  // Link-local and site-local.
  /^(?:169\.254\.|fe[89a-f][\da-f]:)/i,
  // Reserved: 240.0.0.0/4.
  /^2(?:4\d|5[0-5])\./,
  // For benchmarks.
  /^(?:198\.1[89]\.|2001:2:(?::|0:))/,
  // For documentation.
  /^(?:192\.0\.2\.|198\.51\.100\.|203\.0\.113\.|2001:db8:|3fff:[\da-f]{0,3}:)/i,
  // For the IETF's protocols, except for two anycast addresses.
  /^192\.0\.0\.(?!(?:9|10)$)/,
];

/** Whether the internet does not route an address, which must be in its shortest notation. False for any other text. */
export function isUnrouted(ip: string): boolean {
  return isLoopback(ip) || UNROUTED_RANGES.some((range) => range.test(ip));
}

/**
 * Returns the network that counts as one client, for an address in its shortest notation. For IPv6 this is the /64, because
 * one host can use every address in it.
 */
export function networkOf(ip: string): string {
  if (!ip.includes(":")) return ip;
  const [leadingGroups = [], trailingGroups = []] = ip.split("::").map((part) =>
    part === "" ? [] : part.split(":")
  );
  const zeroGroups = Array.from({ length: 8 - leadingGroups.length - trailingGroups.length }, () => "0");
  return `${[...leadingGroups, ...zeroGroups, ...trailingGroups].slice(0, 4).join(":")}::/64`;
}
