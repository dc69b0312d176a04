/**
 * Serves the user's own routes on the same port as muon's protocols.
 *
 * @module
 */

import type { Hono } from "hono";
import type { SiteStats } from "./site_stats.ts";
import type { Peer, Protocol, RequestHead } from "../base/http/host.ts";
import { Cors, type CorsOptions, pageHeaders } from "../base/http/cors.ts";
import type { Logger } from "../base/log/log.ts";
import { asksForSocket } from "../base/http/protocol_router.ts";
import { notFoundLogger } from "../server/server.ts";
import type { RunInContext } from "../base/system/platform.ts";
import { scoped } from "../base/system/scopes.ts";
import { askAppForCors } from "./app_cors.ts";
import { StartError } from "../base/system/start_error.ts";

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
  /** The routes, as `GET /hello`. */
  readonly paths: readonly string[];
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
  { log, stopping, before = [], uncovered = [], pages = { origins: [] }, stats, inScope }: {
    readonly log: Logger;
    readonly stopping: AbortSignal;
    /** The protocols that get requests first. A route that one of them hides causes a warning. @default {none} */
    readonly before?: readonly Protocol[];
    /** The routes of methods. A middleware that seems to cover such a route fails the start. @default {none} */
    readonly uncovered?: readonly string[];
    /** The pages that may write, besides those that a middleware allows. @default {only the port's own pages} */
    readonly pages?: CorsOptions;
    /** Counts the responses. @default {they are not counted} */
    readonly stats?: SiteStats | undefined;
    /** Runs each request in a new async context. @default {none} */
    readonly inScope?: RunInContext | undefined;
  },
): Promise<RoutesProtocol> {
  const { Hono } = await import("hono");
  const { logErrors, middlewareFor, pathsOf, setRequestState } = await import("./hono_app.ts");
  const own: App = new Hono<RouteEnv>();
  logErrors(own, new Hono());
  /** The handlers that stand for an application which lists its routes itself. */
  const listed = new Set<unknown>();
  for (const route of routes) {
    if (typeof route === "function") {
      await route(own);
      continue;
    }
    logErrors(route, new Hono());
    // The application comes after the earlier routes, and receives the request with its whole path.
    own.all("*", (context) => route.fetch(context.req.raw, context.env));
    if ("routes" in route) listed.add(own.routes.at(-1)!.handler);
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
  for (const route of uncovered) {
    const [pattern] = middlewareFor(route, all);
    if (pattern === undefined) continue;
    throw new StartError(
      `The middleware on ${pattern} of service.app does not run for the route ${route} of a method: ` +
        "move it to the app of web, or narrow its pattern to the routes of service.app",
    );
  }
  const cors = new Cors(pages);
  const logNotFound = notFoundLogger(log);
  return {
    name: "routes",
    paths: pathsOf([
      ...own.routes.filter(({ handler }) => !listed.has(handler)),
      ...all.slice(own.routes.length),
    ]),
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
      setRequestState(env, { log });
      let response: Response | undefined;
      try {
        response = isForeignWrite(request, cors)
          ? await refuseForeignWrite(request, cors, (preflight) => own.fetch(preflight, env))
          : undefined;
        response ??= await own.fetch(request, env);
      } finally {
        stats?.addOwn(response?.status ?? 500);
      }
      if (response.status === 404) {
        logNotFound({ method: request.method, path: new URL(request.url).pathname });
      }
      return response;
    }),
  };
}

/** Whether a request may change something, and comes from a page that a policy does not allow. */
function isForeignWrite(request: Request, cors: Cors): boolean {
  if (["GET", "HEAD", "OPTIONS"].includes(request.method)) return false;
  return ["foreign", "embedding"].includes(cors.pageOf(request.method, pageHeaders(request)));
}

/** Returns the refusal of a foreign page's request, unless a middleware of the application allows that page. */
async function refuseForeignWrite(
  request: Request,
  cors: Cors,
  askApp: (preflight: Request) => Response | Promise<Response>,
): Promise<Response | undefined> {
  const appCors = request.headers.has("origin") ? await askAppForCors(request, askApp) : undefined;
  if (appCors !== undefined && !isForeignWrite(request, appCors)) return undefined;
  return Response.json(cors.refusal(pageHeaders(request), "muon.http"), { status: 403 });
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

/** Whether a response is an empty 404, or Hono's own. Any other 404 is the answer of a route. */
async function hasNoRoute(response: Response): Promise<boolean> {
  return response.status === 404 && ["", "404 Not Found"].includes(await response.clone().text());
}
