/**
 * Names the routes of a gateway's requests, for its statistics and spans.
 *
 * @module
 */

import type { RouteOf } from "../serving/request_observer.ts";
import type { Gateway } from "./gateway.ts";
import { seedService, seedTarget } from "./handlers/seed_paths.ts";

/**
 * Returns a function that names only what is registered, so that callers cannot create names without limit.
 *
 * @param handler `proxies`: whether any path of a service is passed on. `namespace`: as `--api_namespace`.
 */
export function routeNames(
  gateway: Pick<Gateway, "routes" | "catalog">,
  { proxies, namespace }: { readonly proxies: boolean; readonly namespace: string | undefined },
): RouteOf {
  return (method, path) => {
    const { routes, catalog } = gateway;
    const route = routes.match(method === "HEAD" ? "GET" : method, path)?.target.route;
    if (route !== undefined) return `${route.method} ${route.path}`;
    const [, service = "", member = ""] = path.split("/");
    const seed = namespace === undefined ? undefined : seedTarget(path, namespace);
    const named = routes.find(service, member) ?? (seed && routes.find(seed.service, seed.endpoint));
    if (named !== undefined) return `/${named.service}/${named.member}`;
    if (!proxies) return undefined;
    const proxied = seedService(path, namespace ?? "");
    return catalog.records.some(({ name }) => name === proxied) ? `/${proxied}/*` : undefined;
  };
}
