/**
 * Names the routes of a gateway's requests, for its statistics and spans.
 *
 * @module
 */

import type { RouteNamer } from "../routing/request_observer.ts";
import type { Gateway } from "./gateway.ts";
import { goMicroServiceOf, goMicroTargetOf } from "../handlers/go_micro_paths.ts";
import { pathsOf } from "../../runtime/service/hono_app.ts";
import { withoutPrefix, withPrefix } from "../routing/prefix.ts";
import type { HonoApp } from "../site/options.ts";

/**
 * Returns a function that names the route of a request. It names only registered routes and services, so that callers
 * cannot create an unlimited number of names.
 *
 * @param handler `proxies` says whether all paths of a service are proxied. `namespace` is the value of
 *   `--api_namespace`. `app` and `prefix` are those of the option `web`.
 */
export function createRouteNamer(
  gateway: Pick<Gateway, "routes" | "catalog">,
  { proxies, namespace, app, prefix = "" }: {
    readonly proxies: boolean;
    readonly namespace: string | undefined;
    readonly app?: HonoApp | undefined;
    readonly prefix?: string | undefined;
  },
): RouteNamer {
  const appRoutes = new Set(pathsOf(app?.routes ?? []));
  return (method, path) => {
    if (appRoutes.has(`${method} ${path}`)) return `${method} ${path}`;
    const { routes, catalog } = gateway;
    const relativePath = withoutPrefix(prefix, path);
    const route = relativePath &&
      routes.match(method === "HEAD" ? "GET" : method, relativePath)?.target.route;
    if (route) return `${route.method} ${withPrefix(prefix, route.path)}`;
    const [, service = "", member = ""] = relativePath?.split("/") ?? [];
    const goMicroTarget = namespace === undefined ? undefined : goMicroTargetOf(path, namespace);
    const namedMethod = routes.find(service, member) ??
      (goMicroTarget && routes.find(goMicroTarget.service, goMicroTarget.endpoint));
    if (namedMethod !== undefined) return `${prefix}/${namedMethod.service}/${namedMethod.member}`;
    if (!proxies) return undefined;
    const proxiedService = goMicroServiceOf(path, namespace ?? "");
    return catalog.records.some(({ name }) => name === proxiedService) ? `/${proxiedService}/*` : undefined;
  };
}
