/**
 * Makes a door the last route of a user's Hono application.
 *
 * Hono's routers take no route after their first request, but at a gateway the methods come and go, and several doors may
 * share an application. So the application has one last route for all paths, and its router gives each request a copy of that
 * route with the pattern and the parameters of the request's method.
 *
 * @module
 */

import type { Context, ExecutionContext, Hono, MiddlewareHandler, Next } from "hono";
import { type AppRoute, isMiddleware, LOG, logErrors } from "../../runtime/rest/hono_app.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { ownNotFound } from "./hono.ts";
import type { HonoApp } from "./options.ts";

/** What a door does for one context of Hono. */
export interface Dispatch {
  /**
   * Is called before the first middleware, and returns the route of the request's method.
   *
   * @param hasOwnRoute Returns whether a route of the application matches, too.
   */
  begin(context: Context, hasOwnRoute: () => boolean): MatchedRoute | undefined;
  /** Responds if the request passes all middleware, and no other route responds. */
  readonly respond: (context: Context) => Promise<Response>;
  /** Gets the application's response, and returns the final one. @default {the caller of {@link runApp} does that} */
  readonly finish?: (response: Promise<Response | undefined>) => Promise<Response | undefined>;
}

/** The route of a method, as Hono's helpers show it. */
export interface MatchedRoute {
  /** Its pattern. */
  readonly path: string;
  readonly parameters: Readonly<Record<string, string>>;
}

/** Is called for each context before its first middleware, also for the requests that the application makes with `c.env`. */
type Enter = (request: Request) => Dispatch | Promise<Dispatch>;

/** Hono's description of a route. */
type Route = { -readonly [K in keyof AppRoute]: AppRoute[K] } & { basePath: string };
type Entry = [MiddlewareHandler, Route];
/** The matching routes with their parameters. With the second list, a parameter is an index of that list. */
type Matched = [[Entry, Record<string, string | number>][], string[]?];

/** The key in `c.env` of the door's {@link Enter}. */
const ENTER = Symbol("muon.web.enter");

/** As in `hono/utils/constants`, which early versions of Hono 4 lack. */
const COMPOSED_HANDLER = "__COMPOSED_HANDLER";

/** How many routes each application had when it got its last route. */
const routeCounts = new WeakMap<HonoApp, number>();

/** {@link RunOptions.pattern}, until Hono asks its router, which gets nothing but an HTTP method and a path. */
let nextPattern: string | undefined;

/** Adds the last route to an application, once. */
export function addLastRoute(app: HonoApp): void {
  if (routeCounts.has(app)) return;
  if (!(app.router instanceof DoorRouter)) (app as { router: object }).router = new DoorRouter(app.router);
  routeCounts.set(app, app.routes.length);
  logErrors(app, Reflect.construct(app.constructor, []));
}

/** @throws {TypeError} If a route or a middleware comes after the last route, so that it would never run. */
export function checkLastRoute(app: HonoApp): void {
  const late = app.routes[routeCounts.get(app)!];
  if (late === undefined) return;
  throw new TypeError(
    `${late.method} ${late.path} would never run: add it to the application before defineWeb`,
  );
}

/** Options of {@link runApp}. */
export interface RunOptions {
  /** Becomes `c.env`, so each request needs its own. */
  readonly bindings: object;
  /** Becomes `c.executionCtx`. */
  readonly context: ExecutionContext;
  /** Gets the errors that the application does not handle. */
  readonly log: Logger;
  /** What the door does for this request. */
  readonly dispatch: Dispatch;
  /** The route of its method, for tracers such as Sentry, which name a request before the first middleware runs. */
  readonly pattern: string | undefined;
  /** What the door does for a request that the application makes with `c.env`. */
  readonly inner: Enter;
}

/** Returns the response of an application. */
export function runApp(
  app: HonoApp,
  request: Request,
  { bindings, context, log, dispatch, pattern, inner }: RunOptions,
): Response | Promise<Response> {
  checkLastRoute(app);
  // Nothing can use `c.env` before the first context has it.
  let contexts = 0;
  const enter: Enter = (entering) => contexts++ === 0 ? dispatch : inner(entering);
  const env = bindings as Record<symbol, unknown>;
  env[ENTER] = enter;
  env[LOG] = log;
  nextPattern = pattern;
  try {
    return (app as Hono).fetch(request, env, context);
  } finally {
    nextPattern = undefined;
  }
}

/** Returns the pattern of the application's own route for a request; `/*` if only middleware matches. */
export function ownPatternOf(app: HonoApp, { req: { method, path } }: Context): string {
  const [found] = (app.router as DoorRouter).match(method === "HEAD" ? "GET" : method, path);
  return found.find(isOwnRoute)?.[0][1].path ?? "/*";
}

