/**
 * The settings of a site, and their checks.
 *
 * @module
 */

import type { Context } from "hono";
import { valueText } from "../../runtime/base/model/errors.ts";
import { Metadata } from "../../runtime/base/model/metadata.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import type { Status } from "../../runtime/base/model/status.ts";
import type { AppRoute } from "../../runtime/service/hono_app.ts";
import { parseOrigin } from "../../runtime/base/http/cors.ts";
import { didYouMean } from "../../runtime/base/util/suggest.ts";
import { methodPatterns } from "../routing/exposure.ts";
import type { GatewayHandler } from "../routing/handler.ts";
import { parseRate } from "../access/rate_limit.ts";

/** Options of `defineWeb`. `C` is the context of its application. */
export interface WebOptions<C = Context> {
  /**
   * The site's host names, without scheme and port: `shop.example`, or `*.shop.example` for its subdomains. A request
   * for another name gets 403. `localhost` and IP addresses need no entry. `*` admits every name, such as the domains
   * of customers, and turns off the protection from DNS rebinding.
   *
   * The option is required beyond loopback, and for `fetchHandler` and `createGateway`. Write `[]` if no client uses a
   * name.
   *
   * @default {none}
   */
  readonly hosts?: readonly string[] | undefined;
  /**
   * Other origins whose pages may call, such as `https://app.example`. `*` allows all origins, but without cookies.
   * @default {[]}
   */
  readonly cors?: readonly string[] | undefined;
  /** Methods to serve by name besides those with `http`, such as `shop.*,!shop.payments`. @default {none} */
  readonly expose?: string | undefined;
  /**
   * Serves the methods and the typed client's calls below a path, such as `/api`. The paths of static files do not
   * change. @default {none}
   */
  readonly prefix?: string | undefined;
  /** How long a call may take, in ms, unless its method has a `timeout` or sends a stream. @default {30_000} */
  readonly timeout?: number | undefined;
  /**
   * A Hono application. The methods and `handlers` become its last route, behind its middleware. Hono's options `strict` and
   * `getPath` do not apply to the routes of methods.
   *
   * @default {none}
   */
  readonly app?: HonoApp<C> | undefined;
  /**
   * Passes values from the middleware to the methods as metadata, as in `{ user: (c) => c.get("user")?.id }`. A
   * client's header with one of these names is always dropped.
   *
   * @default {{}}
   */
  readonly metadata?:
    | Readonly<Record<string, (context: NoInfer<C>) => string | null | undefined>>
    | undefined;
  /**
   * The handlers for requests that match no route, tried in order: `[typedCalls, openApiDocument,
   * staticFiles("dist")]`. @default {[]}
   */
  readonly handlers?: readonly GatewayHandler[] | undefined;
  /**
   * Chooses the response for an error. If it returns `undefined`, muon's response is sent. The typed client always gets
   * muon's response. @default {none}
   */
  readonly errors?: ((error: RouteError) => ErrorResponse | undefined) | undefined;
  /**
   * The rate at which each client may send requests, such as `50/s`. Probes, preflights and the files of
   * `staticFiles` do not count. The option needs `trustedProxies`. @default {no limit}
   */
  readonly rate?: string | undefined;
  /**
   * The number of proxies in front of the site whose `X-Forwarded-For` entries are trusted. Without it, `rate` fails the
   * start, and `clientAddressOf` and `getConnInfo` throw. Write 0 if clients connect directly.
   *
   * @default {0 on Workers, on Deno Deploy and with `fetchHandler`, which supply the address; otherwise not known}
   */
  readonly trustedProxies?: number | undefined;
  /** Whether `c.req.url` has `https:` if the trusted proxies say so in `X-Forwarded-Proto`. @default {true} */
  readonly forwardedProto?: boolean | undefined;
  /**
   * `"native"` serves the site with `Bun.serve` or `Deno.serve`. These servers have less overhead, but do not limit
   * connections, so put a proxy or a platform in front. On Node, on the edge and with `fetchHandler`, the option has no
   * effect.
   *
   * @default {muon's own server}
   */
  readonly server?: "native" | undefined;
  /** The option `websocket` of `Bun.serve`, for the WebSockets of `app`. It needs `server: "native"`. @default {none} */
  readonly websocket?: object | undefined;
  /**
   * Further settings of `Bun.serve`, such as `maxRequestBodySize` and `routes`. Those routes bypass the middleware and
   * all of muon's checks, so they may be pages and files, but no functions. The option needs `server: "native"`, and
   * has no effect on other runtimes.
   *
   * @default {none}
   */
  readonly bun?: object | undefined;
}

/** A Hono application with any bindings, variables and routes. */
export interface HonoApp<C = Context> {
  /** The application's routes and middleware. */
  readonly routes: readonly AppRoute[];
  /** The application's router. */
  readonly router: object;
  /** Sets the response for paths that match no route. */
  notFound?(handler: (context: C) => never): unknown;
  /** Responds to a request. */
  fetch(request: Request, ...rest: never[]): Response | Promise<Response>;
}

