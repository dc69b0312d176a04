/**
 * Parses the address that a service listens on, and finds the address to register.
 *
 * @module
 */

import { LOOPBACK } from "../../base/system/host_port.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Platform } from "../../base/system/platform.ts";
import { StartError } from "../../base/system/start_error.ts";

/** Matches `0.0.0.0:port` and `[::]:port`: a service can listen on all addresses, but nobody can call them. */
export const EVERY_ADDRESS = /^(?:0\.0\.0\.0|\[[0:]+\]):/;

/**
 * Returns the address to register. Replaces `0.0.0.0` and `[::]` by an address of this machine, because callers would
 * connect to themselves.
 *
 * @param listens The `host:port` that the service listens on.
 * @param how `platform` knows the machine's addresses; `log` gets the choice.
 * @throws {StartError} If the machine's addresses cannot be read.
 */
export function advertisedAddress(
  listens: string,
  { platform, log }: { readonly platform: Pick<Platform, "ownAddress">; readonly log: Logger },
): string {
  if (platform.ownAddress === undefined || !EVERY_ADDRESS.test(listens)) return listens;
  const at = listens.lastIndexOf(":");
  const ip6 = listens.startsWith("[");
  let own: string | undefined;
  try {
    own = platform.ownAddress(ip6 ? "::" : "0.0.0.0");
  } catch (cause) {
    throw new StartError(
      `Cannot find out which address of this machine others can call: ${(cause as Error).message}. ` +
        `Give it with --server_advertise`,
      { cause },
    );
  }
  const host = own ?? LOOPBACK;
  const address = `${host.includes(":") ? `[${host}]` : host}${listens.slice(at)}`;
  const said = { listens, address };
  if (own === undefined) {
    const kind = ip6 ? "" : "IPv4 ";
    log.warn(
      `this machine has no ${kind}address but loopback: other machines cannot call the service. ` +
        `Set the address to register with --server_advertise`,
      said,
    );
  } else log.info("registering this machine's own address; --server_advertise sets another", said);
  return address;
}
