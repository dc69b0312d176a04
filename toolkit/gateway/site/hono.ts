/**
 * Makes a door the last route of a user's Hono application.
 *
 * @module
 */

import type { Context, Hono } from "hono";
import { logErrors, LOGS } from "../../../runtime/rest/hono_app.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import { headerList } from "../../../runtime/system/response.ts";
import { type BareAnswer, Cors, joinVary } from "../../serving/rest.ts";
import type { HonoApp } from "./options.ts";

/** The key in `c.env` of the function that responds as the last route. Several doors may share an application. */
const LAST_ROUTE = Symbol("muon.web.lastRoute");

/** How many routes each application had when it got its last route. */
const routeCounts = new WeakMap<HonoApp, number>();

/** Adds the last route to an application, once. */
export function addLastRoute(app: HonoApp): void {
  if (routeCounts.has(app)) return;
  const handler = (context: Context): Response | Promise<Response> =>
    context.env?.[LAST_ROUTE]?.(context) ?? withoutDoor(context);
  // Not `app.all`, which would only get the paths below the application's `basePath`.
  (app.router as Hono["router"]).add("ALL", "/*", [handler, {
    basePath: "/",
    path: "/*",
    method: "ALL",
    handler,
  }]);
  routeCounts.set(app, app.routes.length);
  logErrors(app, Reflect.construct(app.constructor, []));
}

async function withoutDoor(context: Context): Promise<Response> {
  return await ownNotFound(context) ??
    context.text("404 Not Found: app.request reaches methods only with c.env as its third argument", 404);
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
  /** The values of `c.env`. */
  readonly bindings: object;
  /** The function of `c.executionCtx`. */
  readonly waitUntil: (promise: Promise<unknown>) => void;
  /** Gets the errors that the application does not handle. */
  readonly log: Logger;
  /** Responds if the request passes all middleware, and no other route responds. */
  readonly lastRoute: (context: Context) => Promise<Response>;
}

/** Returns the response of an application. */
export async function runApp(
  app: HonoApp,
  request: Request,
  { bindings, waitUntil, log, lastRoute }: RunOptions,
): Promise<Response> {
  checkLastRoute(app);
  const env = { ...bindings, [LAST_ROUTE]: lastRoute };
  LOGS.set(env, log);
  return await (app as Hono).fetch(request, env, { waitUntil, passThroughOnException() {}, props: {} });
}

/** Makes an answer the response of a context, together with the headers that middleware has set so far. */
export function respondWith(context: Context, answer: BareAnswer): Response {
  const headers = new Headers(context.res.headers);
  for (const [name, value] of headerList(answer)) {
    if (name === "set-cookie" || name === "access-control-expose-headers") headers.append(name, value);
    else headers.set(name, name === "vary" ? joinVary(headers.get(name) ?? undefined, value) : value);
  }
  // Hono would merge the two responses by replacing the cookies and `Vary` of the later response.
  context.res = undefined;
  return context.res = new Response(answer.body as BodyInit | null, { status: answer.status, headers });
}

/** Returns the response of the application's `notFound`; `undefined` if it has only Hono's default. */
export async function ownNotFound(context: Context): Promise<Response | undefined> {
  const response = await context.notFound();
  return response.status === 404 && await response.clone().text() === "404 Not Found" ? undefined : response;
}

/** Returns the rule for a page that a middleware, such as Hono's `cors`, has allowed; `undefined` if none has. */
export function corsOf({ req, res: { headers } }: Context): Cors | undefined {
  const origin = req.header("origin");
  const allowed = headers.get("access-control-allow-origin");
  if (origin === undefined || allowed !== origin && allowed !== "*") return undefined;
  const takesCookies = headers.get("access-control-allow-credentials") === "true" &&
    /^[a-z][\w+.-]*:\/\//.test(allowed);
  return new Cors({ origins: [takesCookies ? origin : "*"] });
}
