/**
 * Serves the user's own routes on the same port as muon's protocols.
 *
 * @module
 */

import type { ErrorHandler, Hono } from "hono";
import type { Peer, Protocol, RequestHead } from "../system/host.ts";
import type { Logger } from "../system/log.ts";
import { asksForSocket } from "../system/protocol_router.ts";
import { notFoundLogger } from "../server/not_found.ts";
import { keepHono4Members } from "./hono_4.ts";
import type { RunInContext } from "../system/platform.ts";
import { scoped } from "../system/scopes.ts";

/** The type of `c.env` in a route. */
export interface RouteEnv {
  /** The values in `c.env`. */
  Bindings: {
    /** The client that sent the request. */
    readonly peer: Peer;
    /** Aborted when the service stops. End endless responses then, such as server-sent events. */
    readonly stopping: AbortSignal;
  };
}

/** A Hono application with muon's environment. */
export type App = Hono<RouteEnv>;

/** The user's routes: a function that adds them to an application, or a complete application. */
export type Routes = ((app: App) => unknown) | FetchApp;

/** Anything that handles requests as a Hono application does. */
export interface FetchApp {
  /** Returns the response to a request. */
  fetch(request: Request, env: RouteEnv["Bindings"]): Response | Promise<Response>;
}

/** A program's own route at such a path wins over muon's method. */
const GRPC_BUILT_IN = /^\/grpc\.(?:health|reflection)\.[\w.]+\/\w+$/;

/** Serves the user's routes. */
export interface RoutesProtocol extends Protocol {
  /** The routes that are known, as `GET /path`, without middleware. */
  readonly listed: readonly string[];
  /** Whether a route takes the place of the built-in method that this request calls. */
  replaces(head: RequestHead): boolean;
  /** Whether a route is known to match a request. Middleware for all methods and paths below a prefix does not count. */
  declares(head: RequestHead): boolean;
}

/**
 * Creates a protocol that passes requests to the user's routes if no other protocol handles them. Hono is loaded here,
 * so that a service without routes does not wait for it.
 *
 * Errors that a route throws are logged, unless the application handles them with its own `onError`.
 *
 * @param routes The user's routes in order; the first application that has a route responds.
 *
 * @example
 * ```ts
 * host.mount(await createRoutes([(app) => app.get("/hello", (c) => c.text("hi"))], { log, stopping }));
 * ```
 */
export async function createRoutes(
  routes: readonly Routes[],
  { log, stopping, before = [], inScope }: {
    readonly log: Logger;
    readonly stopping: AbortSignal;
    /** The protocols that get requests first. A route that one of them hides causes a warning. @default {none} */
    readonly before?: readonly Protocol[];
    /** Runs each request in a new async context. @default {none} */
    readonly inScope?: RunInContext | undefined;
  },
): Promise<RoutesProtocol> {
  const { Hono } = await import("hono");
  const own: App = new Hono<RouteEnv>();
  if (routes.some((route) => typeof route === "function")) await keepHono4Members(own);
  const { errorHandler } = own as unknown as HandlesErrors;
  logError ??= errorLogger(errorHandler);
  own.onError(logError);
  for (const route of routes) {
    if (typeof route === "function") {
      await route(own);
      continue;
    }
    // Replace Hono's default error handler, which prints only a stack trace to stderr. Keep one that the user has set.
    const theirs = route as Partial<HandlesErrors>;
    if (theirs.errorHandler === errorHandler) theirs.onError?.(logError);
    // The application comes after the earlier routes, and receives the request with its whole path.
    own.all("*", (context) => route.fetch(context.req.raw, context.env));
  }
  const all = [own, ...routes].flatMap((each) => (each as Partial<Pick<App, "routes">>).routes ?? []);
  const replacing = all.filter(({ path }) => GRPC_BUILT_IN.test(path));
  const hidden = new Map<string, string>();
  for (const route of all.filter((route) => !replacing.includes(route))) {
    const protocol = before.find((one) => hides(one, route));
    if (protocol !== undefined) hidden.set(route.path, protocol.name);
  }
  for (const [path, by] of hidden) {
    const advice = by === "ops" ? "set ops: false for yours" : "give yours another path";
    log.warn(`muon serves this path itself, not your route; ${advice}`, { path });
  }
  const logNotFound = notFoundLogger(log);
  return {
    name: "routes",
    listed: all.filter(({ method, path }) => method !== "ALL" || !path.endsWith("*")).map((
      { method, path },
    ) => `${method} ${path}`),
    matches: (head) => !asksForSocket(head),
    replaces: (head) =>
      replacing.some(({ method, path }) =>
        (method === "ALL" || method === head.method) && head.path.split("?", 1)[0] === path
      ),
    declares: (head) =>
      [own, ...routes].some((each) =>
        (each as Partial<Pick<App, "router">>).router?.match?.(head.method, head.path.split("?", 1)[0]!)[0]
          ?.some(([[, { method, path }]]) => method !== "ALL" || !path.endsWith("*"))
      ),
    fetch: scoped(inScope, async (request: Request, peer: Peer) => {
      const env = { peer, stopping };
      logs.set(env, log);
      const response = await own.fetch(request, env);
      if (response.status === 404) {
        logNotFound({ method: request.method, path: new URL(request.url).pathname });
      }
      return response;
    }),
  };
}

