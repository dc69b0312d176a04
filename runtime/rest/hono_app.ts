/**
 * Lists the routes of a user's Hono application, and logs its errors.
 *
 * @module
 */

import type { ErrorHandler } from "hono";
import { TrieRouter } from "hono/router/trie-router";
import type { Logger } from "../system/log.ts";

/** An entry of a Hono application's `routes`. */
export interface AppRoute {
  /** HTTP method, or `ALL`. */
  readonly method: string;
  /** Pattern of its paths. */
  readonly path: string;
  /** The route or the middleware. */
  readonly handler: (...parameters: never[]) => unknown;
}

/** Error handling of a Hono application. Hono's types do not have `errorHandler`. */
interface HandlesErrors {
  readonly errorHandler?: ErrorHandler;
  onError?(handler: ErrorHandler): unknown;
}

/** The path of a webhook may be its secret, and lists of paths go into logs. */
const LIKE_A_SECRET = /(?<=\/)(?=[^/]*\d)\w[\w:-]{19,}/g;

/** The key in `c.env` of a request's log: several services may share an application. */
export const LOG: unique symbol = Symbol("muon.log");

/**
 * Replaces Hono's default error handler, which prints only a stack trace to stderr. Keeps a handler that the user has set.
 * Errors that contain a response, and requests that do not come through muon, are left to Hono.
 *
 * @param fresh A new application, which has the default handler.
 */
export function logErrors(app: object, fresh: object): void {
  const { errorHandler } = fresh as HandlesErrors;
  if (errorHandler === undefined || (app as HandlesErrors).errorHandler !== errorHandler) return;
  (app as HandlesErrors).onError?.((error, context) => {
    const log = "getResponse" in error ? undefined : (context.env as { [LOG]?: Logger } | undefined)?.[LOG];
    if (log === undefined) return errorHandler(error, context);
    log.error("a route failed", { method: context.req.method, path: context.req.path, error });
    return context.text("Internal Server Error", 500);
  });
}

/** Returns the routes that are no middleware, as `GET /hello`. */
export function pathsOf(routes: readonly AppRoute[]): readonly string[] {
  const served = routes.filter((route) => route.method !== "ALL" || !isMiddleware(route));
  return [...new Set(served.map(({ method, path }) => `${method} ${path.replace(LIKE_A_SECRET, "…")}`))];
}

/** Returns the patterns of the middleware that matches a route such as `GET /users/:id`. */
export function middlewareFor(route: string, routes: readonly AppRoute[]): readonly string[] {
  return patternsFor(route, routes.filter(isMiddleware));
}

/** Returns the patterns of the entries that match a route. */
export function patternsFor(route: string, routes: readonly AppRoute[]): readonly string[] {
  // Not the application's router, which takes no further routes after its first match.
  const router = new TrieRouter<string>();
  for (const { method, path } of routes) router.add(method, path, path);
  const [method, path] = route.split(" ");
  return [...new Set(router.match(method!, path!)[0].map(([pattern]) => pattern))];
}

/** A middleware takes `next`. Hono's own tools tell it by this rule, too. */
export function isMiddleware({ handler }: AppRoute): boolean {
  return handler?.length > 1;
}
