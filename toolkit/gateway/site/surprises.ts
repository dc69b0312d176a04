/**
 * Finds the patterns of a site's application that hide a method, or only seem to guard it.
 *
 * @module
 */

import { type AppRoute, isMiddleware, middlewareFor, patternsFor } from "../../../runtime/rest/hono_app.ts";
import { type ExposedMethod, namePathOf } from "../routes.ts";

/** A warning about a pattern of the application, and the route of a method. */
export interface Surprise {
  readonly message: string;
  readonly route: string;
  readonly pattern: string;
}

const HIDDEN =
  "a route of the app hides this method's route; use app.notFound for a page that catches other paths";
const UNGUARDED = "a middleware on this method's name does not run; put the middleware on the method's route";

/** Returns the warnings for an application's routes in front of methods. */
export function surprises(own: readonly AppRoute[], methods: readonly ExposedMethod[]): readonly Surprise[] {
  const routed = methods.filter(({ route }) => route !== undefined).map((method) => ({
    route: `${method.route!.method} ${method.route!.path}`,
    name: `POST ${namePathOf(method)}`,
  }));
  const wildcards = own.filter((one) => !isMiddleware(one) && one.path.includes("*"));
  // `/users/*` may be meant for routes, and match the names of the service `users` by chance.
  const used = new Set(routed.flatMap(({ route }) => middlewareFor(route, own)));
  const unused = own.filter(({ path }) => !used.has(path));
  return routed.flatMap(({ route, name }) => [
    ...patternsFor(route, wildcards).map((pattern) => ({ message: HIDDEN, route, pattern })),
    ...middlewareFor(name, unused).map((pattern) => ({ message: UNGUARDED, route, pattern })),
  ]);
}