function hides(protocol: Protocol, route: Pick<RequestHead, "method" | "path">): boolean {
  const methods = route.method === "ALL" ? ["GET", "POST", "PUT", "PATCH", "DELETE"] : [route.method];
  return protocol.fetch !== undefined && methods.some((method) => {
    const head: RequestHead = { method, path: route.path, header: () => null };
    return protocol.matches(head) && protocol.yields?.(head) !== true;
  });
}

/**
 * Returns what to mount for a protocol, so that the user's routes get the requests that it yields. It responds to those
 * for which there is no route.
 */
export function routesFirst(protocol: Protocol, routes: RoutesProtocol | undefined): readonly Protocol[] {
  if (routes === undefined || protocol.yields === undefined) return [protocol];
  return [{
    name: routes.name,
    matches: (head) => routes.replaces(head) || protocol.yields!(head),
    async fetch(request, peer) {
      const response = await routes.fetch!(request, peer);
      const { method, url } = request;
      const isUnrouted = !request.bodyUsed && await hasNoRoute(response) &&
        !routes.declares({ method, path: new URL(url).pathname, header: () => null });
      return isUnrouted ? protocol.fetch!(request, peer) : response;
    },
  }, protocol];
}

/** Returns what to mount for the user's routes, so that `fallback` gets the requests it matches and they do not serve. */
export function routesOr(fallback: Protocol, routes: RoutesProtocol | undefined): readonly Protocol[] {
  if (routes === undefined) return [fallback];
  return [{
    name: routes.name,
    matches: (head) => fallback.matches(head) && !routes.declares(head),
    async fetch(request, peer) {
      const response = await routes.fetch!(request, peer);
      return await hasNoRoute(response) ? fallback.fetch!(request, peer) : response;
    },
  }, routes];
}

/** Whether a response is an empty 404, or Hono's own. Any other 404 is the answer of a route. */
async function hasNoRoute(response: Response): Promise<boolean> {
  return response.status === 404 && ["", "404 Not Found"].includes(await response.clone().text());
}

/** Error handling of a Hono application. Hono's types do not have `errorHandler`. */
interface HandlesErrors {
  readonly errorHandler: ErrorHandler<RouteEnv>;
  onError(handler: ErrorHandler<RouteEnv>): unknown;
}

/** The log of each service by request environment: several services may share an application. */
const logs = new WeakMap<object, Logger>();

let logError: ErrorHandler<RouteEnv> | undefined;

/**
 * Creates an error handler that logs. Errors that contain a response, and requests that do not come from a service, are
 * left to Hono's handler.
 */
function errorLogger(otherwise: ErrorHandler<RouteEnv>): ErrorHandler<RouteEnv> {
  return (error, context) => {
    const log = "getResponse" in error ? undefined : logs.get(context.env);
    if (log === undefined) return otherwise(error, context);
    log.error("a route failed", { method: context.req.method, path: context.req.path, error });
    return context.text("Internal Server Error", 500);
  };
}
