/**
 * The handler for the typed client of `@muon/muon/browser`.
 *
 * @module
 */

import { isGetOrHead } from "../rest/body.ts";
import { type MethodRoute, ROUTES_PATH } from "../client/route_protocol.ts";
import { tag } from "../client/tagged_json.ts";
import { isTaggedCallByName } from "../routing/by_name.ts";
import { type GatewayHandler, withPaths } from "../routing/handler.ts";
import { belowPrefix } from "../routing/prefix.ts";
import type { ExposedMethod, Routes } from "../routing/routes.ts";
import type { BareRequest } from "../../runtime/base/http/host.ts";
import { SITE_NAME } from "../access/admission.ts";
import { httpOf, queryOf } from "../calls/typed_call.ts";

/**
 * Serves the typed client of `@muon/muon/browser`. A call of a method with a route is that route's own request, so the
 * method has one path, and proxies, caches and middleware treat the call as any other request. The client needs a contract
 * or the option `routes` for such a method.
 */
export const typedCalls: GatewayHandler = belowPrefix(withPaths(
  [`GET ${ROUTES_PATH}`],
  ({ request, path, routes, call, admit, prefix }) => {
    if (isGetOrHead(request) && path === ROUTES_PATH) {
      return admit(SITE_NAME).then(() => ({
        status: 200,
        headers: { "content-type": "application/json", "cache-control": "no-store" },
        body: JSON.stringify(tag(routesOf(routes, askedNameOf(request).service, prefix))),
      }));
    }
    // A client that knows no routes calls by name.
    const method = isTaggedCallByName(request) ? routes.named(path) : undefined;
    return method !== undefined && method.route === undefined ? call(method) : undefined;
  },
));

/** Returns the service and the method for which the typed client asks for the list of routes. */
export function askedNameOf(
  { url, path = url }: BareRequest,
): { readonly service?: string; readonly method?: string } {
  return Object.fromEntries(new URLSearchParams(queryOf(path)));
}

/**
 * Lists the routes of a service's methods. Methods without a route or a body field are left out: the client calls them
 * by name anyway, so the list need not reveal their names.
 */
function routesOf(
  { methods }: Routes,
  name: string | undefined,
  prefix: string = "",
): Readonly<Record<string, MethodRoute>> {
  const routeOf = (method: ExposedMethod): MethodRoute => ({
    http: prefix === "" ? httpOf(method) : httpOf(method)?.replace(/ \/$/, " "),
    body: method.body,
  });
  return Object.fromEntries(
    methods.filter(({ service, route, body }) => service === name && (route ?? body) !== undefined)
      .map((method) => [method.member, routeOf(method)]),
  );
}
