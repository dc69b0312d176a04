/**
 * Finds the patterns of a site's application that hide a method, only seem to guard it, or block the typed client from
 * reaching it.
 *
 * @module
 */

import { type AppRoute, isMiddleware, matchingPatterns, middlewareFor } from "../../runtime/rest/hono_app.ts";
import { ROUTES_PATH } from "../client/route_protocol.ts";
import { withPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../routing/routes.ts";
import type { HonoApp } from "./options.ts";

/** A warning about how a pattern of the application affects the route of a method. */
export interface RouteWarning {
  readonly message: string;
  readonly route: string;
  readonly pattern: string;
  /** Warnings with the same key have the same cause. */
  readonly key: string;
}

const HIDDEN_ROUTE_WARNING =
  "a route of the app hides this method's route; use app.notFound for a page that catches other paths";
const UNGUARDED_METHOD_WARNING =
  "a middleware on this method's name does not run; put the middleware on the method's route";
const OUTSIDE_BASE_PATH_WARNING =
  "methods are not below the basePath of the app, so its middleware does not cover them; set the option prefix of defineWeb";
const MOVED_BY_PREFIX_WARNING =
  "the option prefix has moved this method's route past a middleware; if that guards the method, add the prefix to its pattern";
const ROUTE_LIST_HIDDEN_WARNING =
  "a route of the app takes the request in which a typed client asks for the routes; give the client a contract, or let this route pass";
const ROUTE_LIST_CORS_WARNING =
  "a middleware for CORS covers a method, but not the request in which a typed client asks for the routes; " +
  "give the client a contract, or let the middleware cover this route, too";

/** Returns the warnings about the routes and middleware of an application that runs in front of these methods. */
export function routeWarnings(
  { routes: appRoutes, basePath }: { readonly routes: readonly AppRoute[]; readonly basePath: string },
  methods: readonly ExposedMethod[],
  { prefix, servesTypedCalls }: { readonly prefix: string; readonly servesTypedCalls: boolean },
): readonly RouteWarning[] {
  const nameOf = (method: ExposedMethod): string => `POST ${prefix}${namePathOf(method)}`;
  const routeOf = (method: ExposedMethod, routePrefix: string = prefix): string =>
    `${method.route?.method ?? "POST"} ${withPrefix(routePrefix, method.route?.path ?? namePathOf(method))}`;
  const routedMethods = methods.filter(({ route }) => route !== undefined).map((method) => ({
    route: routeOf(method),
    name: nameOf(method),
  }));
  const wildcardRoutes = appRoutes.filter((appRoute) =>
    !isMiddleware(appRoute) && appRoute.path.includes("*")
  );
  // Do not warn about a middleware that covers some route. `/users/*` may be meant for routes, and match the method
  // names of the service `users` only by chance.
  const usedPatterns = new Set(routedMethods.flatMap(({ route }) => middlewareFor(route, appRoutes)));
  const unusedEntries = appRoutes.filter(({ path }) => !usedPatterns.has(path));
  const routeOutsideBasePath = basePath !== "/" && appRoutes.some(isMiddleware)
    ? methods.map((method) => routeOf(method)).find((route) => !isBelow(route, basePath))
    : undefined;
  const prefixWarnings = prefix === "" ? [] : methods.flatMap((method) => {
    const route = routeOf(method);
    return patternsMissingPrefix(appRoutes, { declared: routeOf(method, ""), route, prefix })
      .map((pattern) => ({
        message: MOVED_BY_PREFIX_WARNING,
        route,
        pattern,
        key: MOVED_BY_PREFIX_WARNING + route + pattern,
      }));
  });
  return [
    ...prefixWarnings,
    ...servesTypedCalls ? routeListWarnings(appRoutes, methods.map((method) => routeOf(method)), prefix) : [],
    ...routeOutsideBasePath === undefined ? [] : [{
      message: OUTSIDE_BASE_PATH_WARNING,
      route: routeOutsideBasePath,
      pattern: basePath,
      key: OUTSIDE_BASE_PATH_WARNING,
    }],
    ...routedMethods.flatMap(({ route, name }) => [
      ...matchingPatterns(route, wildcardRoutes).map((pattern) => ({
        message: HIDDEN_ROUTE_WARNING,
        route,
        pattern,
      })),
      ...middlewareFor(name, unusedEntries).map((pattern) => ({
        message: UNGUARDED_METHOD_WARNING,
        route,
        pattern,
      })),
    ]).map((warning) => ({ ...warning, key: warning.route + warning.pattern })),
  ];
}

/**
 * Returns the patterns of the middleware that matches a route without the prefix, and has no counterpart at the
 * prefixed path where the route is served.
 */
function patternsMissingPrefix(
  appRoutes: readonly AppRoute[],
  { declared, route, prefix }: { readonly declared: string; readonly route: string; readonly prefix: string },
): readonly string[] {
  // Also count entries for `ALL` as guards, because a middleware that never calls `next` need not declare that
  // parameter.
  const middlewareRoutes = appRoutes.filter((appRoute) =>
    appRoute.method === "ALL" || isMiddleware(appRoute)
  );
  const coveringRoutes = middlewareRoutes.filter((appRoute) => mayCover(appRoute, route));
  const hasCounterpart = ({ path, handler }: AppRoute): boolean =>
    coveringRoutes.some((appRoute) =>
      appRoute.handler === handler || appRoute.path === withPrefix(prefix, path)
    );
  return middlewareRoutes.filter((appRoute) => mayCover(appRoute, declared) && !hasCounterpart(appRoute)).map(
    (
      { path },
    ) => path,
  );
}

/** Whether an entry matches some requests of a route, as `/users/root` and `/users/:id{\d+}` do for `/users/:id`. */
function mayCover(entry: AppRoute, route: string): boolean {
  const path = entry.path.replace(/(?<=:\w+)\{.*?\}(?=[/?]|$)/g, "");
  const segments = path.split("/");
  const request = route.split("/").map((part, at) =>
    part.startsWith(":") && /^[^:*]/.test(segments[at] ?? "") ? segments[at] : part
  );
  return matchingPatterns(route, [entry]).length +
      matchingPatterns(request.join("/"), [{ ...entry, path }]).length > 0;
}

/** Returns the warnings about the request for the list of routes, which a client makes with the option `routes`. */
function routeListWarnings(
  appRoutes: readonly AppRoute[],
  served: readonly string[],
  prefix: string,
): readonly RouteWarning[] {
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
  ].map(({ message, pattern }) => ({ message, route, pattern, key: message + pattern }));
}

/**
 * Returns the `basePath` of an application, or `/`. It reads a private field, because Hono has no public API for it and
 * only a warning depends on it.
 */
export function basePathOf(app: HonoApp): string {
  const { _basePath: basePath } = app as { readonly _basePath?: unknown };
  return typeof basePath === "string" ? basePath : "/";
}

function isBelow(route: string, basePath: string): boolean {
  const path = basePath.replace(/\/?$/, "/*");
  return matchingPatterns(route, [{ method: "ALL", path, handler(): void {} }]).length > 0;
}
