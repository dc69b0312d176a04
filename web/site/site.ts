/**
 * Assembles the site that the option `web` defines. It is the same at a public port, at a gateway and on the edge.
 *
 * @module
 */

import { HTTP_METHODS } from "../../runtime/base/model/http_route.ts";
import { responseToHead } from "../rest/empty_response.ts";
import { PagePermissions } from "../../runtime/service/app_cors.ts";
import { pathsOf } from "../../runtime/service/hono_app.ts";
import type { SiteEntryPointOptions } from "../../runtime/service/web.ts";
import { Cors, type CorsOptions, isHost, type Page, pageHeaders } from "../../runtime/base/http/cors.ts";
import { answerOf } from "../../runtime/base/http/web_messages.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { pathOf, refuseHost, type ResponseOrPromise, routeMethod } from "../rest/entry_checks.ts";
import { isReadinessProbe, READINESS_PATH, readinessResponse } from "../rest/readiness_probe.ts";
import { refuseRestRequest } from "../rest/rest_server.ts";
import type {
  BareAnswer,
  BareRequest,
  Peer,
  ProxyAnswer,
  RequestHead,
  WebAnswer,
} from "../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../runtime/base/http/native_server.ts";
import { withoutQuery } from "../../runtime/base/http/request_path.ts";
import { responseOf } from "../../runtime/base/http/response.ts";
import { joinVary } from "../../runtime/transport/http_calls.ts";
import { wantsSocket } from "../calls/sockets.ts";
import { Dispatcher } from "../dispatch/dispatcher.ts";
import type { DispatcherOptions, DispatchSettings } from "../dispatch/settings.ts";
import { methodTimeoutsHandler } from "../calls/typed_call_policy.ts";
import { methodsWithoutRoutes } from "../handlers/methods_by_name.ts";
import { typedCalls } from "../handlers/typed_calls.ts";
import type { MethodRouter } from "../calls/router.ts";
import { type GatewayHandler, pathsOfHandler } from "../routing/handler.ts";
import { withPrivate } from "../routing/default_headers.ts";
import { andThen } from "../../runtime/base/util/async.ts";
import { withPrefix } from "../routing/prefix.ts";
import { withRequestRecording } from "../dispatch/recorded_requests.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { withResponseCounting } from "./internal/counted_responses.ts";
import { createErrorFormatter } from "./internal/error_response.ts";
import type { SiteRequestContext } from "./internal/last_handler.ts";
import { checkLastRoute } from "./internal/last_route.ts";
import { MiddlewareRunner, type MiddlewareRunnerOptions, type SiteResponse } from "./internal/middleware.ts";
import { type HonoApp, WEB_TIMEOUT, type WebOptions } from "./options.ts";
import { type RouteProblem, routeProblems } from "./route_problems.ts";

/** The options that a process adds to the settings of a site. */
export interface SiteOptions
  extends
    Pick<DispatcherOptions, "backend" | "admission" | "clock" | "limits" | "handlers">,
    Pick<DispatcherOptions, "apiAuth" | "requests" | "checksCredentials">,
    Pick<
      MiddlewareRunnerOptions,
      "log" | "stopping" | "trustedProxies" | "waitUntil" | "process"
    >,
    Pick<SiteEntryPointOptions, "stats" | "isReady">,
    CorsOptions {
  /** Queues a request before the application runs. @default {it runs at once} */
  readonly runQueued?: QueuedRunner | undefined;
}

/**
 * Queues a request, and calls `respond` when the thread has time for it. Resolves with an error instead if the queue
 * refuses the request.
 */
export type QueuedRunner = (
  request: BareRequest,
  target: ExposedMethod | undefined,
  respond: () => Promise<SiteResponse>,
) => Promise<SiteResponse | MuonError>;

const HEALTH_PATH = "/healthz";
const HEALTHY_RESPONSE: BareAnswer = {
  status: 200,
  headers: { "content-type": "application/json", "cache-control": "no-store" },
  body: '{"status":"ok"}',
};

