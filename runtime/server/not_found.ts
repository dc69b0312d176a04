/**
 * The log line of a request that nothing serves.
 *
 * @module
 */

import type { RequestHead } from "../system/host.ts";
import type { Logger } from "../system/log.ts";

/**
 * Logs requests that got a 404, at `debug`, because scanners send many. The query may contain secrets and is left out.
 */
export function notFoundLogger(log: Logger): (request: Pick<RequestHead, "method" | "path">) => void {
  return ({ method, path }) => log.debug("nothing is served here", { method, path: path.split("?", 1)[0] });
}
