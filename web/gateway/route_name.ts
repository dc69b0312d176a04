/**
 * Names the routes of a gateway's requests, for its statistics and spans.
 *
 * @module
 */

import type { RouteOf } from "../routing/request_observer.ts";
import type { Gateway } from "./gateway.ts";
import { seedService, seedTarget } from "../handlers/seed_paths.ts";
import { pathsOf } from "../../runtime/rest/hono_app.ts";
import { withoutPrefix, withPrefix } from "../routing/prefix.ts";
import type { HonoApp } from "../site/options.ts";

/**
 * Returns a function that names only what is registered, so that callers cannot create names without limit.
 *
 * @param handler `proxies`: whether any path of a service is passed on. `namespace`: as `--api_namespace`.
 * `app` and `prefix`: those of `web`.
 */
export function routeNames(
  gateway: Pick<Gateway, "routes" | "catalog">,
  { proxies, namespace, app, prefix = "" }: {
    readonly proxies: boolean;
    readonly namespace: string | undefined;
    readonly app?: HonoApp | undefined;
    readonly prefix?: string | undefined;
  },
): RouteOf {
  const own = new Set(pathsOf(app?.routes ?? []));
  return (method, path) => {
    if (own.has(`${method} ${path}`)) return `${method} ${path}`;
    const { routes, catalog } = gateway;
    const below = withoutPrefix(prefix, path);
    const route = below && routes.match(method === "HEAD" ? "GET" : method, below)?.target.route;
    if (route) return `${route.method} ${withPrefix(prefix, route.path)}`;
    const [, service = "", member = ""] = below?.split("/") ?? [];
    const seed = namespace === undefined ? undefined : seedTarget(path, namespace);
    const named = routes.find(service, member) ?? (seed && routes.find(seed.service, seed.endpoint));
    if (named !== undefined) return `${prefix}/${named.service}/${named.member}`;
    if (!proxies) return undefined;
    const proxied = seedService(path, namespace ?? "");
    return catalog.records.some(({ name }) => name === proxied) ? `/${proxied}/*` : undefined;
  };
}
