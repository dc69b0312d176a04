/**
 * A DNS client over `node:dns`.
 *
 * @module
 */

import { Resolver } from "node:dns/promises";
import type { Dns } from "../../runtime/system/dns.ts";

/** How long the first attempt of a question may take, in ms. */
const TIMEOUT = 1_000;

/** Creates a client of these servers, each `ip:port`; without any, of the machine's. */
export function createDns(servers: readonly string[]): Dns {
  const resolver = new Resolver({ timeout: TIMEOUT, tries: 2 });
  if (servers.length > 0) resolver.setServers([...servers]);
  // The final dot keeps the runtimes that would try search domains from doing so.
  return {
    services: (name) => resolver.resolveSrv(`${name}.`).catch(noneIfAbsent),
    addresses: (name, family) =>
      (family === 4 ? resolver.resolve4(`${name}.`) : resolver.resolve6(`${name}.`)).catch(noneIfAbsent),
    cancel: () => resolver.cancel(),
  };
}

function noneIfAbsent(error: { readonly code?: string }): never[] {
  if (error.code === "ENOTFOUND" || error.code === "ENODATA") return [];
  throw error;
}
