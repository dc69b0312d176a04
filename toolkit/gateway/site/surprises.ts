/**
 * Finds the patterns of a site's application that hide a method, or only seem to guard it.
 *
 * @module
 */

import { type AppRoute, isMiddleware, middlewareFor, patternsFor } from "../../../runtime/rest/hono_app.ts";
import { withPrefix } from "../prefix.ts";
import { type ExposedMethod, namePathOf } from "../routes.ts";
import type { HonoApp } from "./options.ts";

/** A warning about a pattern of the application, and the route of a method. */
export interface Surprise {
  readonly message: string;
  readonly route: string;
  readonly pattern: string;
  /** Warnings with the same key have the same cause. */
  readonly key: string;
}

const HIDDEN =
  "a route of the app hides this method's route; use app.notFound for a page that catches other paths";
const UNGUARDED = "a middleware on this method's name does not run; put the middleware on the method's route";
const OUTSIDE =
  "methods are not below the basePath of the app, so its middleware does not cover them; set the option prefix of defineWeb";

/** Returns the warnings for an application's routes in front of methods. */
export function surprises(
  { routes: own, basePath }: { readonly routes: readonly AppRoute[]; readonly basePath: string },
  methods: readonly ExposedMethod[],
  prefix: string,
): readonly Surprise[] {
  const nameOf = (method: ExposedMethod): string => `POST ${prefix}${namePathOf(method)}`;
  const routeOf = (method: ExposedMethod): string =>
    method.route === undefined
      ? nameOf(method)
      : `${method.route.method} ${withPrefix(prefix, method.route.path)}`;
  const routed = methods.filter(({ route }) => route !== undefined).map((method) => ({
    route: routeOf(method),
    name: nameOf(method),
  }));
  const wildcards = own.filter((one) => !isMiddleware(one) && one.path.includes("*"));
  // `/users/*` may be meant for routes, and match the names of the service `users` by chance.
  const used = new Set(routed.flatMap(({ route }) => middlewareFor(route, own)));
  const unused = own.filter(({ path }) => !used.has(path));
  const outside = basePath !== "/" && own.some(isMiddleware)
    ? methods.map(routeOf).find((route) => !isBelow(route, basePath))
    : undefined;
  return [
    ...outside === undefined ? [] : [{ message: OUTSIDE, route: outside, pattern: basePath, key: OUTSIDE }],
    ...routed.flatMap(({ route, name }) => [
      ...patternsFor(route, wildcards).map((pattern) => ({ message: HIDDEN, route, pattern })),
      ...middlewareFor(name, unused).map((pattern) => ({ message: UNGUARDED, route, pattern })),
    ]).map((surprise) => ({ ...surprise, key: surprise.route + surprise.pattern })),
  ];
}

/** Returns what `basePath` has given to an application, or `/`. Hono has no public way to ask, and only a warning needs it. */
export function basePathOf(app: HonoApp): string {
  const { _basePath: basePath } = app as { readonly _basePath?: unknown };
  return typeof basePath === "string" ? basePath : "/";
}

function isBelow(route: string, basePath: string): boolean {
  const path = basePath.replace(/\/?$/, "/*");
  return patternsFor(route, [{ method: "ALL", path, handler(): void {} }]).length > 0;
}