/** A router of Hono that leaves the matching to the application's own router. */
class DoorRouter {
  readonly #router: {
    readonly name: string;
    add(...route: unknown[]): void;
    match(...request: string[]): Matched;
  };

  constructor(router: object) {
    this.#router = router as never;
    // Not `app.all`, which would only get the paths below the application's `basePath`.
    this.add("ALL", "/*", [lastRoute, { basePath: "/", path: "/*", method: "ALL", handler: lastRoute }]);
  }

  get name(): string {
    return this.#router.name;
  }

  add(method: string, path: string, entry: Entry): void {
    this.#router.add(method, path, entry);
  }

  match(method: string, path: string): Matched {
    // The router may return the same lists for many requests.
    const [shared, values] = this.#router.match(method, path);
    const found = [...shared];
    const matched: Matched = values === undefined ? [found] : [found, [...values]];
    if (found.length === 0) return matched;
    const bindLastRoute = copyLastRoute(matched);
    const [[handler, route], parameters] = found[0]!;
    const entering = (context: Context, next: Next): unknown => {
      const dispatch = enterOf(context)?.(context.req.raw);
      if (dispatch === undefined) return handler(context, next);
      const run = (known: Dispatch): unknown => {
        bindLastRoute?.(known.begin(context, () => shared.some(isOwnRoute)), known.respond);
        const rest = (): ReturnType<MiddlewareHandler> => handler(context, next);
        return known.finish === undefined
          ? rest()
          : finished(context, known.finish(responseOf(context, rest)));
      };
      return isPromise(dispatch) ? dispatch.then(run) : run(dispatch);
    };
    found[0] = [[entering as MiddlewareHandler, route], parameters];
    return matched;
  }
}

/** Hono wraps the routes of a sub-application with `onError` in functions that take `next`, and marks those for tools. */
function isOwnRoute([[, route]]: Matched[0][number]): boolean {
  let { handler } = route;
  while (COMPOSED_HANDLER in handler) handler = handler[COMPOSED_HANDLER] as Route["handler"];
  return handler !== lastRoute && !isMiddleware({ ...route, handler });
}

function enterOf(context: Context): Enter | undefined {
  return context.env?.[ENTER];
}

/** Runs only for a request whose copy of the last route is not bound. */
async function lastRoute(context: Context): Promise<Response> {
  // An application from `basePath` shares its routes with its origin, whose router is no `DoorRouter`.
  const dispatch = await enterOf(context)?.(context.req.raw);
  return await (dispatch?.respond(context) ?? ownNotFound(context)) ??
    context.text("404 Not Found: app.request reaches methods only with c.env as its third argument", 404);
}

/**
 * Gives a request its own last route, and returns the function that binds this route to the request's method. Without a method,
 * the route takes the pattern of the application's own route, which `routePath(c, -1)` is meant to find.
 */
function copyLastRoute(
  [found, values]: Matched,
): ((ofMethod: MatchedRoute | undefined, respond: Dispatch["respond"]) => void) | undefined {
  const route: Route = { basePath: "/", path: nextPattern ?? "/*", method: "ALL", handler: lastRoute };
  nextPattern = undefined;
  const at = found.findIndex((one) => one[0][1].handler === lastRoute);
  if (at < 0) return undefined;
  const parameters: Record<string, string | number> = Object.create(null);
  let handler = lastRoute;
  // A tracer may wrap this entry, or add others before it, so binding must not replace it.
  found[at] = [[(context) => handler(context), route], parameters];
  return (ofMethod, respond) => {
    handler = respond;
    const position = found.findIndex((one) => one[0][1] === route);
    const named = ofMethod ??
      found.findLast((one, index) => index < position && !isMiddleware(one[0][1]))?.[0][1];
    route.path = named?.path ?? "/*";
    for (const name in ofMethod?.parameters) {
      const encoded = encodeURIComponent(ofMethod.parameters[name]!);
      parameters[name] = values === undefined ? encoded : values.push(encoded) - 1;
    }
  };
}

/** Returns the response that Hono would take from the first handler of a request. */
async function responseOf(
  context: Context,
  run: () => ReturnType<MiddlewareHandler>,
): Promise<Response | undefined> {
  const returned = await run();
  return context.finalized ? context.res : returned ?? undefined;
}

async function finished(
  context: Context,
  pending: Promise<Response | undefined>,
): Promise<Response | undefined> {
  const response = await pending;
  if (response === undefined || !context.finalized || response === context.res) return response;
  context.res = undefined;
  return context.res = response;
}
