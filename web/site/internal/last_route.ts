/**
 * Adds muon's entry point as the last route of a user's Hono application.
 *
 * Hono's routers accept no new route after their first request, but at a gateway the methods come and go, and several
 * entry points may share an application. So the application has one last route for all paths. Its router gives each
 * request a copy of that route, with the pattern and the parameters of the request's method.
 *
 * @module
 */

import type { Context, ExecutionContext, Hono, MiddlewareHandler, Next } from "hono";
import {
  type AppRequestState,
  type AppRoute,
  isFinalRoute,
  isMiddleware,
  logErrors,
  originalHandlerOf,
  requestStateOf,
} from "../../../runtime/service/hono_app.ts";
import { andThen } from "../../../runtime/base/util/async.ts";
import { appNotFoundResponse } from "./hono_response.ts";
import type { HonoApp } from "../options.ts";

/** What matches a request. */
export interface Matches {
  /** The application's matching middleware, up to its first matching route. */
  readonly handlers: readonly object[];
  /** The pattern of that route, if there is one. */
  readonly ownRoute: string | undefined;
}

/** The callbacks through which an entry point handles one Hono context. */
export interface HonoDispatch {
  /** Is called before the first middleware, and returns the route of the request's method. */
  begin(context: Context, matches: Matches): MatchedRoute | undefined;
  /** Is called next, and returns a response if the request must not reach the middleware. */
  check(context: Context, matches: Matches): Response | undefined | Promise<Response | undefined>;
  /** Returns a response if an `OPTIONS` request must not reach the application's route for the HTTP method `verb`. */
  stopPreflight(context: Context, verb: string): Response | undefined;
  /** Responds if the request passes all middleware, and no other route responds. */
  readonly respond: (context: Context) => Promise<Response>;
  /** Turns the application's response into the final response. @default {the caller of {@link runApp} does that} */
  readonly finish?: (response: Promise<Response | undefined>) => Promise<Response | undefined>;
}

/** The route of a method, as Hono's helpers show it. */
export interface MatchedRoute {
  /** The path pattern of the route. */
  readonly path: string;
  readonly parameters: Readonly<Record<string, string>>;
}

/** What the last route needs to know about a request. */
export interface DispatchState extends AppRequestState {
  /**
   * Returns the {@link HonoDispatch} for a request. It is called for each context before its first middleware, also for the
   * requests that the application itself makes with `c.env`.
   */
  readonly dispatchFor: (request: Request) => HonoDispatch;
}

/** Hono's description of a route. */
type Route = { -readonly [K in keyof AppRoute]: AppRoute[K] } & { basePath: string };
type RouterEntry = [MiddlewareHandler, Route];
/**
 * The result of a Hono router: the matching routes with their parameters. If the second list is present, each parameter
 * is an index into that list.
 */
type RouterResult = [[RouterEntry, Record<string, string | number>][], string[]?];

/** How many routes each application had when it got its last route. */
const routeCounts = new WeakMap<HonoApp, number>();

/**
 * Passes {@link RunAppOptions.pattern} to the router's next `match`. It is a module variable because Hono gives its router
 * only an HTTP method and a path.
 */
let nextPattern: string | undefined;
/** Passes the `verb` of {@link runPreflight} to the router's next `match`, in the same way. */
let nextVerb: string | undefined;

/** Adds the last route to an application, once. */
export function addLastRoute(app: HonoApp): void {
  if (routeCounts.has(app)) return;
  if (!(app.router instanceof LastRouteRouter)) {
    (app as { router: object }).router = new LastRouteRouter(app.router);
  }
  routeCounts.set(app, app.routes.length);
  logErrors(app, Reflect.construct(app.constructor, []));
}

/** @throws {TypeError} If a route or a middleware was added after the last route, so that it would never run. */
export function checkLastRoute(app: HonoApp): void {
  const lateRoute = app.routes[routeCounts.get(app)!];
  if (lateRoute === undefined) return;
  throw new TypeError(
    `${lateRoute.method} ${lateRoute.path} would never run: add it to the application before defineWeb`,
  );
}

