/**
 * The preset that `web` selects. It is the same at a public port, at a gateway and on the edge.
 *
 * @module
 */

import { HTTP_METHODS } from "../../runtime/model/http_route.ts";
import { headAnswer } from "../../runtime/rest/empty_answer.ts";
import { type AppRoute, pathsOf } from "../../runtime/rest/hono_app.ts";
import type { SiteDoorOptions } from "../../runtime/rest/web.ts";
import { Cors, type CorsOptions, isHost, pageHeaders } from "../../runtime/system/cors.ts";
import { answerOf } from "../../runtime/system/web_messages.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { type Answer, pathOf, refuseHost } from "../../runtime/rest/front_door.ts";
import { warningOfPages } from "../../runtime/rest/page_warning.ts";
import {
  asksForReadiness,
  ownResponseToProbe,
  READINESS,
  readinessAnswer,
} from "../../runtime/rest/readiness_probe.ts";
import { refuse } from "../../runtime/rest/rest_server.ts";
import type { BareAnswer, BareRequest, Peer } from "../../runtime/system/host.ts";
import type { NativeConnection } from "../../runtime/system/native_server.ts";
import { responseOf } from "../../runtime/system/response.ts";
import { joinVary } from "../../runtime/transport/http/vary.ts";
import { wantsSocket } from "../calls/sockets.ts";
import { Dispatcher } from "../dispatch/dispatcher.ts";
import type { DispatcherOptions, DispatchSettings } from "../dispatch/settings.ts";
import { methodTimeouts } from "../calls/typed_client.ts";
import { browserCalls } from "../deprecated/browser_calls.ts";
import { methodsWithoutRoutes } from "../handlers/exposed_methods.ts";
import { typedCalls } from "../handlers/typed_calls.ts";
import { belowPrefix, withPrefix } from "../routing/prefix.ts";
import { recording } from "../dispatch/recorded_requests.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { counting } from "./counted_responses.ts";
import { errorAnswerBy } from "./error_answer.ts";
import type { SiteArrival } from "./last_handler.ts";
import { checkLastRoute } from "./last_route.ts";
import { Middleware, type MiddlewareOptions, type SiteResponse } from "./middleware.ts";
import { WEB_TIMEOUT, type WebOptions } from "./options.ts";
import { basePathOf, surprises } from "./surprises.ts";

/** What a process adds to the settings of a site. */
export interface SiteOptions
  extends
    Pick<DispatcherOptions, "backend" | "admission" | "clock" | "limits" | "handlers" | "reconnectStreams">,
    Pick<DispatcherOptions, "apiAuth" | "requests">,
    Pick<MiddlewareOptions, "log" | "stopping" | "trustedProxies" | "waitUntil" | "process">,
    Pick<SiteDoorOptions, "stats" | "isReady">,
    CorsOptions {
  /** Lets a request wait before the application runs. @default {it runs at once} */
  readonly inTurn?: InTurn | undefined;
}

/** Calls `respond` when the thread has time for a request, or resolves to the reason why the request is refused. */
export type InTurn = (
  request: BareRequest,
  target: ExposedMethod | undefined,
  respond: () => Promise<SiteResponse>,
) => Promise<SiteResponse | MuonError>;

const HEALTH = "/healthz";
const HEALTHY: BareAnswer = {
  status: 200,
  headers: { "content-type": "application/json", "cache-control": "no-store" },
  body: '{"status":"ok"}',
};

/** Serves a site: its application, the methods of a backend, and its handlers. */
export class Site {
  readonly dispatcher: Dispatcher;
  /** Responds with a web `Response`. */
  readonly respond: (request: BareRequest, arrival: SiteArrival) => Promise<SiteResponse>;
  readonly #answerWithoutApp: (request: BareRequest, arrival: SiteArrival) => Answer;
  readonly #options: SiteOptions;
  readonly #settings: DispatchSettings;
  readonly #middleware: Middleware | undefined;
  readonly #ownRoutes: readonly AppRoute[];
  readonly #ownPaths: readonly string[];
  readonly #basePath: string;
  readonly #warned = new Set<string>();

