/**
 * Looks up a host name with the system's resolver, as a connect does.
 *
 * @module
 */

import process from "node:process";

// Not a static import: in a bundled program, that would load the module at startup, needed or not.
const dns = process.getBuiltinModule("node:dns");

/** Implements `Platform.lookUpHost`. */
export async function lookUpHost(name: string): Promise<readonly string[]> {
  // Node's `connect` has the same hint. It leaves out a family of which this machine has no address.
  const hints = process.platform === "win32" ? 0 : dns.ADDRCONFIG;
  try {
    const all = await dns.promises.lookup(name, { all: true, hints });
    // A host with both kinds of address is one node, not two.
    const ipv4 = all.filter(({ family }) => family === 4);
    return [...new Set((ipv4.length > 0 ? ipv4 : all).map(({ address }) => address))];
  } catch (error) {
    if (Object(error).code === "ENOTFOUND") return [];
    throw error;
  }
}
