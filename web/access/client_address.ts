/**
 * Normalizes the address of a client, however a socket or a proxy writes it.
 *
 * @module
 */

const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){3}(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$/;

/**
 * Returns an IP address without port, brackets and zone. An IPv6 address gets its shortest notation, and an IPv4-mapped
 * IPv6 address becomes IPv4.
 *
 * @returns `undefined` if the text is not an IP address.
 *
 * @example
 * ```ts
 * ipOf("[2001:DB8:0::1]:443"); // "2001:db8::1"
 * ```
 */
export function ipOf(address: string): string | undefined {
  const host = /^[^:[]*:\d+$/.test(address)
    ? address.slice(0, address.indexOf(":"))
    : /^\[(.*)\](?::\d+)?$/.exec(address)?.[1] ?? address;
  if (IPV4.test(host)) return host;
  const [, withoutZone] = /^([\da-f:.]+)(?:%.*)?$/i.exec(host) ?? [];
  const canonicalIpv6 = withoutZone && URL.parse(`http://[${withoutZone}]`)?.hostname.slice(1, -1);
  const mappedIpv4Groups = /^::ffff:(\w+):(\w+)$/.exec(canonicalIpv6 ?? "")?.slice(1).map((group) =>
    Number.parseInt(group, 16)
  );
  return mappedIpv4Groups?.flatMap((group) => [group >> 8, group & 255]).join(".") ?? canonicalIpv6;
}

/**
 * Returns the client address that the outermost trusted proxy has written into `X-Forwarded-For`; `undefined` if there
 * is none.
 */
export function forwardedAddress(
  headers: { get(name: string): string | null },
  trustedProxies: number,
): string | undefined {
  const reportedAddress = trustedProxies === 0
    ? undefined
    : headers.get("x-forwarded-for")?.split(",").at(-trustedProxies);
  return reportedAddress ? ipOf(reportedAddress.trim()) : undefined;
}