/** Serves a site: its application, the methods of a backend, and its handlers. */
export class Site {
  readonly dispatcher: Dispatcher;
  /** Responds with a web `Response`. */
  readonly respond: (request: BareRequest, requestContext: SiteRequestContext) => Promise<SiteResponse>;
  readonly #respondWithoutApp: (
    request: BareRequest,
    requestContext: SiteRequestContext,
  ) => ResponseOrPromise;
  readonly #options: SiteOptions;
  readonly #settings: DispatchSettings;
  readonly #middleware: MiddlewareRunner | undefined;
  readonly #appPaths: readonly string[];
  readonly #app: HonoApp | undefined;
  /** Whether the site says under which names it is reached. */
  readonly #namesHosts: boolean;
  /** The problems because of which a gateway refuses methods. */
  #problems: readonly RouteProblem[] = [];

  /** @throws {TypeError} If a route was added to the application after `defineWeb`. */
  constructor(web: WebOptions, options: SiteOptions) {
    const { app, metadata, errors, prefix, forwardedProto, timeout = WEB_TIMEOUT } = web;
    this.#options = options;
    if (app !== undefined) checkLastRoute(app);
    this.#namesHosts = (web.hosts ?? options.hosts) !== undefined;
    const servesAnyHost = web.hosts?.includes("*") === true;
    const cors = new Cors({
      ...options,
      origins: [...options.origins, ...web.cors ?? []],
      hosts: [...options.hosts ?? [], ...web.hosts ?? []],
      setting: options.setting ?? "the option cors of defineWeb",
      methods: HTTP_METHODS.join(", "),
    }, { servesAnyHost });
    const handlers = [methodsWithoutRoutes, ...options.handlers, ...web.handlers ?? []];
    if (handlers.includes(typedCalls)) {
      handlers.unshift(methodTimeoutsHandler(timeout));
    }
    const dispatcher = this.dispatcher = new Dispatcher({
      ...options,
      cors,
      hosts: {
        setting: "the option hosts of defineWeb",
        has: (host) => cors.isOwnHost(host) || servesAnyHost && isHost(host),
      },
      handlers,
      prefix,
      refusalOf: (method) => this.#refusalOf(method),
      hasMiddleware: app !== undefined,
      errorAnswer: errors && createErrorFormatter(errors, options.log),
    });
    const settings = this.#settings = dispatcher.settings;
    this.#middleware = app &&
      new MiddlewareRunner({
        ...options,
        ...settings,
        dispatcher,
        app,
        metadata,
        forwardedProto,
        pages: new PagePermissions(options.clock),
        isForHandler: (request) =>
          handlers.some((handler) =>
            handler !== methodsWithoutRoutes && mayServe(handler, request, settings.router)
          ),
      });
    this.#app = app;
    this.#appPaths = pathsOf(app?.routes ?? []);
    const isProbe = (request: BareRequest, requestContext: SiteRequestContext): boolean =>
      pathOf(request) === HEALTH_PATH || this.#isReadinessProbe(request, requestContext);
    const withMonitoring = <R>(
      respond: (request: BareRequest, requestContext: SiteRequestContext) => R,
      statusOf: (result: Awaited<R>) => number,
    ): (request: BareRequest, requestContext: SiteRequestContext) => R | Promise<Awaited<R>> =>
      withRequestRecording(
        options.requests,
        withResponseCounting(respond, { stats: options.stats, isProbe, statusOf }),
        statusOf,
      );
    this.respond = withMonitoring(
      (request, requestContext) => this.#respond(request, requestContext),
      ({ response, upgrade }) => (upgrade ?? response).status,
    );
    this.#respondWithoutApp = withMonitoring(
      (request, requestContext): ResponseOrPromise =>
        this.#probeResponse(request, requestContext) ??
          andThen(dispatcher.answer(request, requestContext), withPrivate),
      ({ status }) => status,
    );
  }

  /** Returns the problems of the current methods. */
  checkRoutes(): readonly RouteProblem[] {
    return routeProblems(this.#options.backend.routes, {
      app: this.#app,
      prefix: this.#settings.router.prefix,
    });
  }

  /** Refuses exactly the methods with these problems from now on, and logs each new problem. */
  refuseMethods(problems: readonly RouteProblem[]): void {
    const knownMessages = new Set(this.#problems.map(({ message }) => message));
    for (const problem of new Set(problems.map(({ message }) => message))) {
      if (!knownMessages.has(problem)) this.#options.log.error("the gateway refuses methods", { problem });
    }
    this.#problems = problems;
  }

  /** Returns the error for a method that has a problem. The client does not learn the problem, which names inner things. */
  #refusalOf({ service, endpoint }: ExposedMethod): MuonError | undefined {
    if (!this.#problems.some(({ method }) => method.service === service && method.endpoint === endpoint)) {
      return undefined;
    }
    const detail = "this method is not served because of a mistake in the site: see the log of the gateway";
    return new MuonError("unavailable", detail, { id: this.#settings.id, notProcessed: true });
  }

  /** All routes that the site currently serves, in the format `GET /orders/:id`. */
  get paths(): readonly string[] {
    return [...new Set([...this.#appPaths, ...this.dispatcher.paths, `GET ${HEALTH_PATH}`])];
  }

  /** Whether a `GET` route of a method or of the application has exactly this path. */
  declares(path: string): boolean {
    const { router } = this.#settings;
    const route = router.routeAt("GET", path)?.target.route;
    return route !== undefined && withPrefix(router.prefix, route.path) === path ||
      ["GET", "ALL"].some((method) => this.#appPaths.includes(`${method} ${path}`));
  }

  /** Whether a request, or the request that a preflight asks about, is for the route of a method. */
  hasRoute(head: RequestHead): boolean {
    return this.#settings.router.routeAt(
      routeMethod(head.method, (name) => head.header(name)),
      withoutQuery(head.path),
    ) !== undefined;
  }

  /** Responds to a request. Without an application, this needs neither a web `Request` nor a promise. */
  answer(
    request: BareRequest,
    requestContext: SiteRequestContext,
  ): BareAnswer | Promise<BareAnswer | WebAnswer> {
    if (this.#middleware === undefined) return this.#respondWithoutApp(request, requestContext);
    return this.respond(request, requestContext).then(({ response, bufferedBody: body }) =>
      body === undefined
        ? response
        : { status: response.status, statusText: "", headers: response.headers, body }
    );
  }

  /** Responds to a request for a WebSocket or a tunnel at a port of muon. */
  async upgrade(request: BareRequest, peer: Peer): Promise<ProxyAnswer> {
    if (this.#middleware === undefined) {
      return await this.#respondWithoutApp(request, { peer, isUpgrade: true });
    }
    const { response, upgrade } = await this.respond(request, { peer, isUpgrade: true });
    const bareResponse = answerOf(response);
    return upgrade === undefined
      ? bareResponse
      : { ...upgrade, headers: bareResponse.headers, cookies: bareResponse.cookies! };
  }

  /** Responds to the request of another server. With a `connection`, that server also accepts the WebSockets of methods. */
  async fetch(
    request: Request,
    { address, identity }: Peer,
    connection?: NativeConnection,
  ): Promise<Response> {
    // Read the address now, because the runtimes' servers forget it once they have the response.
    const peer = { address, identity };
    const isUpgrade = connection !== undefined && wantsSocket(request);
    const { isReady } = this.#options;
    const { response, upgrade } = await this.respond(request, { peer, connection, isUpgrade, isReady });
    if (upgrade === undefined || connection === undefined) return response;
    if (upgrade.opened === undefined) {
      throw new TypeError('With server: "native", a handler cannot open a tunnel');
    }
    return connection.upgrade({ headers: response.headers, open: upgrade.opened });
  }

  #respond(request: BareRequest, requestContext: SiteRequestContext): Promise<SiteResponse> {
    const { dispatcher } = this;
    const bareResponse = this.#probeResponse(request, requestContext) ??
      (this.#middleware === undefined
        ? dispatcher.answer(request, requestContext)
        : refuseHost(request, this.#settings));
    if (bareResponse !== undefined) return siteResponseOf(bareResponse);
    // Read the headers now, because Deno discards the headers of a request once a route has upgraded it.
    const origin = request.headers.get("origin");
    const requestHeaders = pageHeaders(request);
    const page = this.#settings.cors.pageOf(request.method, requestHeaders, origin);
    if (origin === null || page !== "allowed") return this.#throughMiddleware(request, requestContext, page);
    // Let an allowed page's preflight skip the middleware, because a preflight has no credentials and would not pass a
    // guard.
    if (request.method === "OPTIONS" && requestHeaders.get("access-control-request-method") !== null) {
      return siteResponseOf(dispatcher.answer(request, requestContext));
    }
    const corsHeaders = this.#settings.cors.headers(origin, requestHeaders)!;
    return this.#throughMiddleware(request, requestContext, page)
      .then((result) => ({ ...result, response: withCors(result.response, corsHeaders) }));
  }

  #throughMiddleware(
    request: BareRequest,
    requestContext: SiteRequestContext,
    page: Page,
  ): Promise<SiteResponse> {
    const { runQueued } = this.#options;
    const { router, errorAnswer } = this.#settings;
    const routeAt = router.routeFinder();
    const respond = (): Promise<SiteResponse> =>
      this.#middleware!.respond(request, requestContext, { routeAt, page });
    if (runQueued === undefined && this.#problems.length === 0) return respond();
    const refuse = (error: MuonError): Promise<SiteResponse> => {
      const bareResponse = refuseRestRequest(request, error);
      return siteResponseOf(errorAnswer?.(bareResponse, request) ?? bareResponse);
    };
    const target = router.match(request, routeAt)?.target ?? router.namedAt(pathOf(request));
    // Refuse before the application runs, because one of its routes may hide the method.
    const refusal = target && this.#refusalOf(target);
    if (refusal !== undefined) return refuse(refusal);
    return runQueued?.(request, target, respond).then((result) =>
      result instanceof MuonError ? refuse(result) : result
    ) ?? respond();
  }

  #isReadinessProbe(request: BareRequest, { isReady, isUpgrade }: SiteRequestContext): boolean {
    return isReady !== undefined && !isUpgrade &&
      isReadinessProbe({ method: request.method, path: pathOf(request) }) &&
      !this.declares(READINESS_PATH) && this.acceptsProbe(request);
  }

  /**
   * Whether a probe's host name is accepted. A load balancer may use any name. But a site without `hosts` refuses every
   * domain, so it must not look healthy under one.
   */
  acceptsProbe(request: BareRequest): boolean {
    if (this.#namesHosts) return true;
    const host = pageHeaders(request).get("host");
    return host === null || this.#settings.cors.isOwnHost(host);
  }

  /**
   * Responds to `/healthz` and `/readyz` before the middleware and the host check, because a load balancer has no
   * credentials and may use any host name. It would also take a fallback page or a redirect for a success.
   */
  #probeResponse(request: BareRequest, requestContext: SiteRequestContext): BareAnswer | undefined {
    if (this.#isReadinessProbe(request, requestContext)) {
      return readinessResponse(request.method, requestContext.isReady!());
    }
    if (pathOf(request) !== HEALTH_PATH || this.declares(HEALTH_PATH) || !this.acceptsProbe(request)) {
      return undefined;
    }
    return request.method === "GET"
      ? HEALTHY_RESPONSE
      : request.method === "HEAD"
      ? responseToHead(HEALTHY_RESPONSE)
      : undefined;
  }
}

/** Whether one of the paths that a handler declares may match a request. */
function mayServe(handler: GatewayHandler, request: Request, { backend, prefix }: MethodRouter): boolean {
  return pathsOfHandler(handler, backend.routes, prefix).some((line) => {
    const [verb, pattern = ""] = line.split(" ");
    const isForPath = pattern.endsWith("*")
      ? pathOf(request).startsWith(pattern.slice(0, -1))
      : pathOf(request) === pattern;
    return isForPath && (verb === "ALL" || verb === request.method && !wantsSocket(request));
  });
}

async function siteResponseOf(pending: ResponseOrPromise): Promise<SiteResponse> {
  const bareResponse = withPrivate(await pending);
  // Represent an upgrade as 204, because a `Response` cannot have the status 101.
  return bareResponse.status === 101
    ? { response: responseOf({ ...bareResponse, status: 204 }), upgrade: bareResponse }
    : { response: responseOf(bareResponse), error: bareResponse.error };
}

/**
 * Adds CORS headers so that an allowed page can read the application's own response, unless that response already has a
 * CORS policy.
 */
function withCors(response: Response, cors: BareAnswer["headers"]): Response {
  if (response.status === 101 || response.headers.has("access-control-allow-origin")) return response;
  const copy = new Response(response.body, response);
  const vary = joinVary(response.headers.get("vary") ?? undefined, "origin");
  for (const [name, value] of Object.entries({ ...cors, vary })) copy.headers.set(name, value);
  return copy;
}
