/**
 * Chooses between a runtime's own server and the net host, which slows down the start.
 *
 * @module
 */

import type { HostOptions } from "../../runtime/system/host.ts";

/**
 * Whether `Deno.serve` and `Bun.serve` can do what a host needs. They cannot send trailers, hand over a connection, renew
 * their certificate, report a client's, limit or renew connections, or leave a shared port.
 * Deno's silently ignores client certificates.
 */
export function fitsOwnServer(
  { http2, upgrades, exposed, reusePort, tls, connectionTimes }: HostOptions,
): boolean {
  return http2 !== true && upgrades !== true && exposed !== true && reusePort !== true &&
    connectionTimes?.maxConnectionAge === undefined &&
    tls?.clientCa === undefined &&
    tls?.renewable !== true;
}
