/**
 * Moves the paths of methods below a site's `prefix`. Routes and handlers know these paths without the prefix.
 *
 * @module
 */

import { type GatewayHandler, pathsOfHandler, withPaths } from "./handler.ts";

/** Prepends a prefix to a path, which may have a query. As in Hono, `/` becomes the prefix itself. */
export function withPrefix(prefix: string, path: string): string {
  return prefix === "" ? path : prefix + path.replace(/^\/(?=\?|$)/, "");
}

/** Reverses {@link withPrefix}. Returns `undefined` if the path is not below the prefix. */
export function withoutPrefix(prefix: string, path: string): string | undefined {
  if (prefix === "") return path;
  if (path === prefix) return "/";
  return path.startsWith(`${prefix}/`) && path !== `${prefix}/` ? path.slice(prefix.length) : undefined;
}

/** Returns a handler that serves the paths of another handler below the site's prefix. */
export function belowPrefix(handler: GatewayHandler): GatewayHandler {
  return withPaths(
    (routes, prefix = "") =>
      pathsOfHandler(handler, routes).map((line) =>
        line.replace(/\/\S*/, (path) => withPrefix(prefix, path))
      ),
    (unroutedRequest) => {
      if (!unroutedRequest.prefix) return handler(unroutedRequest);
      const path = withoutPrefix(unroutedRequest.prefix, unroutedRequest.path);
      return path === undefined ? undefined : handler({ ...unroutedRequest, path });
    },
  );
}
