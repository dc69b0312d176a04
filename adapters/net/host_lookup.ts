/**
 * Looks up a host name with the system's resolver, in the same way as `net.connect`.
 *
 * @module
 */

import process from "node:process";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const dns = process.getBuiltinModule("node:dns");

/** Implements `Platform.lookUpHost`. */
export async function lookUpHost(name: string): Promise<readonly string[]> {
  // Use `ADDRCONFIG`, as Node's `connect` does. It leaves out IPv4 or IPv6 results if this machine has no address of
  // that family.
  const hints = process.platform === "win32" ? 0 : dns.ADDRCONFIG;
  try {
    const results = await dns.promises.lookup(name, { all: true, hints });
    // Prefer the IPv4 addresses, so that a host with both IPv4 and IPv6 counts as one node and not as two.
    const ipv4 = results.filter(({ family }) => family === 4);
    return [...new Set((ipv4.length > 0 ? ipv4 : results).map(({ address }) => address))];
  } catch (error) {
    if (Object(error).code === "ENOTFOUND") return [];
    throw error;
  }
}