  /** @throws {TypeError} If the application has got a route after `defineWeb`. */
  constructor(web: WebOptions, options: SiteOptions) {
    const { app, metadata, errors, prefix, forwardedProto, timeout = WEB_TIMEOUT } = web;
    this.#options = options;
    if (app !== undefined) checkLastRoute(app);
    const servesAnyHost = web.hosts?.includes("*") === true;
    const cors = new Cors({
      ...options,
      origins: [...options.origins, ...web.cors ?? []],
      hosts: [...options.hosts ?? [], ...web.hosts ?? []],
      setting: "the option cors of defineWeb",
      methods: HTTP_METHODS.join(", "),
    }, { servesAnyHost });
    const handlers = [methodsWithoutRoutes, ...options.handlers, ...web.handlers ?? []];
    if (handlers.includes(browserCalls) || handlers.includes(typedCalls)) {
      handlers.unshift(belowPrefix(methodTimeouts(timeout)));
    }
    const checkDownload = warningOfPages(options.log);
    const dispatcher = this.dispatcher = new Dispatcher({
      ...options,
      cors,
      hosts: {
        setting: "the option hosts of defineWeb",
        has: (host) => cors.isOwnHost(host) || servesAnyHost && isHost(host),
      },
      handlers,
      isWeb: true,
      prefix,
      refusesConflicts: app !== undefined,
      // A middleware may still change the headers.
      checkDownload: app === undefined ? checkDownload : undefined,
      readsQueryToken: true,
      reconnectStreams: options.reconnectStreams ?? true,
      errorAnswer: errors && errorAnswerBy(errors, options.log),
    });
    const settings = this.#settings = dispatcher.settings;
    this.#middleware = app &&
      new Middleware({ ...options, ...settings, dispatcher, app, metadata, forwardedProto, checkDownload });
    this.#ownRoutes = app?.routes ?? [];
    this.#basePath = app === undefined ? "/" : basePathOf(app);
    this.#ownPaths = pathsOf(this.#ownRoutes);
    const isProbe = (request: BareRequest, arrival: SiteArrival): boolean =>
      pathOf(request) === HEALTH || this.#asksForReadiness(request, arrival);
    const observed = <R>(
      respond: (request: BareRequest, arrival: SiteArrival) => R,
      statusOf: (result: Awaited<R>) => number,
    ): (request: BareRequest, arrival: SiteArrival) => R | Promise<Awaited<R>> =>
      recording(options.requests, counting(respond, { stats: options.stats, isProbe, statusOf }), statusOf);
    this.respond = observed(
      (request, arrival) =>
        this.#asksForReadiness(request, arrival)
          ? this.#readiness(request, arrival)
          : this.#respond(request, arrival),
      ({ response, upgrade }) => (upgrade ?? response).status,
    );
    this.#answerWithoutApp = observed(
      (request, arrival): Answer =>
        this.#asksForReadiness(request, arrival)
          ? this.#readiness(request, arrival).then(({ response }) => answerOf(response))
          : this.#health(request) ?? dispatcher.answer(request, arrival),
      ({ status }) => status,
    );
  }

  /** Warns once about each pattern of the application that does not do to the current methods what it seems to do. */
  checkRoutes(): void {
    const { backend, log } = this.#options;
    const { router } = this.#settings;
    const app = { routes: this.#ownRoutes, basePath: this.#basePath };
    for (const { message, route, pattern, key } of surprises(app, backend.routes.methods, router)) {
      if (!this.#warned.has(key)) log.warn(message, { route, pattern });
      this.#warned.add(key);
    }
  }

  /** All that the site serves now, as `GET /orders/:id`. */
  get paths(): readonly string[] {
    return [...new Set([...this.#ownPaths, ...this.dispatcher.paths, `GET ${HEALTH}`])];
  }

  /** Whether a route of a method or of the application has exactly this path. */
  declares(path: string): boolean {
    const { router } = this.#settings;
    const route = router.routeAt("GET", path)?.target.route;
    return route !== undefined && withPrefix(router.prefix, route.path) === path ||
      this.#ownPaths.some((own) => own.endsWith(` ${path}`));
  }

  /** Responds to a request. Without an application, this needs neither a web `Request` nor a promise. */
  answer(request: BareRequest, arrival: SiteArrival): Answer {
    if (this.#middleware === undefined) return this.#answerWithoutApp(request, arrival);
    return this.respond(request, arrival).then(({ response, upgrade, whole }) => {
      const answer = answerOf(response, whole);
      return upgrade === undefined
        ? answer
        : { ...upgrade, headers: answer.headers, cookies: answer.cookies! };
    });
  }

  /** Responds to the request of another server. With a `connection`, that server also accepts the WebSockets of methods. */
  async fetch(request: Request, peer: Peer, connection?: NativeConnection): Promise<Response> {
    const isUpgrade = connection !== undefined && wantsSocket(request);
    const { isReady } = this.#options;
    const { response, upgrade } = await this.respond(request, { peer, connection, isUpgrade, isReady });
    if (upgrade === undefined || connection === undefined) return response;
    if (upgrade.opened === undefined) {
      throw new TypeError('With server: "native", a handler cannot open a tunnel');
    }
    return connection.upgrade({ headers: response.headers, open: upgrade.opened });
  }

  #respond(request: BareRequest, arrival: SiteArrival): Promise<SiteResponse> {
    const { dispatcher } = this;
    const answer = this.#health(request) ??
      (this.#middleware === undefined
        ? dispatcher.answer(request, arrival)
        : refuseHost(request, this.#settings));
    if (answer !== undefined) return siteResponseOf(answer);
    // Read now: Deno forgets the headers of a request that a route has upgraded.
    const origin = request.headers.get("origin");
    const sent = pageHeaders(request);
    if (origin === null || this.#settings.cors.pageOf(request.method, sent) !== "allowed") {
      return this.#throughMiddleware(request, arrival);
    }
    // A preflight has no credentials, so it would not pass a guard.
    if (request.method === "OPTIONS" && sent.get("access-control-request-method") !== null) {
      return siteResponseOf(dispatcher.answer(request, arrival));
    }
    const cors = this.#settings.cors.headers(origin, sent)!;
    return this.#throughMiddleware(request, arrival)
      .then((result) => ({ ...result, response: withCors(result.response, cors) }));
  }

  #throughMiddleware(request: BareRequest, arrival: SiteArrival): Promise<SiteResponse> {
    const { inTurn } = this.#options;
    const { router, errorAnswer } = this.#settings;
    const routeAt = router.routeFinder();
    const respond = (): Promise<SiteResponse> => this.#middleware!.respond(request, arrival, routeAt);
    if (inTurn === undefined) return respond();
    const target = router.match(request, routeAt)?.target ?? router.namedAt(pathOf(request));
    return inTurn(request, target, respond).then((result) => {
      if (!(result instanceof MuonError)) return result;
      const answer = refuse(request, result);
      return { response: responseOf(errorAnswer?.(answer, request) ?? answer) };
    });
  }

  #asksForReadiness(request: BareRequest, { isReady, isUpgrade }: SiteArrival): boolean {
    return isReady !== undefined && !isUpgrade &&
      asksForReadiness({ method: request.method, path: pathOf(request) }) &&
      !this.declares(READINESS);
  }

  /** A load balancer may ask by any name, but only the site's own names reach the program. */
  async #readiness(request: BareRequest, arrival: SiteArrival): Promise<SiteResponse> {
    const serve = (unserved: () => void): Promise<SiteResponse> =>
      this.#respond(request, { ...arrival, unserved });
    const own = refuseHost(request, this.#settings) === undefined
      ? await ownResponseToProbe(serve, ({ response }) => response)
      : undefined;
    return own ?? { response: responseOf(readinessAnswer(request.method, arrival.isReady!())) };
  }

  /** A load balancer has no password, and may ask by any name. */
  #health(request: BareRequest): BareAnswer | undefined {
    if (pathOf(request) !== HEALTH || this.declares(HEALTH)) return undefined;
    return request.method === "GET" ? HEALTHY : request.method === "HEAD" ? headAnswer(HEALTHY) : undefined;
  }
}

async function siteResponseOf(pending: Answer): Promise<SiteResponse> {
  const answer = await pending;
  // A `Response` cannot have the status 101.
  return answer.status === 101
    ? { response: responseOf({ ...answer, status: 204 }), upgrade: answer }
    : { response: responseOf(answer) };
}

/** Lets an allowed page read what the application itself has responded, unless that has a policy of its own. */
function withCors(response: Response, cors: BareAnswer["headers"]): Response {
  if (response.status === 101 || response.headers.has("access-control-allow-origin")) return response;
  const copy = new Response(response.body, response);
  const vary = joinVary(response.headers.get("vary") ?? undefined, "origin");
  for (const [name, value] of Object.entries({ ...cors, vary })) copy.headers.set(name, value);
  return copy;
}
