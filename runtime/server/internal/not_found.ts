/**
 * Logs HTTP requests that no route or protocol serves.
 *
 * @module
 */

import type { RequestHead } from "../../base/http/host.ts";
import type { Logger } from "../../base/log/log.ts";

/**
 * Returns a function that logs requests that got a 404. It uses the level `debug`, because scanners send many such
 * requests. The query string is left out, because it may contain secrets.
 */
export function notFoundLogger(log: Logger): (request: Pick<RequestHead, "method" | "path">) => void {
  return ({ method, path }) => log.debug("nothing is served here", { method, path: path.split("?", 1)[0] });
}
