/**
 * Lists the routes of a user's Hono application, and logs its errors.
 *
 * @module
 */

import type { ErrorHandler } from "hono";
import { TrieRouter } from "hono/router/trie-router";
import type { Logger } from "../base/log/log.ts";

/** An entry of a Hono application's `routes`. */
export interface AppRoute {
  /** HTTP method, or `ALL`. */
  readonly method: string;
  /** The path pattern, such as `/users/:id`. */
  readonly path: string;
  /** The route's handler, or the middleware. */
  readonly handler: (...parameters: never[]) => unknown;
}

/** Error handling of a Hono application. Hono's types do not have `errorHandler`. */
interface HandlesErrors {
  readonly errorHandler?: ErrorHandler;
  onError?(handler: ErrorHandler): unknown;
}

/**
 * Matches a path segment that looks like a secret, so that it can be hidden. The path of a webhook may be its secret,
 * and lists of paths are logged.
 */
const SECRET_LIKE_SEGMENT = /(?<=\/)(?=[^/]*\d)\w[\w:-]{19,}/g;

/** The same constant as in `hono/utils/constants`. It is copied because early versions of Hono 4 lack that module. */
const COMPOSED_HANDLER = "__COMPOSED_HANDLER";

/** What muon knows about a request to a Hono application. A site adds its own facts. */
export interface AppRequestState {
  /** Comes with each request, because several services may share an application. */
  readonly log: Logger;
  /** The error that a route or a middleware has thrown, and that muon has logged. @default {none} */
  thrown?: Error;
}

/** `c.env` belongs to the user, and a copy of muon other than the server's may read it. */
const REQUEST_STATE = Symbol.for("muon.web.request");

/** Adds the state of a request to its `c.env`. It is behind a function, so that logging `c.env` shows no headers. */
export function setRequestState(env: object, state: AppRequestState): void {
  // Assign the function to a variable first. V8 allocates a function that is assigned directly to a property in its
  // old space, where the function would keep the whole request alive.
  const read = (): AppRequestState => state;
  (env as Record<symbol, unknown>)[REQUEST_STATE] = read;
}

/** Returns the state of a request; `undefined` if the request does not come through muon. */
export function requestStateOf<S extends AppRequestState>(
  context: { readonly env: unknown },
): Partial<S> | undefined {
  return (context?.env as Record<symbol, () => S> | undefined)?.[REQUEST_STATE]?.();
}

/**
 * Replaces Hono's default error handler, which prints only a stack trace to stderr. Keeps a handler that the user has set.
 * Errors that contain a response, and requests that do not come through muon, are left to Hono.
 *
 * @param defaultApp A new application, which has the default handler.
 */
export function logErrors(app: object, defaultApp: object): void {
  const { errorHandler } = defaultApp as HandlesErrors;
  if (errorHandler === undefined || (app as HandlesErrors).errorHandler !== errorHandler) return;
  (app as HandlesErrors).onError?.((error, context) => {
    const state = "getResponse" in error ? undefined : requestStateOf(context);
    if (state?.log === undefined) return errorHandler(error, context);
    state.thrown = error;
    state.log.error("a route failed", { method: context.req.method, path: context.req.path, error });
    return context.text("Internal Server Error", 500);
  });
}

/** Lists the routes in the format `GET /hello`, without the middleware. */
export function pathsOf(routes: readonly AppRoute[]): readonly string[] {
  const servedRoutes = routes.filter((route) => route.method !== "ALL" || !isMiddleware(route));
  return [
    ...new Set(servedRoutes.map(({ method, path }) => `${method} ${path.replace(SECRET_LIKE_SEGMENT, "…")}`)),
  ];
}

/** Returns the patterns of the middleware that matches a route such as `GET /users/:id`. */
export function middlewareFor(route: string, routes: readonly AppRoute[]): readonly string[] {
  return matchingPatterns(route, routes.filter(isMiddleware));
}

/** Returns the patterns of the entries that match a route. */
export function matchingPatterns(route: string, routes: readonly AppRoute[]): readonly string[] {
  // Build a separate router, because the application's router accepts no more routes after its first match.
  const router = new TrieRouter<string>();
  for (const { method, path } of routes) router.add(method, path, path);
  const [method, path] = route.split(" ");
  return [...new Set(router.match(method!, path!)[0].map(([pattern]) => pattern))];
}

/** Whether an entry is a middleware, which means that its function takes `next`. Hono's own tools use the same rule. */
export function isMiddleware(route: AppRoute): boolean {
  return originalHandlerOf(route)?.length > 1;
}

/**
 * Whether an entry responds to each request that reaches it. An entry for all HTTP methods without parameters does not
 * count, because a wrapper of a middleware may take `...args`.
 */
export function isFinalRoute(route: AppRoute): boolean {
  return !isMiddleware(route) && (route.method !== "ALL" || originalHandlerOf(route).length > 0);
}

/**
 * Returns the function that the program has passed for an entry. Hono wraps the routes of a sub-application that has
 * `onError` in functions that take `next`, and stores the original on the wrapper.
 */
export function originalHandlerOf({ handler }: Pick<AppRoute, "handler">): AppRoute["handler"] {
  const wrapped: AppRoute["handler"] | undefined = (handler as { [COMPOSED_HANDLER]?: never })
    ?.[COMPOSED_HANDLER];
  return wrapped === undefined ? handler : originalHandlerOf({ handler: wrapped });
}
