/**
 * `DENO_SERVE_ADDRESS`, with which a platform gives its public address to the first `Deno.serve` of a process. The
 * address replaces that of the server, or is added to it after `duplicate,`.
 *
 * @module
 */

import { hostPort } from "../web/address.ts";

const SERVE_ADDRESS_VARIABLE = "DENO_SERVE_ADDRESS";
let isAddressTaken = false;

/**
 * Returns whether a server that has just started listens on the address in `DENO_SERVE_ADDRESS`. Deno does not report
 * which server got a `duplicate,` address. So muon assumes that its own first server did, even if the program has
 * started another server before.
 */
export function takeServeAddress({ hostname, port }: Deno.NetAddr): boolean {
  if (
    isAddressTaken ||
    Deno.permissions.querySync({ name: "env", variable: SERVE_ADDRESS_VARIABLE }).state !== "granted"
  ) {
    return false;
  }
  const address = Deno.env.get(SERVE_ADDRESS_VARIABLE) ?? "";
  const isPortUnknown = address.startsWith("duplicate,") || address.endsWith(":0");
  return isAddressTaken = isPortUnknown || hostname === undefined || address.endsWith(`:${port}`);
}

/**
 * Returns `host:port`. For a socket without a host, returns only the transport: the hosting platform may have chosen
 * `unix` or `vsock`.
 */
export function addressOf({ transport, hostname, port }: Deno.NetAddr): string {
  return hostname === undefined ? transport : hostPort(hostname, port);
}
