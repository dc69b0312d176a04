/**
 * Declares that a route of a site's Hono application is exempt from some of the site's checks.
 *
 * @module
 */

import { valueText } from "../../../runtime/base/model/errors.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";

/** Options of {@link openRoute}. */
export interface OpenRouteOptions {
  /** Whether forms and scripts of any site may use the route. `contextOf` drops their credentials. @default {false} */
  readonly crossSite?: boolean | undefined;
  /** Whether callers need not pass a gateway's `--api_auth`. `rate` then counts by address. @default {false} */
  readonly anonymous?: boolean | undefined;
  /** The largest body, in bytes. It may be `Infinity`. @default {the limit `maxMessage` of the process} */
  readonly maxMessage?: number | undefined;
}

/** A middleware that may come from {@link openRoute}. */
interface DeclaringMiddleware {
  readonly opensRoute?: OpenRouteOptions;
}

/**
 * Returns a middleware that opens one of your Hono routes, as a login, a webhook or an upload needs. It has no effect on
 * methods. Pass it to Hono directly, because the site cannot find it inside another middleware.
 *
 * @throws {TypeError} If an option is unknown or invalid.
 *
 * @example
 * ```ts
 * app.post("/webhook", openRoute({ anonymous: true, maxMessage: 50_000_000 }), (c) => c.text("thanks"));
 * ```
 */
export function openRoute(
  options: OpenRouteOptions,
): (context: unknown, next: () => Promise<void>) => Promise<void> {
  checkOptionNames(options, { names: ["crossSite", "anonymous", "maxMessage"], of: "openRoute" });
  const { crossSite = false, anonymous = false, maxMessage = 0 } = options;
  if (typeof crossSite !== "boolean" || typeof anonymous !== "boolean") {
    throw new TypeError("crossSite and anonymous of openRoute must be true or false");
  }
  if (typeof maxMessage !== "number" || !(maxMessage >= 0)) {
    throw new TypeError(
      `maxMessage of openRoute must be a number of bytes: current value is ${valueText(maxMessage)}`,
    );
  }
  const opensRoute = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  return Object.assign((_context: unknown, next: () => Promise<void>) => next(), { opensRoute });
}

/** Joins the declarations among the handlers that match a request. For the same option, the later one counts. */
export function declarationIn(handlers: readonly object[]): OpenRouteOptions {
  let declaration: OpenRouteOptions = {};
  for (const { opensRoute } of handlers as readonly DeclaringMiddleware[]) {
    if (opensRoute !== undefined) declaration = { ...declaration, ...opensRoute };
  }
  return declaration;
}
