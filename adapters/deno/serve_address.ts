/**
 * `DENO_SERVE_ADDRESS`, with which a platform gives its public address to the first `Deno.serve` of a process. The
 * address replaces that of the server, or is added to it after `duplicate,`.
 *
 * @module
 */

import { hostPort } from "../web/address.ts";

const VARIABLE = "DENO_SERVE_ADDRESS";
let isTaken = false;

/**
 * Returns whether a server that has just started has got the platform's address. Deno does not report a duplicate, so
 * muon's first server counts as its owner, even if the program has started a server of its own before.
 */
export function takeServeAddress({ hostname, port }: Deno.NetAddr): boolean {
  if (isTaken || Deno.permissions.querySync({ name: "env", variable: VARIABLE }).state !== "granted") {
    return false;
  }
  const address = Deno.env.get(VARIABLE) ?? "";
  const isUnknown = address.startsWith("duplicate,") || address.endsWith(":0");
  return isTaken = isUnknown || hostname === undefined || address.endsWith(`:${port}`);
}

/** Returns `host:port`, or only the kind of a socket without a host: the platform may have chosen `unix` or `vsock`. */
export function addressOf({ transport, hostname, port }: Deno.NetAddr): string {
  return hostname === undefined ? transport : hostPort(hostname, port);
}
