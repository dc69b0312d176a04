/**
 * The handler that runs after the middleware of a site. One rule keeps guards safe: a method runs only if the
 * middleware has seen a request to that method's own route or name.
 *
 * @module
 */

import type { Context } from "hono";
import { isGetOrHead } from "../../rest/body.ts";
import { restStatusOf } from "../../rest/errors.ts";
import { pathOf } from "../../rest/entry_checks.ts";
import { refuseRestRequest } from "../../rest/rest_server.ts";
import type { BareRequest, ProxyAnswer } from "../../../runtime/base/http/host.ts";
import type { NativeConnection } from "../../../runtime/base/http/native_server.ts";
import { middlewareCorsOf } from "../../../runtime/service/app_cors.ts";
import { limitsForBase64 } from "../../calls/typed_call_policy.ts";
import type { RouteFinder } from "../../calls/router.ts";
import type { Dispatcher } from "../../dispatch/dispatcher.ts";
import type { DispatchContext, DispatchSettings } from "../../dispatch/settings.ts";
import { isTaggedCallByName } from "../../routing/by_name.ts";
import { requiredPolicyOf } from "../../routing/page_policy.ts";
import { withPrefix } from "../../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../../routing/routes.ts";
import { DOWNLOAD_POLICY_HEADER } from "./final_headers.ts";
import { appNotFoundResponse, type RespondOptions, setHonoResponse } from "./hono_response.ts";
import { appRoutesAt, type HonoDispatch, type MatchedRoute, type Matches } from "./last_route.ts";
import { MethodRequest } from "./method_request.ts";
import { OpenStreams } from "./open_streams.ts";
import type { HonoApp, WebOptions } from "../options.ts";
import { copyRequestWith, type MiddlewareView, withoutBodyHeaders } from "../../routing/middleware_view.ts";
import { isPreflight, type RequestChecks } from "./request_checks.ts";
import { SharedBody } from "./shared_body.ts";
import type { CallProgress } from "./typed_refusal.ts";

/** The settings that the {@link LastHandler} objects of all requests to a site share. */
export interface LastHandlerSettings extends Omit<DispatchSettings, "hosts">, Pick<WebOptions, "metadata"> {
  readonly app: HonoApp;
  readonly dispatcher: Dispatcher;
}

/** The context of a request: what the code in front of a site knows about it. */
export interface SiteRequestContext extends DispatchContext {
  /** Keeps the isolate alive until a promise is settled. @default {that of the process} */
  readonly waitUntil?: (promise: Promise<unknown>) => void;
  /** workerd's `ctx`. @default {the platform has none} */
  readonly context?: object | undefined;
  /** Set if the site has `server: "native"`, and the runtime's server has received the request. */
  readonly connection?: NativeConnection | undefined;
  /** Returns whether the process is ready. @default {the site has no `/readyz`, as on the edge and in another server} */
  readonly isReady?: (() => boolean) | undefined;
}

/** One request to the Hono application, with its context. */
export interface AppRequest extends Pick<RespondOptions, "isGuest"> {
  /** The request that the first middleware gets. */
  readonly request: Request;
  /** The middleware view, if `request` differs from what the client has sent, as for a WebSocket. */
  readonly middlewareView: MiddlewareView | undefined;
  readonly requestContext: SiteRequestContext;
  readonly routeAt: RouteFinder;
  /** The progress of the typed client's call, if this request is such a call. */
  readonly call: CallProgress | undefined;
  /** The checks of the client's request. @default {the application itself has made the request} */
  readonly checks?: RequestChecks;
}

const ESCAPED_ASCII = /%[2-7][\da-f]/gi;

/** Serves one request with a method, or with the site's other handlers. */
export class LastHandler implements HonoDispatch {
  readonly appRequest: AppRequest;
  readonly streams: OpenStreams = new OpenStreams();
  /** muon's response, once the request has passed all middleware. */
  answer: ProxyAnswer | undefined;
  /** Whether the dispatcher serves the request, and so has checked it. */
  isDispatched = false;
  /** The policy that the response must keep, if a method has responded with a download. */
  downloadPolicy: string | undefined;
  finish: HonoDispatch["finish"];
  /** muon's response as it was handed to the middleware, and the body from which it was built. */
  #sentToMiddleware: { readonly response: Response; readonly body: ProxyAnswer["body"] } | undefined;
  #body: SharedBody | undefined;
  readonly #site: LastHandlerSettings;

  constructor(site: LastHandlerSettings, appRequest: AppRequest) {
    this.#site = site;
    this.appRequest = appRequest;
  }