/** An error that is about to be sent as the response to a request. Internal texts have already been replaced. */
export interface RouteError {
  /** The error's status, such as `not_found`. */
  readonly status: Status;
  /** The HTTP status that muon would send. */
  readonly httpStatus: number;
  /** The error's human-readable text. */
  readonly detail: string;
  /** The name of a declared error. */
  readonly type: string | undefined;
  /** The data of a declared error. */
  readonly data: unknown;
  /** What is wrong with the input, with paths such as `user.email`. The list is empty for other errors. */
  readonly issues: readonly { readonly path: string; readonly message: string }[];
  /** HTTP method of the request. */
  readonly method: string;
  /** Path of the request, without its query. */
  readonly path: string;
  /** Returns a header of the request, such as `accept-language`. */
  readonly header: (name: string) => string | undefined;
}

/** The response for an error. */
export interface ErrorResponse {
  /** HTTP status. @default {that of the error} */
  readonly status?: number | undefined;
  /**
   * The body, which is sent as JSON. A string is sent unchanged if `headers` has a `content-type`.
   * @default {muon's body}
   */
  readonly body?: unknown;
  /** Further headers. @default {none} */
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

/** The default of {@link WebOptions.timeout}, in ms. */
export const WEB_TIMEOUT = 30_000;

const VALID_PREFIX = /^(?:\/(?!\.\.?(?:\/|$))[\w.~-]+)*$/;
const HOST_NAME = /^(?:\*|(?:\*\.)?[\w-]+(?:\.[\w-]+)*)$/;

/** For each option: a description of its valid values, and the function that checks a value. */
const OPTION_RULES: Readonly<Record<keyof WebOptions, readonly [string, (value: unknown) => boolean]>> = {
  hosts: [
    'a list of names without scheme and port, as ["shop.example"]',
    (value) => isListOf("string", value) && (value as string[]).every((name) => HOST_NAME.test(name)),
  ],
  cors: ["a list of origins", (value) => isListOf("string", value)],
  expose: ['a string, as "shop.*"', (value) => typeof value === "string"],
  prefix: [
    'a path without parameters and a final slash, as "/api"',
    (value) => typeof value === "string" && VALID_PREFIX.test(value),
  ],
  timeout: ["a number of ms above 0", (value) => typeof value === "number" && value > 0],
  app: ["a Hono application", (value) => Array.isArray((value as HonoApp | null)?.routes)],
  metadata: [
    "an object with a function for each key",
    (value) => typeof value === "object" && value !== null && isListOf("function", Object.values(value)),
  ],
  handlers: ["a list of functions", (value) => isListOf("function", value)],
  errors: ["a function", (value) => typeof value === "function"],
  rate: ['a string, as "50/s"', (value) => typeof value === "string"],
  trustedProxies: ["a whole number", (value) => Number.isInteger(value) && value as number >= 0],
  forwardedProto: ["true or false", (value) => typeof value === "boolean"],
  server: ['"native"', (value) => value === "native"],
  bun: ["an object", isObject],
  websocket: [
    "Bun's handler, with a function message",
    (value) => typeof Object(value).message === "function",
  ],
};

/** @throws {TypeError | OptionError} If an option is unknown or invalid. */
export function checkWebOptions(options: WebOptions): void {
  for (const [name, value] of Object.entries(options)) {
    if (!Object.hasOwn(OPTION_RULES, name)) {
      throw new TypeError(`defineWeb has no option "${name}"${didYouMean(name, Object.keys(OPTION_RULES))}`);
    }
    const [rule, isValid] = OPTION_RULES[name as keyof WebOptions];
    if (value !== undefined && !isValid(value)) {
      throw new TypeError(
        `Option "${name}" of defineWeb must be ${rule}: current value is ${valueText(value)}`,
      );
    }
  }
  const { cors = [], expose = "", rate, app, metadata } = options;
  if (options.handlers?.some(({ length }) => length > 1)) {
    throw new TypeError(
      'Option "handlers" of defineWeb has a function that takes next: middleware belongs in "app"',
    );
  }
  for (const origin of cors) parseOrigin(origin);
  methodPatterns(expose, "expose");
  if (rate !== undefined) parseRate(rate, "rate");
  if (metadata !== undefined && app === undefined) {
    throw new TypeError('Option "metadata" of defineWeb needs "app"');
  }
  for (const name of ["websocket", "bun"] as const) {
    if (options[name] !== undefined && options.server === undefined) {
      throw new TypeError(`Option "${name}" of defineWeb needs server: "native"`);
    }
  }
  // Require a number. Bun ignores any other value, such as the string of an environment variable, and then has no
  // limit.
  const { maxRequestBodySize: limit = 0 } = Object(options.bun);
  if (!(typeof limit === "number" && limit >= 0)) {
    throw new TypeError(
      `bun.maxRequestBodySize of defineWeb must be a number of bytes: current value is ${valueText(limit)}`,
    );
  }
  // `static` is Bun's older name for `routes`.
  const { routes, static: staticRoutes } = Object(options.bun);
  for (const [path, route] of [routes, staticRoutes].flatMap((table) => Object.entries(table ?? {}))) {
    if ([route, ...Object.values(route ?? {})].some((value) => typeof value === "function")) {
      throw new TypeError(
        `The function for ${path} in bun.routes of defineWeb would pass no middleware and no check: make it a route of "app"`,
      );
    }
  }
  for (const key of Object.keys(metadata ?? {})) Metadata.from({ [key]: "" });
}

function isListOf(type: "string" | "function", value: unknown): boolean {
  return Array.isArray(value) && value.map((item) => typeof item).every((itemType) => itemType === type);
}
