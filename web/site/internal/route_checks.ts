/**
 * Gives the routes of a site's Hono application the checks that a method gets: the origin, the caller, the rate and the
 * size of the body.
 *
 * A middleware may respond like a route, as `app.mount` does, and muon cannot know that in advance. So the time of the
 * checks depends on what matches the request:
 *
 * - A route is checked directly before it runs. As for a method, the middleware has run by then.
 * - A request that may change something, and that only a middleware can serve, is checked before all middleware.
 * - Any other response of the application is checked before it is sent. Until then, a static file may serve the request.
 *
 * @module
 */

import type { Context } from "hono";
import { errorReason, MuonError, withReason } from "../../../runtime/base/model/errors.ts";
import type { Limits } from "../../../runtime/base/model/policy.ts";
import { isGetOrHead } from "../../rest/body.ts";
import { requestWithCookieToken } from "../../rest/cookie_token.ts";
import { pathOf } from "../../rest/entry_checks.ts";
import { REST_ERROR_ID } from "../../rest/errors.ts";
import { isEventSource } from "../../rest/reconnect.ts";
import { refuseRestRequest } from "../../rest/rest_server.ts";
import { type Cors, type Page, pageHeaders } from "../../../runtime/base/http/cors.ts";
import type { BareAnswer, Peer } from "../../../runtime/base/http/host.ts";
import { responseOf } from "../../../runtime/base/http/response.ts";
import { andThen, isPromise } from "../../../runtime/base/util/async.ts";
import { tooLarge } from "../../../runtime/base/http/body.ts";
import { type Admission, callOfSite } from "../../access/admission.ts";
import type { Called } from "../../access/authorize.ts";
import { requestWithQueryToken } from "../../access/query_token.ts";
import { wantsSocket } from "../../calls/sockets.ts";
import type { DispatchSettings } from "../../dispatch/settings.ts";
import { copyRequestWith } from "../../routing/middleware_view.ts";
import { middlewareCorsOf } from "./hono_response.ts";
import { declarationIn, type OpenRouteOptions } from "./open_route.ts";

/** The settings that the checks of all requests to a site share. */
export interface RouteCheckSettings extends Pick<DispatchSettings, "id" | "cors" | "errorAnswer"> {
  readonly limits: Required<Limits>;
  readonly admission: Pick<Admission, "admit" | "checksCallers">;
  /** Whether one of the site's `handlers` may serve a request. Such a handler admits the caller itself. */
  isForHandler(request: Request): boolean;
  /** Sends a request to the application, on behalf of the request with this context. */
  askApp(request: Request, context: Context): Response | Promise<Response>;
}

/** What matches a request. */
export interface Matches {
  /** The application's matching middleware, up to its first matching route. */
  readonly handlers: readonly object[];
  /** The pattern of that route, if there is one. */
  readonly ownRoute: string | undefined;
}

/** Runs the next handlers of the application. */
type Proceed = () => unknown;

const PROBE_PATHS: readonly string[] = ["/healthz", "/readyz"];

/** Checks one request of a client. The requests that the application makes itself are not checked. */
export class RouteChecks {
  /** What `openRoute` has declared for the request. */
  declaration: OpenRouteOptions = {};
  /** The response with which the request was refused. */
  refusal: BareAnswer | undefined;
  readonly #site: RouteCheckSettings;
  readonly #request: Request;
  readonly #peer: Peer;
  /** The method that serves the request, unless a middleware responds in its place, as a cache does. */
  #method: Called | undefined;
  #page: Page = "unknown";
  #isPreflight = false;
  #isChecked = false;
  #sizeError: MuonError | undefined;

  constructor(site: RouteCheckSettings, request: Request, peer: Peer) {
    this.#site = site;
    this.#request = request;
    this.#peer = peer;
  }