/** Options of {@link runApp}. */
export interface RunAppOptions {
  /** Becomes `c.env`. It has the {@link DispatchState}, so each request needs its own object. */
  readonly bindings: object;
  /** Becomes `c.executionCtx`. */
  readonly context: ExecutionContext;
  /**
   * The route pattern of the request's method, for tracers such as Sentry, which name a request before the first
   * middleware runs.
   */
  readonly pattern: string | undefined;
}

/** Runs a Hono application for a request, and returns its response. */
export function runApp(
  app: HonoApp,
  request: Request,
  { bindings, context, pattern }: RunAppOptions,
): Response | Promise<Response> {
  checkLastRoute(app);
  nextPattern = pattern;
  try {
    return (app as Hono).fetch(request, bindings, context);
  } finally {
    nextPattern = undefined;
  }
}

/** Sends a preflight through the middleware for the HTTP method `verb`, on behalf of the request with `context`. */
export function runPreflight(
  app: HonoApp,
  preflight: Request,
  { verb, context }: { readonly verb: string; readonly context: Context },
): Response | Promise<Response> {
  nextVerb = verb === "HEAD" ? "GET" : verb;
  try {
    return (app as Hono).fetch(preflight, context.env, context.executionCtx);
  } finally {
    nextVerb = undefined;
  }
}

/** Returns the pattern of the application's own route for a request; `/*` if only middleware matches. */
export function appPatternOf(app: HonoApp, { req: { method, path } }: Context): string {
  const [matches] = (app.router as LastRouteRouter).match(method === "HEAD" ? "GET" : method, path);
  return matches.find(isOwnRoute)?.[0][1].path ?? "/*";
}

/** Returns the middleware and the routes of the application that match a request. */
export function appRoutesAt(app: HonoApp, method: string, path: string): readonly object[] {
  const [matches] = (app.router as LastRouteRouter).match(method, path);
  return matches.map((match) => match[0][1]).filter((route) => originalHandlerOf(route) !== lastRoute);
}

/**
 * A Hono router that wraps the application's own router. It leaves the matching to that router, and gives each request
 * its own copy of the last route.
 */
class LastRouteRouter {
  readonly #router: {
    readonly name: string;
    add(...route: unknown[]): void;
    match(...request: string[]): RouterResult;
  };

  constructor(router: object) {
    this.#router = router as never;
    // Add the route to the router directly, because `app.all` would match only the paths below the application's
    // `basePath`.
    this.add("ALL", "/*", [lastRoute, { basePath: "/", path: "/*", method: "ALL", handler: lastRoute }]);
  }

  get name(): string {
    return this.#router.name;
  }

  add(method: string, path: string, entry: RouterEntry): void {
    this.#router.add(method, path, entry);
  }

  match(method: string, path: string): RouterResult {
    // Copy the lists before changing them, because the router may return the same lists for many requests.
    const [sharedMatches, values] = this.#router.match(nextVerb ?? method, path);
    nextVerb = undefined;
    const matches = [...sharedMatches];
    const routerResult: RouterResult = values === undefined ? [matches] : [matches, [...values]];
    if (matches.length === 0) return routerResult;
    const bindLastRoute = copyLastRoute(routerResult);
    let dispatch: HonoDispatch | undefined;
    const ownRouteIndex = sharedMatches.findIndex(isOwnRoute);
    if (ownRouteIndex >= 0 && method === "OPTIONS") {
      const [[routeHandler, ownRoute], routeParameters] = matches[ownRouteIndex]!;
      const checkedHandler = (context: Context, next: Next): unknown =>
        dispatch?.stopPreflight(context, ownRoute.method) ?? routeHandler(context, next);
      matches[ownRouteIndex] = [[checkedHandler as MiddlewareHandler, ownRoute], routeParameters];
    }
    const [[handler, route], parameters] = matches[0]!;
    const firstHandler = (context: Context, next: Next): unknown => {
      dispatch = dispatchFactoryOf(context)?.(context.req.raw);
      if (dispatch === undefined) return handler(context, next);
      const matched = {
        // Leave out what follows the route. It does not run, and may be the `openRoute` of another route.
        handlers: sharedMatches.slice(0, ownRouteIndex < 0 ? undefined : ownRouteIndex).map((match) =>
          originalHandlerOf(match[0][1])
        ),
        ownRoute: sharedMatches[ownRouteIndex]?.[0][1].path,
      };
      bindLastRoute?.(dispatch.begin(context, matched), dispatch.respond);
      const runHandlers = () =>
        andThen(
          dispatch!.check(context, matched),
          (refusal) => refusal ?? handler(context, next),
        ) as ReturnType<MiddlewareHandler>;
      return dispatch.finish === undefined
        ? runHandlers()
        : setFinalResponse(context, dispatch.finish(responseOf(context, runHandlers)));
    };
    matches[0] = [[firstHandler as MiddlewareHandler, route], parameters];
    return routerResult;
  }
}