  /** Returns the route of a request's method, or its name if that method has no route. */
  routeOf(request: Request): MatchedRoute | undefined {
    const match = this.#matchOf(request);
    if (match === undefined) return undefined;
    const { target: { route }, parameters } = match;
    return {
      path: route === undefined ? pathOf(request) : withPrefix(this.#site.router.prefix, route.path),
      parameters,
    };
  }

  #matchOf(request: Request): ReturnType<RouteFinder> {
    const path = pathOf(request);
    const match = isTaggedCallByName(request) ? undefined : this.#routeAt(request, path);
    if (match) return match;
    const target = this.#site.router.namedAt(path);
    return target && target.route === undefined ? { target, parameters: {} } : undefined;
  }

  begin({ req }: Context, { ownRoute }: Matches): MatchedRoute | undefined {
    const { clock, limits } = this.#site;
    const request = req.raw;
    const route = this.routeOf(request);
    if (
      route !== undefined && ownRoute === undefined && !isGetOrHead(request) &&
      this.appRequest.middlewareView === undefined
    ) {
      const bodyLimits = {
        clock,
        limits: this.appRequest.call === undefined ? limits : limitsForBase64(limits),
      };
      this.#body ??= new SharedBody(request, bodyLimits);
      this.#body.attach(req);
    }
    return route;
  }

  check(context: Context, matches: Matches): ReturnType<HonoDispatch["check"]> {
    const { checks, request } = this.appRequest;
    return checks?.beforeApp(context, matches, this.#matchOf(request)?.target);
  }

  stopPreflight(context: Context, verb: string): Response | undefined {
    // A preflight is not checked, so it must not run a route that takes it for a real request.
    const mayRun = verb === "OPTIONS" || !isPreflight(context.req.raw) ||
      this.appRequest.checks?.declaration.crossSite;
    // The route of another HTTP method is reached only by muon's own preflight, whose response no cache may keep.
    return mayRun ? undefined : context.body(null, verb === "ALL" ? 204 : 403);
  }

  readonly respond = async (context: Context): Promise<Response> => {
    const { middlewareView: view, requestContext, routeAt, call, checks } = this.appRequest;
    const openResponse = checks?.isOnlyForApp ? await appNotFoundResponse(context) : undefined;
    if (openResponse !== undefined) return openResponse;
    this.isDispatched = true;
    // Do not run a call that was already refused. A slow middleware may pass a call on after another middleware has
    // responded that the method will not run.
    if (call?.stage === "refused") return context.body(null, 408);
    if (call !== undefined) call.stage = "at the door";
    const passedRequest = this.#body?.passedOn(context.req) ?? context.req.raw;
    let isUnserved = false;
    let calledMethod: ExposedMethod | undefined;
    const request = view?.toEntryPoint(passedRequest) ?? this.#withReadableBody(passedRequest);
    let dispatchedResponse = await this.#site.dispatcher.answer(
      request,
      {
        peer: requestContext.peer,
        environment: requestContext.environment,
        anySpelling: requestContext.anySpelling,
        isUpgrade: requestContext.isUpgrade === true,
        isAnonymous: checks?.declaration.anonymous,
        admitted: checks?.admitted,
        isCounted: requestContext.isCounted,
        routeAt,
        corsFor: (origin) => middlewareCorsOf(context, origin),
        metadata: this.metadataOf(context),
        hasPassedMiddlewareOf: (method) => this.#isRequestForMethod(calledMethod = method, passedRequest),
        sharesMiddlewareOf: (method) => this.#sharesMiddlewareOf(method, passedRequest),
        unserved: () => void (isUnserved = true),
        onCall: requestContext.onCall,
      },
    );
    if (dispatchedResponse.body instanceof ReadableStream) {
      dispatchedResponse = { ...dispatchedResponse, body: this.streams.add(dispatchedResponse.body) };
    }
    this.answer = dispatchedResponse;
    const { error } = dispatchedResponse;
    // A refusal such as 404 for an unknown path is no error of the application, unless muon itself has failed.
    if (error !== undefined && (calledMethod !== undefined || restStatusOf(error) === 500)) {
      context.error = error;
    }
    if (isUnserved) {
      this.isDispatched = false;
      const notFoundResponse = await checks?.endExemption() ?? await appNotFoundResponse(context);
      if (notFoundResponse !== undefined) return notFoundResponse;
      if (this.#body === undefined) request.body?.cancel().catch(() => {});
      this.isDispatched = true;
    }
    // Show an upgrade as 204, because a `Response` cannot have the status 101.
    const shownResponse = dispatchedResponse.status === 101
      ? { ...dispatchedResponse, status: 204, body: null }
      : dispatchedResponse;
    const response = setHonoResponse(context, shownResponse, {
      isDownload: calledMethod?.download !== undefined,
      isGuest: this.appRequest.isGuest,
    });
    this.#sentToMiddleware = { response, body: shownResponse.body };
    if (calledMethod?.download !== undefined && dispatchedResponse.error === undefined) {
      this.downloadPolicy = requiredPolicyOf(dispatchedResponse);
      response.headers.set(DOWNLOAD_POLICY_HEADER, this.downloadPolicy);
    }
    return response;
  };

  /**
   * Returns the body of a response if muon has created it as bytes or a string, and no middleware has read or replaced
   * it.
   */
  wholeBodyOf(response: Response): Uint8Array | string | undefined {
    const body = response === this.#sentToMiddleware?.response ? this.#sentToMiddleware.body : null;
    return body === null || body instanceof ReadableStream || response.bodyUsed ? undefined : body;
  }

  /** Turns the application's response into the final response. muon's streams end when that response ends. */
  end(response: Response): Response {
    this.#body?.close(this.answer !== undefined);
    return this.streams.endWithResponse(this.#bodyLimitResponse(response) ?? response);
  }

  /** Cleans up a request for which the application has produced no response. */
  abandon(): void {
    this.#body?.close(this.answer !== undefined);
    this.streams.end();
  }

  /**
   * Returns muon's error response if a middleware has tried to read a body that is too large or too slow. The
   * application's response would mislead: a validator treats a failed read as malformed input, and `onError` may treat
   * it as a bug.
   */
  #bodyLimitResponse(response: Response): Response | undefined {
    const error = this.#body?.limitError;
    if (error === undefined || response.status === this.answer?.status) return undefined;
    const refusal = refuseRestRequest({ body: response.body }, error);
    const errorResponse = this.answer = this.#site.errorAnswer?.(refusal, this.appRequest.request) ??
      refusal;
    const headers = withoutBodyHeaders(response.headers);
    for (const [name, value] of Object.entries(errorResponse.headers)) headers.set(name, value);
    return new Response(errorResponse.body as BodyInit | null, {
      status: errorResponse.status,
      headers,
    });
  }

  /**
   * Returns the request that the middleware has passed on, with a body that can still be read. Handlers other than
   * methods get a real `Request`.
   */
  #withReadableBody(passedRequest: Request): BareRequest {
    const body = this.#body;
    const path = pathOf(passedRequest);
    const isForMethod = this.#routeAt(passedRequest, path) !== undefined ||
      body !== undefined && this.#isServedByName(path);
    if (isForMethod) return new MethodRequest(passedRequest, body, this.appRequest.requestContext.connection);
    if (body === undefined || !passedRequest.bodyUsed || body.isLost) return passedRequest;
    return copyRequestWith(passedRequest, { body: body.stream() });
  }

