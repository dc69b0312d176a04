/**
 * Converts IP addresses between text and bytes. Each address has one canonical format, because memberlist treats a
 * second spelling as an address conflict.
 *
 * @module
 */

import { toHex } from "../../../base/util/bytes.ts";

/** Whether a host is an IP address, and not a name. */
export function isIp(host: string): boolean {
  return host.includes(":") || /^[\d.]+$/.test(host);
}

/** Returns the 4 or 16 bytes of a valid address. */
export function ipBytes(ip: string): Uint8Array {
  if (!ip.includes(":")) return Uint8Array.from(ip.split("."), Number);
  const [leadingGroups = [], trailingGroups = []] = canonicalIp6(ip).split("::").map((part) =>
    part === "" ? [] : part.split(":")
  );
  const groups = [
    ...leadingGroups,
    ...Array<string>(8 - leadingGroups.length - trailingGroups.length).fill("0"),
    ...trailingGroups,
  ];
  return Uint8Array.from(groups.map((group) => parseInt(group, 16)).flatMap((value) => [value >> 8, value]));
}

/**
 * Returns an address as text. An IPv4-mapped address of 16 bytes, which Go often uses, becomes a plain IPv4 address.
 *
 * @throws {RangeError} If the address has neither 4 nor 16 bytes.
 */
export function ipText(bytes: Uint8Array): string {
  if (bytes.length === 4) return bytes.join(".");
  if (bytes.length !== 16) throw new RangeError("an IP address has neither 4 nor 16 bytes");
  const hex = toHex(bytes);
  return /^0{20}f{4}/.test(hex) ? ipText(bytes.subarray(12)) : canonicalIp6(hex.match(/..../g)!.join(":"));
}

function canonicalIp6(ip6: string): string {
  return new URL(`http://[${ip6}]`).hostname.slice(1, -1);
}