  /** Runs before the first middleware. `method` is the method whose route or name the request has. */
  beforeApp(
    context: Context,
    matches: Matches & { readonly method: Called | undefined },
    proceed: Proceed,
  ): unknown {
    const request = this.#request;
    const { ownRoute } = matches;
    if (ownRoute === undefined) this.#method = matches.method;
    if (this.#method !== undefined && request.method !== "OPTIONS") return proceed();
    this.declaration = declarationIn(matches.handlers);
    // Classify the page now, because Deno discards the headers of a request once a route has upgraded it.
    this.#page = this.#site.cors.pageOf(request.method, pageHeaders(request));
    this.#isPreflight = isPreflight(request);
    const onlyReads = isGetOrHead(request) && !wantsSocket(request);
    if (onlyReads || ownRoute === undefined && this.#site.isForHandler(request)) return proceed();
    this.#limitBody(context);
    // Do not wait for a route for all paths, or for the route of a WebSocket: a middleware often responds before it.
    const waitsForRoute = ownRoute !== undefined && ownRoute !== "/*" && !wantsSocket(request);
    if (this.#sizeError === undefined && (waitsForRoute || this.#isPreflight)) return proceed();
    return andThen(
      this.#page === "foreign" ? this.#askAppForCors(context) : undefined,
      (appCors) => andThen(this.#check(request, appCors), (refusal) => refusal ?? proceed()),
    );
  }

  /** Runs before a route of the application. */
  beforeRoute(context: Context, proceed: Proceed): unknown {
    if (this.#isPreflight || this.#isChecked) return proceed();
    return andThen(this.#check(context.req.raw, this.#corsIn(context)), (refusal) => refusal ?? proceed());
  }

  /** Returns the application's own response, or the response that must replace it. */
  afterApp(response: Response): Response | Promise<Response> {
    // Anybody may send a preflight, so its response must carry no data.
    if (this.#isPreflight && this.#site.admission.checksCallers) {
      discard(response);
      const headers = [...response.headers].filter(([name]) => !name.startsWith("content-"));
      return new Response(null, { status: response.status, headers });
    }
    if (this.#isPreflight || this.#isChecked && this.#sizeError === undefined) return response;
    return andThen(this.#check(this.#request, this.#corsIn({ res: response })), (refusal) => {
      if (refusal !== undefined) discard(response);
      return refusal ?? response;
    });
  }

  /** Returns the refusal of the request, if it has one. `appCors` is the policy of a middleware that allows its page. */
  #check(request: Request, appCors: Cors | undefined): Response | undefined | Promise<Response | undefined> {
    const { cors, id, errorAnswer } = this.#site;
    this.#isChecked = true;
    const page = appCors?.pageOf(request.method, pageHeaders(request)) ?? this.#page;
    const refuse = (error: unknown): Response => {
      const headers = appCors?.headers(request.headers.get("origin"), pageHeaders(request));
      const refusal = refuseRestRequest(request, error, { headers });
      return responseOf(this.refusal = errorAnswer?.(refusal, request) ?? refusal);
    };
    if (this.#sizeError !== undefined) return refuse(this.#sizeError);
    // An image or a frame of another site only reads, and that site cannot see the response.
    const isForged = page === "foreign" || page === "embedding" && !isGetOrHead(request);
    if (isForged && !this.declaration.crossSite) {
      return refuse(withCure(cors.refusal(pageHeaders(request), id), "crossSite: true"));
    }
    try {
      const admitted = this.#admit(request, page);
      return isPromise(admitted) ? admitted.then(() => undefined, refuse) : undefined;
    } catch (error) {
      return refuse(error);
    }
  }

  #admit(request: Request, page: Page): unknown {
    const { admission } = this.#site;
    if (!admission.checksCallers || isGetOrHead(request) && PROBE_PATHS.includes(pathOf(request))) {
      return undefined;
    }
    const cannotSetHeaders = wantsSocket(request) || isEventSource(request);
    const withToken = cannotSetHeaders ? requestWithQueryToken(request, undefined) : request;
    const called = this.#method ?? callOfSite(this.declaration.anonymous);
    return admission.admit(requestWithCookieToken(withToken, page), this.#peer, called);
  }

  /** Notes a body that declares too many bytes. A body without a length fails when it is read beyond the limit. */
  #limitBody({ req }: Context): void {
    const { maxMessage: limit = this.#site.limits.maxMessage } = this.declaration;
    const request = this.#request;
    const fail = (size: string): MuonError =>
      this.#sizeError = withCure(tooLarge(size, { limit, what: "input", id: REST_ERROR_ID }), "maxMessage");
    const declaredLength = request.headers.get("content-length");
    if (Number(declaredLength) > limit) fail(declaredLength!);
    if (declaredLength !== null || isGetOrHead(request) || request.body === null) return;
    let length = 0;
    const counter = new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller): void {
        length += chunk.length;
        if (length <= limit) return controller.enqueue(chunk);
        const { detail } = fail(`more than ${limit}`);
        // Throw what Hono treats as an `HTTPException`, so that the log shows no failure of the route.
        throw Object.assign(new Error(detail), { getResponse: () => new Response(detail, { status: 413 }) });
      },
    });
    req.raw = copyRequestWith(request, { body: request.body.pipeThrough(counter) });
  }

  #corsIn(holder: Pick<Context, "res">): Cors | undefined {
    return this.#page === "foreign"
      ? middlewareCorsOf(holder, this.#request.headers.get("origin"))
      : undefined;
  }

  /** Asks the middleware whether it allows the request's page, in the same way as a browser: with a preflight. */
  async #askAppForCors(context: Context): Promise<Cors | undefined> {
    const { url, method, headers } = this.#request;
    const preflight = new Request(url, {
      method: "OPTIONS",
      headers: { "origin": headers.get("origin")!, "access-control-request-method": method },
    });
    const response = await this.#site.askApp(preflight, context);
    discard(response);
    return this.#corsIn({ res: response });
  }
}

/** Whether a request is the question with which a browser learns what a foreign page may send. */
export function isPreflight({ method, headers }: Request): boolean {
  return method === "OPTIONS" && headers.has("access-control-request-method");
}

/** Adds to a refusal the option of `openRoute` that lifts it. */
function withCure(error: MuonError, option: string): MuonError {
  const { status, id, notProcessed } = error;
  const detail = `${error.detail}. To open this route, give it openRoute({ ${option} })`;
  return withReason(new MuonError(status, detail, { id, notProcessed }), errorReason(error));
}

function discard(response: Response): void {
  response.body?.cancel().catch(() => {});
}
