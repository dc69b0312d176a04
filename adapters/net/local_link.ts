/**
 * Finds out which IPv4 addresses belong to this machine, and which to a network that it is connected to.
 *
 * @module
 */

/** An IPv4 address of this machine. */
export interface Interface {
  /** The address. */
  readonly address: string;
  /** Netmask, such as `255.255.255.0`. */
  readonly netmask: string;
}

/**
 * Returns where an address is: `here` on this machine, `link` on the network of one of its interfaces ({@link
 * https://www.rfc-editor.org/rfc/rfc6762#section-11 | RFC 6762 §11}), or `elsewhere`.
 *
 * @param address An IPv4 address.
 * @param interfaces The interfaces of this machine.
 *
 * @example
 * ```ts
 * locate("10.0.0.9", [{ address: "10.0.0.1", netmask: "255.255.255.0" }]); // "link"
 * ```
 */
export function locate(address: string, interfaces: readonly Interface[]): "here" | "link" | "elsewhere" {
  const bits = toBits(address);
  if (bits === undefined) return "elsewhere";
  // A machine with only a loopback address sends to groups from 0.0.0.0, and these datagrams never leave it.
  if (bits >>> 24 === 127 || bits === 0) return "here";
  let found: "link" | "elsewhere" = "elsewhere";
  for (const own of interfaces) {
    if (own.address === address) return "here";
    const ownBits = toBits(own.address);
    const mask = toBits(own.netmask);
    if (ownBits === undefined || mask === undefined) continue;
    if (((bits ^ ownBits) & mask) === 0) found = "link";
  }
  return found;
}

function toBits(address: string): number | undefined {
  const parts = address.split(".");
  if (parts.length !== 4) return undefined;
  let bits = 0;
  for (const part of parts) {
    const byte = Number(part);
    if (part === "" || !Number.isInteger(byte) || byte < 0 || byte > 255) return undefined;
    bits = (bits << 8) | byte;
  }
  return bits;
}
