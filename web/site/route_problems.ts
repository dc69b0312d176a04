/**
 * Finds the methods that a site must not serve as they are: their route is taken, or a middleware only seems to guard
 * them. A process then fails to start, and a gateway refuses these methods.
 *
 * @module
 */

import {
  type AppRoute,
  isFinalRoute,
  isMiddleware,
  matchingPatterns,
  middlewareFor,
  originalHandlerOf,
} from "../../runtime/service/hono_app.ts";
import { withPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf, type Routes } from "../routing/routes.ts";
import type { HonoApp } from "./options.ts";

/** A method that must not be served, with the reason and its cure. */
export interface RouteProblem {
  readonly method: ExposedMethod;
  readonly message: string;
}

/** Returns the problems of the methods that are served below a prefix, behind an application. */
export function routeProblems(
  { methods, conflicts }: Pick<Routes, "methods" | "conflicts">,
  { app, prefix }: { readonly app: HonoApp | undefined; readonly prefix: string },
): readonly RouteProblem[] {
  // Accept two versions of one service, because a deployment may rename a method and keep its route.
  const sharedRoutes = conflicts.filter(({ first, second }) =>
    first.service !== second.service || first.record === second.record
  ).flatMap(({ http, first, second }) => {
    const message =
      `${first.service}.${first.member} and ${second.service}.${second.member} have the same route, ` +
      `${http}: give one of them another route`;
    return [{ method: first, message }, { method: second, message }];
  });
  return [...sharedRoutes, ...app === undefined ? [] : patternProblems(methods, app, prefix)];
}

/** Returns the request line at which a method is served, such as `GET /api/orders/:id`. */
function servedRouteOf(method: ExposedMethod, prefix: string): string {
  return `${method.route?.method ?? "POST"} ${withPrefix(prefix, method.route?.path ?? namePathOf(method))}`;
}

function patternProblems(
  methods: readonly ExposedMethod[],
  app: HonoApp,
  prefix: string,
): readonly RouteProblem[] {
  const { routes: appRoutes } = app;
  const basePath = basePathOf(app);
  const ownRoutes = appRoutes.filter(isFinalRoute);
  // Accept a middleware that covers some route. `/users/*` may be meant for routes, and match the method names of the
  // service `users` only by chance.
  const usedPatterns = new Set(
    methods.filter(({ route }) => route !== undefined)
      .flatMap((method) => middlewareFor(servedRouteOf(method, prefix), appRoutes)),
  );
  const unusedEntries = appRoutes.filter(({ path }) => !usedPatterns.has(path));
  // A pattern with a wildcard may be meant for a middleware that responds, and match a method only by chance.
  const idleDeclarations = appRoutes.filter((entry) =>
    "opensRoute" in originalHandlerOf(entry) && !entry.path.includes("*") && !belongsToRoute(entry, appRoutes)
  );
  return methods.flatMap((method) => {
    const route = servedRouteOf(method, prefix);
    const label = `${route} of ${method.service}.${method.member}`;
    const messages = [
      ...matchingPatterns(route, ownRoutes.filter((ownRoute) => !takesSomeValues(ownRoute, route))).map((
        pattern,
      ) =>
        `the route ${pattern} of the app hides ${label}: use app.notFound for a page that catches other paths, let a ` +
        "middleware take next, or exclude the method in expose"
      ),
      ...patternsMissingPrefix(appRoutes, { declared: servedRouteOf(method, ""), route, prefix }).map((
        pattern,
      ) =>
        `the option prefix has moved ${label} past the middleware on ${pattern}: add the prefix to that pattern, or ` +
        "rename the pattern if it is meant for other paths"
      ),
      ...(method.route === undefined
        ? []
        : middlewareFor(`POST ${prefix}${namePathOf(method)}`, unusedEntries)).map(
          (pattern) =>
            `the middleware on ${pattern} matches only the name of ${label}, and so does not run: put it on the route, ` +
            "or rename the pattern if it is meant for other paths",
        ),
    ];
    if (matchingPatterns(route, idleDeclarations).length > 0) {
      messages.push(
        `openRoute has no effect on ${label}: give the method the option crossSite, or serve the path with a route of ` +
          "the app that calls the method",
      );
    }
    if (appRoutes.some(isMiddleware) && !isBelow(route, basePath)) {
      messages.push(
        `${label} is not below the basePath ${basePath} of the app, so no middleware covers it: set the option prefix ` +
          "of defineWeb to that path",
      );
    }
    return messages.map((message) => ({ method, message }));
  });
}

/** Whether a route such as `/users/:name{[^0-9]+}` may leave some values of a parameter to the method's route. */
function takesSomeValues({ path }: AppRoute, route: string): boolean {
  return path.includes("{") && route.includes(":");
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
    appRoute.method === "ALL" || isMiddleware(appRoute) && !belongsToRoute(appRoute, appRoutes)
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

/** Whether a middleware stands in front of one of the application's own routes, with exactly its pattern. */
function belongsToRoute({ method, path }: AppRoute, appRoutes: readonly AppRoute[]): boolean {
  return appRoutes.some((route) =>
    route.path === path && (route.method === method || method === "ALL") && isFinalRoute(route)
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

/** Returns the `basePath` of an application. It reads a private field, because Hono has no public API for it. */
function basePathOf(app: HonoApp): string {
  return (app as HonoApp & { readonly _basePath: string })._basePath;
}

function isBelow(route: string, basePath: string): boolean {
  const path = basePath.replace(/\/?$/, "/*");
  return matchingPatterns(route, [{ method: "ALL", path, handler(): void {} }]).length > 0;
}
