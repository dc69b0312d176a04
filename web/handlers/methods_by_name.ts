/**
 * Serves exposed methods by their names: `POST /shop.orders/place`.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import type { ResponseOrPromise } from "../rest/entry_checks.ts";
import { refuseRestRequest } from "../rest/rest_server.ts";
import { isTaggedCallByName } from "../routing/by_name.ts";
import { type GatewayHandler, type Unrouted, withPaths } from "../routing/handler.ts";
import { belowPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../routing/routes.ts";

/**
 * Serves the exposed methods that have no route at `/<service>/<method>`: with `POST`, and with `GET` if the method
 * changes nothing. Each method has exactly one path, so that a guard on that path cannot be bypassed.
 */
export const methodsWithoutRoutes: GatewayHandler = belowPrefix(withPaths(
  ({ methods }) => methods.filter(({ route }) => route === undefined).flatMap(pathsOf),
  (unrouted) => {
    const method = unrouted.routes.named(unrouted.path);
    const isServed = method !== undefined && method.route === undefined &&
      !isTaggedCallByName(unrouted.request);
    return isServed ? callByName(method, unrouted, `${method.service} ${method.member}`) : undefined;
  },
));

/**
 * Calls a method that a path names, or responds with 405 if the HTTP method does not fit.
 *
 * @param name The name of the method in the error.
 */
export function callByName(
  method: ExposedMethod,
  { request, call }: Unrouted,
  name: string,
): ResponseOrPromise {
  const allowedHttpMethods = method.readOnly ? ["GET", "HEAD", "POST"] : ["POST"];
  if (allowedHttpMethods.includes(request.method)) return call(method);
  const detail = `${name} is called with ${allowedHttpMethods.join(" or ")}`;
  const error = new MuonError("unimplemented", detail, { id: "muon.api", code: 405 });
  return refuseRestRequest(request, error, {
    status: 405,
    headers: { allow: allowedHttpMethods.join(", ") },
  });
}

function pathsOf(method: ExposedMethod): readonly string[] {
  return (method.readOnly ? ["GET", "POST"] : ["POST"]).map((verb) => `${verb} ${namePathOf(method)}`);
}
