/**
 * Tells the addresses of a private network from those of the internet.
 *
 * @module
 */

/** Matches the private ranges of IPv4 and IPv6, and the shared address space of carriers and clouds. */
export const PRIVATE_ADDRESS: RegExp =
  /^(?:10\.|192\.168\.|172\.(?:1[6-9]|2\d|3[01])\.|100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7])\.|f[cd][\da-f]{2}:)/i;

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
