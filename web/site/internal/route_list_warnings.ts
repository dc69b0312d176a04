/**
 * Finds the patterns of a site's application that keep a typed client from fetching the list of routes. They do not fail
 * the start, because a client with a contract needs no list.
 *
 * @module
 */

import {
  type AppRoute,
  isMiddleware,
  matchingPatterns,
  middlewareFor,
} from "../../../runtime/service/hono_app.ts";
import { ROUTES_PATH } from "../../client/route_protocol.ts";

const ROUTE_LIST_HIDDEN_WARNING =
  "a route of the app takes the request in which a typed client asks for the routes; give the client a contract, or let this route pass";
const ROUTE_LIST_CORS_WARNING =
  "a middleware for CORS covers a method, but not the request in which a typed client asks for the routes; " +
  "give the client a contract, or let the middleware cover this route, too";

/** Returns the warnings about the request for the list of routes, which a client makes with the option `routes`. */
export function routeListWarnings(
  appRoutes: readonly AppRoute[],
  served: readonly string[],
  prefix: string,
): readonly { readonly message: string; readonly pattern: string }[] {
  const route = `GET ${prefix}${ROUTES_PATH}`;
  // Recognize a CORS middleware by its source text. The only other way to learn what a middleware does would be to call
  // it.
  const corsMiddleware = appRoutes.filter(({ handler }) => /access-control-allow-origin/i.test(`${handler}`));
  const uncoveredRoutes = middlewareFor(route, corsMiddleware).length > 0
    ? []
    : served.flatMap((entry) => middlewareFor(entry, corsMiddleware));
  return [
    ...matchingPatterns(route, appRoutes.filter((entry) => !isMiddleware(entry))).map((pattern) => ({
      message: ROUTE_LIST_HIDDEN_WARNING,
      pattern,
    })),
    ...uncoveredRoutes.map((pattern) => ({ message: ROUTE_LIST_CORS_WARNING, pattern })),
  ];
}
