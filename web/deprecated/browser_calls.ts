/**
 * The handler for typed clients that call each method by its name.
 *
 * @module
 */

import { isTagged } from "../routing/by_name.ts";
import { type GatewayHandler, withPaths } from "../routing/handler.ts";
import { belowPrefix } from "../routing/prefix.ts";
import { namePathOf } from "../routing/routes.ts";

/**
 * Serves a typed client that knows no routes, for all exposed methods, at their names. The middleware of `web` gets an
 * imitation of the route's request, and a proxy does not. Prefer `typedCalls`.
 */
export const browserCalls: GatewayHandler = belowPrefix(withPaths(
  ({ methods }) => methods.map((method) => `POST ${namePathOf(method)}`),
  ({ request, path, routes, call }) => {
    const method = isTagged(request) ? routes.named(path) : undefined;
    return method && call(method);
  },
));