  #isServedByName(path: string): boolean {
    const method = this.#site.router.namedAt(path);
    return method !== undefined && method.route === undefined;
  }

  #routeAt({ method }: Request, path: string): ReturnType<RouteFinder> {
    return this.appRequest.routeAt(method === "HEAD" ? "GET" : method, path);
  }

  /** Whether all middleware that a request for another method would meet, with the same parameters, matches this request. */
  #sharesMiddlewareOf(method: ExposedMethod, request: Request): boolean {
    const { app, router: { prefix } } = this.#site;
    const parameters = this.#matchOf(request)?.parameters ?? {};
    const path = method.route?.path.replaceAll(
      /:(\w+)/g,
      (_, name) => encodeURIComponent(parameters[name] ?? name),
    );
    const passed = appRoutesAt(app, request.method, pathOf(request));
    return appRoutesAt(app, method.route?.method ?? "POST", withPrefix(prefix, path ?? namePathOf(method)))
      .every((route) => passed.includes(route));
  }

  /** Whether a request is for the route of a method, or for its name if it has no route. */
  #isRequestForMethod(method: ExposedMethod, request: Request): boolean {
    const path = pathOf(request);
    if (method.route === undefined) return path === this.#site.router.prefix + namePathOf(method);
    // Decode the path as Hono does. Hono reads `/users/%6De` as `/users/me`, which may have other guards than
    // `/users/:id`.
    const honoPath = path.includes("%") ? path.replace(ESCAPED_ASCII, decodeLikeHono) : path;
    const matchedMethod = this.#routeAt(request, honoPath)?.target;
    return matchedMethod?.service === method.service && matchedMethod.endpoint === method.endpoint;
  }

  /** Evaluates the functions in the site's option `metadata` for a request. */
  metadataOf(context: Context): DispatchContext["metadata"] {
    const { metadata } = this.#site;
    return metadata && Object.fromEntries(
      Object.entries(metadata).map(([key, read]) => {
        const value = read(context) ?? undefined;
        if (value === undefined || typeof value === "string") return [key.toLowerCase(), value];
        throw new TypeError(
          `The metadata ${key} of web must be a string: its function has returned a ${typeof value}`,
        );
      }),
    );
  }
}

function decodeLikeHono(escape: string): string {
  const character = decodeURIComponent(escape);
  return /[\w.~!'()-]/.test(character) ? character : escape;
}
