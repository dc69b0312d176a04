/**
 * The handler for typed clients that call each method by its name.
 *
 * @module
 */

import { isTaggedCallByName } from "../routing/by_name.ts";
import { type GatewayHandler, withPaths } from "../routing/handler.ts";
import { belowPrefix } from "../routing/prefix.ts";
import { namePathOf } from "../routing/routes.ts";

/**
 * Serves all exposed methods at their names, for a typed client that knows no routes. The middleware of `web` sees an
 * imitated request to the method's route, but a proxy sees only the call by name. Prefer `typedCalls`.
 */
export const browserCalls: GatewayHandler = belowPrefix(withPaths(
  ({ methods }) => methods.map((method) => `POST ${namePathOf(method)}`),
  ({ request, path, routes, call }) => {
    const method = isTaggedCallByName(request) ? routes.named(path) : undefined;
    return method && call(method);
  },
));
