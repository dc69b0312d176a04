/**
 * Chooses between the runtime's built-in server and muon's net host. The net host slows down the start.
 *
 * @module
 */

import type { HostOptions } from "../../runtime/base/http/host.ts";

/**
 * Whether `Deno.serve` and `Bun.serve` support everything that the host options ask for. They cannot send trailers,
 * hand a raw connection to a protocol, renew their certificate, report a client's certificate, limit or renew
 * connections, or leave a shared port. `Deno.serve` silently ignores client certificates.
 */
export function fitsOwnServer(
  { http2, upgrades, exposed, reusePort, tls, connectionTimes }: HostOptions,
): boolean {
  return http2 !== true && upgrades !== true && exposed !== true && reusePort !== true &&
    connectionTimes?.maxConnectionAge === undefined &&
    tls?.clientCa === undefined &&
    tls?.renewable !== true;
}
