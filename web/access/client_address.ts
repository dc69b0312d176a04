/**
 * The address of a client, in one form however a socket or a proxy writes it.
 *
 * @module
 */

const IPV4 = /^(?:(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)\.){3}(?:25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)$/;

/**
 * Returns an IP address without port, brackets and zone. IPv6 has its shortest form, and IPv4 within IPv6 becomes IPv4.
 *
 * @returns `undefined` if the text is no IP address.
 *
 * @example
 * ```ts
 * ipOf("[2001:DB8:0::1]:443"); // "2001:db8::1"
 * ```
 */
export function ipOf(address: string): string | undefined {
  const host = /^\[(.*)\](?::\d+)?$/.exec(address)?.[1] ?? /^([^:]*):\d+$/.exec(address)?.[1] ?? address;
  if (IPV4.test(host)) return host;
  const [, plain] = /^([\da-f:.]+)(?:%.*)?$/i.exec(host) ?? [];
  const short = plain && URL.parse(`http://[${plain}]`)?.hostname.slice(1, -1);
  const mapped = /^::ffff:(\w+):(\w+)$/.exec(short ?? "")?.slice(1).map((group) =>
    Number.parseInt(group, 16)
  );
  return mapped?.flatMap((group) => [group >> 8, group & 255]).join(".") ?? short;
}

/** Returns the address of the client that the outermost of some trusted proxies has seen; `undefined` if they report none. */
export function forwardedAddress(
  headers: { get(name: string): string | null },
  trustedProxies: number,
): string | undefined {
  const told = trustedProxies === 0
    ? undefined
    : headers.get("x-forwarded-for")?.split(",").at(-trustedProxies);
  return told ? ipOf(told.trim()) : undefined;
}

/** Returns what counts as one client, for an address of {@link ipOf}: an IPv6 host can use each address of its /64. */
export function networkOf(ip: string): string {
  if (!ip.includes(":")) return ip;
  const [head = [], tail = []] = ip.split("::").map((part) => part === "" ? [] : part.split(":"));
  const zeros = Array.from({ length: 8 - head.length - tail.length }, () => "0");
  return `${[...head, ...zeros, ...tail].slice(0, 4).join(":")}::/64`;
}
