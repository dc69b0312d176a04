/**
 * Finds the patterns of a site's application that hide a method, only seem to guard it, or keep the typed client from it.
 *
 * @module
 */

import { type AppRoute, isMiddleware, middlewareFor, patternsFor } from "../../runtime/rest/hono_app.ts";
import { ROUTES_PATH } from "../client/route_form.ts";
import { withPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../routing/routes.ts";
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
const MOVED =
  "the option prefix has moved this method's route past a middleware; if that guards the method, add the prefix to its pattern";
const LIST_TAKEN =
  "a route of the app takes the request in which a typed client asks for the routes; give the client a contract, or let this route pass";
const LIST_WITHOUT_CORS =
  "a middleware for CORS covers a method, but not the request in which a typed client asks for the routes; " +
  "give the client a contract, or let the middleware cover this route, too";

/** Returns the warnings for an application's routes in front of methods. */
export function surprises(
  { routes: own, basePath }: { readonly routes: readonly AppRoute[]; readonly basePath: string },
  methods: readonly ExposedMethod[],
  { prefix, servesTypedCalls }: { readonly prefix: string; readonly servesTypedCalls: boolean },
): readonly Surprise[] {
  const nameOf = (method: ExposedMethod): string => `POST ${prefix}${namePathOf(method)}`;
  const routeOf = (method: ExposedMethod, below: string = prefix): string =>
    `${method.route?.method ?? "POST"} ${withPrefix(below, method.route?.path ?? namePathOf(method))}`;
  const routed = methods.filter(({ route }) => route !== undefined).map((method) => ({
    route: routeOf(method),
    name: nameOf(method),
  }));
  const wildcards = own.filter((one) => !isMiddleware(one) && one.path.includes("*"));
  // `/users/*` may be meant for routes, and match the names of the service `users` by chance.
  const used = new Set(routed.flatMap(({ route }) => middlewareFor(route, own)));
  const unused = own.filter(({ path }) => !used.has(path));
  const outside = basePath !== "/" && own.some(isMiddleware)
    ? methods.map((method) => routeOf(method)).find((route) => !isBelow(route, basePath))
    : undefined;
  const moved = prefix === "" ? [] : methods.flatMap((method) => {
    const route = routeOf(method);
    return leftBehind(own, { declared: routeOf(method, ""), route, prefix })
      .map((pattern) => ({ message: MOVED, route, pattern, key: MOVED + route + pattern }));
  });
  return [
    ...moved,
    ...servesTypedCalls ? aroundList(own, methods.map((method) => routeOf(method)), prefix) : [],
    ...outside === undefined ? [] : [{ message: OUTSIDE, route: outside, pattern: basePath, key: OUTSIDE }],
    ...routed.flatMap(({ route, name }) => [
      ...patternsFor(route, wildcards).map((pattern) => ({ message: HIDDEN, route, pattern })),
      ...middlewareFor(name, unused).map((pattern) => ({ message: UNGUARDED, route, pattern })),
    ]).map((surprise) => ({ ...surprise, key: surprise.route + surprise.pattern })),
  ];
}

/** Returns the patterns of the middleware that covers a route as it is declared, and has no counterpart where it is served. */
function leftBehind(
  own: readonly AppRoute[],
  { declared, route, prefix }: { readonly declared: string; readonly route: string; readonly prefix: string },
): readonly string[] {
  // A middleware that never calls `next` need not take it.
  const guards = own.filter((one) => one.method === "ALL" || isMiddleware(one));
  const covering = guards.filter((one) => mayCover(one, route));
  const hasCounterpart = ({ path, handler }: AppRoute): boolean =>
    covering.some((one) => one.handler === handler || one.path === withPrefix(prefix, path));
  return guards.filter((one) => mayCover(one, declared) && !hasCounterpart(one)).map(({ path }) => path);
}

/** Whether an entry matches some requests of a route, as `/users/root` and `/users/:id{\d+}` do for `/users/:id`. */
function mayCover(entry: AppRoute, route: string): boolean {
  const path = entry.path.replace(/(?<=:\w+)\{.*?\}(?=[/?]|$)/g, "");
  const parts = path.split("/");
  const request = route.split("/").map((part, at) =>
    part.startsWith(":") && /^[^:*]/.test(parts[at] ?? "") ? parts[at] : part
  );
  return patternsFor(route, [entry]).length + patternsFor(request.join("/"), [{ ...entry, path }]).length > 0;
}

/** Returns the warnings about the request for the routes, which a client makes with the option `routes`. */
function aroundList(
  own: readonly AppRoute[],
  served: readonly string[],
  prefix: string,
): readonly Surprise[] {
  const route = `GET ${prefix}${ROUTES_PATH}`;
  // To call a middleware would be the only other way to learn what it does.
  const forCors = own.filter(({ handler }) => /access-control-allow-origin/i.test(`${handler}`));
  const uncovered = middlewareFor(route, forCors).length > 0
    ? []
    : served.flatMap((one) => middlewareFor(one, forCors));
  return [
    ...patternsFor(route, own.filter((one) => !isMiddleware(one))).map((pattern) => ({
      message: LIST_TAKEN,
      pattern,
    })),
    ...uncovered.map((pattern) => ({ message: LIST_WITHOUT_CORS, pattern })),
  ].map(({ message, pattern }) => ({ message, route, pattern, key: message + pattern }));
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