/** Whether a match is one of the application's own routes, rather than a middleware or muon's last route. */
function isOwnRoute(match: RouterResult[0][number]): boolean {
  const route = match[0][1];
  return route.handler !== lastRoute && isFinalRoute(route);
}

function dispatchFactoryOf(context: Context): DispatchState["dispatchFor"] | undefined {
  return requestStateOf<DispatchState>(context)?.dispatchFor;
}

/** The default handler of the last route. It runs only for a request whose copy of that route has not been bound. */
async function lastRoute(context: Context): Promise<Response> {
  // Look up the entry point here too. An application from `basePath` shares its routes with the original application,
  // whose router is not a `LastRouteRouter`.
  const dispatch = dispatchFactoryOf(context)?.(context.req.raw);
  return await (dispatch?.respond(context) ?? appNotFoundResponse(context)) ??
    context.text("404 Not Found: app.request reaches methods only with c.env as its third argument", 404);
}

/**
 * Gives a request its own copy of the last route, and returns the function that binds this copy to the request's
 * method. Without a method, the copy takes the pattern of the application's own route, so that `routePath(c, -1)` still
 * finds that pattern.
 */
function copyLastRoute(
  [matches, values]: RouterResult,
): ((methodRoute: MatchedRoute | undefined, respond: HonoDispatch["respond"]) => void) | undefined {
  const route: Route = { basePath: "/", path: nextPattern ?? "/*", method: "ALL", handler: lastRoute };
  nextPattern = undefined;
  const lastRouteIndex = matches.findIndex((match) => match[0][1].handler === lastRoute);
  if (lastRouteIndex < 0) return undefined;
  const parameters: Record<string, string | number> = Object.create(null);
  let handler = lastRoute;
  // Call the handler through a variable, so that binding need not replace this entry. A tracer may wrap the entry, or
  // add other entries before it.
  matches[lastRouteIndex] = [[(context) => handler(context), route], parameters];
  return (methodRoute, respond) => {
    handler = respond;
    const position = matches.findIndex((match) => match[0][1] === route);
    const patternSource = methodRoute ??
      matches.findLast((match, index) => index < position && !isMiddleware(match[0][1]))?.[0][1];
    route.path = patternSource?.path ?? "/*";
    for (const name in methodRoute?.parameters) {
      const encodedValue = encodeURIComponent(methodRoute.parameters[name]!);
      parameters[name] = values === undefined ? encodedValue : values.push(encodedValue) - 1;
    }
  };
}

/** Returns the response that Hono would take from the first handler of a request. */
async function responseOf(
  context: Context,
  run: () => ReturnType<MiddlewareHandler>,
): Promise<Response | undefined> {
  const returnedValue = await run();
  return context.finalized ? context.res : returnedValue ?? undefined;
}

async function setFinalResponse(
  context: Context,
  pending: Promise<Response | undefined>,
): Promise<Response | undefined> {
  const response = await pending;
  if (response === undefined || !context.finalized || response === context.res) return response;
  context.res = undefined;
  return context.res = response;
}
