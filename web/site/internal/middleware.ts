/**
 * Runs the Hono application of a site for a request, and for the requests that the application makes itself.
 *
 * @module
 */

import type { OpenSpan } from "../../../runtime/base/model/span.ts";
import type { ExecutionContext } from "hono";
import { TYPED_CALL_HEADER } from "../../../runtime/base/model/call.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { isGetOrHead } from "../../rest/body.ts";
import { middlewareFor, setRequestState } from "../../../runtime/service/hono_app.ts";
import type { Page } from "../../../runtime/base/http/cors.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { NativeConnection } from "../../../runtime/base/http/native_server.ts";
import { pathOf } from "../../rest/entry_checks.ts";
import { refuseRestRequest } from "../../rest/rest_server.ts";
import type { SiteEntryPointOptions } from "../../../runtime/service/web.ts";
import type { BareRequest, Peer, ProxyAnswer } from "../../../runtime/base/http/host.ts";
import { responseOf } from "../../../runtime/base/http/response.ts";
import { isPromise } from "../../../runtime/base/util/async.ts";
import type { RouteFinder } from "../../calls/router.ts";
import { wantsSocket } from "../../calls/sockets.ts";
import { headersWithSocketToken, isRefusedOverSocket, refusalOverSocket } from "../../calls/typed_socket.ts";
import { isFromTypedClient } from "../../routing/by_name.ts";
import { forwardedAddress } from "../../access/client_address.ts";
import { RequestChecks, type RequestCheckSettings } from "./request_checks.ts";
import { canonicalPathOf } from "../../static/canonical_path.ts";
import { hasStaleRoute, refuseMisroutedCall } from "../../calls/typed_call.ts";
import { type ClientState, connectionBindings } from "./conn_info.ts";
import { executionContextOf } from "./execution_context.ts";
import { LastHandler, type LastHandlerSettings, type SiteRequestContext } from "./last_handler.ts";
import { type DispatchState, type HonoDispatch, runApp } from "./last_route.ts";
import type { WebOptions } from "../options.ts";
import { type MiddlewareView, socketMiddlewareView } from "../../routing/middleware_view.ts";
import { TAGGED_OUTPUT } from "../../client/route_protocol.ts";
import { withMarkAfterMiddleware } from "../../rest/typed_mark.ts";
import { withPrivate } from "../../routing/default_headers.ts";
import { withFinalHeaders } from "./final_headers.ts";
import { AppRequestFactory, isForwardedHttps, isWebRequest } from "./app_request.ts";
import { type CallProgress, refusalCorsHeaders, toTypedClientError } from "./typed_refusal.ts";

/**
 * The delay in ms after which `stopping` is aborted for a request that begins during a shutdown. It gives the request
 * time to pass through the middleware.
 */
const LATE_ABORT_DELAY = 250;

/** Options of {@link MiddlewareRunner}. */
export interface MiddlewareRunnerOptions
  extends
    LastHandlerSettings,
    RequestCheckSettings,
    Pick<SiteEntryPointOptions, "process">,
    Pick<WebOptions, "trustedProxies" | "forwardedProto"> {
  readonly log: Logger;
  /** The signal that becomes `c.env.stopping`. @default {a signal that is never aborted} */
  readonly stopping?: AbortSignal | undefined;
  /**
   * Makes the shutdown of the process wait for a promise, which must never reject. On the edge, each request brings its
   * own function for this.
   */
  readonly waitUntil: ((work: Promise<unknown>) => void) | undefined;
}

/** The response of a site, and the upgrade that its middleware has let through. */
export interface SiteResponse {
  readonly response: Response;
  readonly upgrade?: ProxyAnswer | undefined;
  /** What the application has thrown, or else the error with which muon has responded, unless a middleware has changed the status. */
  readonly error?: ProxyAnswer["error"];
  /**
   * The body of the response, if the entry point has created it as bytes or a string, and no middleware has read or
   * replaced it.
   */
  readonly bufferedBody?: Uint8Array | string | undefined;
}

/** All that a site knows about the client's request while its application runs. */
export interface RouteRequestState extends ClientState, DispatchState {
  readonly site: MiddlewareRunnerOptions;
  readonly handler: LastHandler;
  readonly execution: ExecutionContext;
  hasResponded: boolean;
  /** The trace that all contexts of the request share. @default {the request has no context yet} */
  trace?: { readonly traceparent: string; readonly span: OpenSpan | undefined };
  /** Is called with the status of the application's response. */
  onResponse?: (status: number) => void;
}

/** Runs the Hono application of a site, whose last route leads to muon's dispatcher. */
export class MiddlewareRunner {
  readonly #options: MiddlewareRunnerOptions;
  readonly #requestFactory: AppRequestFactory;
  /** What `c.env` says about each connection. A port of muon passes the same peer with all requests of a connection. */
  readonly #bindingsByPeer = new WeakMap<Peer, object>();

  constructor(options: MiddlewareRunnerOptions) {
    this.#options = options;
    this.#requestFactory = new AppRequestFactory(options.cors);
  }

  /**
   * Responds to a request whose host has already been checked.
   *
   * @param original The `Request` of another server, or the request that a port of muon has read.
   */
  async respond(
    original: BareRequest,
    requestContext: SiteRequestContext,
    { routeAt, page }: { readonly routeAt: RouteFinder; readonly page: Page },
  ): Promise<SiteResponse> {
    const { app, router, log } = this.#options;
    // Treat a request with `TYPED_CALL_HEADER` as a typed call, because a middleware may still change its HTTP method or
    // its path. Exclude GET and HEAD, because a proxy's login check copies the header into such a request.
    const isTypedCall = !isGetOrHead(original) && original.headers.get(TYPED_CALL_HEADER) !== null ||
      isFromTypedClient(original);
    // Refuse a stale route before the application runs. The application may meanwhile serve the old path itself, and
    // the client would never learn the new path.
    if (isTypedCall && router.servesTypedCalls && hasStaleRoute(original, router)) {
      const refusedRequest = {
        request: original,
        path: pathOf(original),
        headers: refusalCorsHeaders(original),
      };
      const refusal = refuseMisroutedCall(refusedRequest, router);
      return { response: responseOf(withPrivate(refusal)), error: refusal.error };
    }
    // Read the headers now, because Deno discards the headers of a request once a route has upgraded it.
    const refusesOverSocket = requestContext.isUpgrade && isRefusedOverSocket(original, this.#options.cors);
    const delivery = {
      isHttps: this.#isForwardedHttps(original),
      isNative: requestContext.connection !== undefined,
    };
    // Build the request outside of `try` if it comes from muon's port, because the port itself responds to an HTTP
    // method that a `Request` cannot have.
    let request = isWebRequest(original) ? undefined : this.#requestFactory.of(original, delivery);
    let view: MiddlewareView | undefined;
    try {
      request ??= this.#requestFactory.of(original, delivery);
      view = this.#middlewareViewOf(request, routeAt);
    } catch (error) {
      const refusal = refuseRestRequest(original, error);
      return { response: responseOf(withPrivate(refusal)), error: refusal.error };
    }
    request = view?.middlewareRequest ?? request;
    const isPlainHttp = request.url.startsWith("http:");
    const callProgress: CallProgress | undefined = isTypedCall ? { stage: "in middleware" } : undefined;
    const checks = new RequestChecks(this.#options, { request, requestContext, page });
    const handler = new LastHandler(this.#options, {
      checks,
      request,
      isGuest: !delivery.isNative && isWebRequest(original),
      middlewareView: view,
      requestContext,
      routeAt,
      call: callProgress,
    });
    if (requestContext.isUpgrade) handler.finish = requestContext.connection?.afterUpgrade;
    const executionContext = executionContextOf(
      requestContext.waitUntil ?? this.#waitUntil,
      requestContext.context,
    );
    // The first context is always the client's request, because no code can make a request with `c.env` before that
    // context exists.
    let contextCount = 0;
    const routeRequestState: RouteRequestState = {
      log,
      clientAddress: this.#clientAddressOf(request, requestContext.peer),
      dispatchFor: (entering) => contextCount++ === 0 ? handler : this.#innerDispatch(entering, handler),
      site: this.#options,
      handler,
      execution: executionContext,
      hasResponded: false,
    };
    let response: Response | undefined;
    try {
      let appResponse = await runApp(app, request, {
        bindings: this.#bindingsOf(request, requestContext, routeRequestState),
        context: executionContext,
        pattern: handler.routeOf(request)?.path,
      });
      if (!handler.isDispatched) {
        const checked = checks.afterApp(appResponse);
        appResponse = isPromise(checked) ? await checked : checked;
        handler.answer = checks.refusal ?? handler.answer;
      }
      response = handler.end(appResponse);
    } catch (error) {
      handler.abandon();
      throw error;
    } finally {
      routeRequestState.hasResponded = true;
      routeRequestState.onResponse?.(response?.status ?? 500);
    }
    const { answer: muonResponse, downloadPolicy } = handler;
    response = withFinalHeaders(response, { isPlainHttp, downloadPolicy });
    if (refusesOverSocket && response.status >= 300) {
      const refusalResponse = await toTypedClientError(response, pathOf(request), { stage: "in middleware" });
      const upgrade = refusalOverSocket(await refusalResponse.text());
      return { response: responseOf({ ...upgrade, status: 204 }), upgrade };
    }
    if (
      callProgress && response.status >= 300 && response.status !== 304 &&
      response.status !== muonResponse?.status
    ) {
      return { response: await toTypedClientError(response, pathOf(request), callProgress) };
    }
    const upgrade = muonResponse?.status === 101 && response.status === 204 ? muonResponse : undefined;
    const { thrown } = routeRequestState;
    const error = thrown !== undefined
      ? MuonError.from(thrown)
      : response.status === muonResponse?.status
      ? muonResponse.error
      : undefined;
    const result = { response, upgrade, error, bufferedBody: handler.wholeBodyOf(response) };
    // Look at both responses, because a cache responds without a method, and a filter may drop the method's headers.
    const variant = muonResponse?.headers[TYPED_CALL_HEADER] ??
      (callProgress && response.headers.get(TYPED_CALL_HEADER));
    return variant === TAGGED_OUTPUT && response.status === 200
      ? withMarkAfterMiddleware(result, variant)
      : result;
  }

  #clientAddressOf({ headers }: Request, peer: Peer): string | null {
    const { trustedProxies } = this.#options;
    return trustedProxies === undefined ? null : forwardedAddress(headers, trustedProxies) ?? peer.address;
  }

  #bindingsOf(
    request: Request,
    { peer, environment, connection }: SiteRequestContext,
    routeRequestState: RouteRequestState,
  ): object {
    const bindings = { peer, stopping: this.#stoppingFor(connection) };
    setRequestState(bindings, routeRequestState);
    if (connection !== undefined) {
      connection.addBindings(bindings, request);
      return bindings;
    }
    if (!this.#bindingsByPeer.has(peer)) this.#bindingsByPeer.set(peer, connectionBindings(peer));
    return Object.assign(bindings, this.#bindingsByPeer.get(peer), environment);
  }

  /**
   * Returns the `stopping` signal for a request. A request that begins during a shutdown gets a signal that aborts a
   * little later, because a route that listens for the abort would otherwise never end. This can happen because Deno's
   * port may stay open during a shutdown.
   */
  #stoppingFor(connection: NativeConnection | undefined): AbortSignal {
    const { clock, stopping = new AbortController().signal } = this.#options;
    if (connection === undefined || !stopping.aborted || clock.virtual) return stopping;
    const delayedAbort = new AbortController();
    clock.after(LATE_ABORT_DELAY, () => delayedAbort.abort(stopping.reason));
    return delayedAbort.signal;
  }

  readonly #waitUntil = (work: Promise<unknown>): void => {
    const { log, waitUntil } = this.#options;
    const workWithErrorLog = Promise.resolve(work).catch((error) =>
      log.error("a route failed after its response", { error })
    );
    waitUntil?.(workWithErrorLog);
  };

  #isForwardedHttps(request: BareRequest): boolean {
    const { router, trustedProxies = 0, forwardedProto = true } = this.#options;
    if (!forwardedProto || trustedProxies === 0) return false;
    // Do not change the URL of the application's own WebSockets, because Deno can upgrade only the original request.
    if (wantsSocket(request) && !router.match(request)) return false;
    return isForwardedHttps(request, trustedProxies);
  }

  #middlewareViewOf(
    request: Request,
    routeAt: RouteFinder,
  ): MiddlewareView | undefined {
    const target = wantsSocket(request) ? this.#options.router.match(request, routeAt)?.target : undefined;
    return target &&
      socketMiddlewareView(request, target.route?.method ?? "POST", headersWithSocketToken(request.headers));
  }

  /**
   * Handles a request that the application itself makes with `c.env`. Such a request has its own body, streams and
   * response, unless it passes on the client's call: as a copy of the request, or as a call by name or a WebSocket at
   * another path.
   */
  #innerDispatch(request: Request, outer: LastHandler): HonoDispatch {
    const { router } = this.#options;
    const { requestContext, call, checks, isGuest } = outer.appRequest;
    if (request === outer.appRequest.request) return outer;
    const isSocket = requestContext.isUpgrade === true && request.headers.has("upgrade") &&
      router.streamAt(pathOf(request)) !== undefined;
    const isClientCall = isSocket || call !== undefined && this.#isTypedCall(request);
    const handler = new LastHandler(this.#options, {
      request,
      isGuest,
      middlewareView: isSocket ? socketMiddlewareView(request, request.method) : undefined,
      requestContext: {
        ...requestContext,
        anySpelling: this.#isSafeAlternativeSpelling(pathOf(request)),
        isCounted: checks?.admitted !== undefined,
      },
      routeAt: router.routeFinder(),
      call: isClientCall ? call : undefined,
    });
    handler.finish = async (pendingResponse): Promise<Response | undefined> => {
      let response: Response | undefined;
      try {
        response = await pendingResponse;
        return response &&= handler.end(response);
      } finally {
        if (response === undefined) handler.abandon();
        if (isClientCall) {
          outer.answer = handler.answer ?? outer.answer;
          outer.isDispatched ||= handler.isDispatched;
        }
        outer.streams.endIfUnread(handler.streams, response);
      }
    };
    return handler;
  }

  /**
   * Whether the entry point treats a request as a call of the typed client, rather than as plain REST with copied
   * headers.
   */
  #isTypedCall(request: Request): boolean {
    return request.headers.has(TYPED_CALL_HEADER)
      ? this.#options.router.typedCallHeaderOf(request) !== undefined
      : isFromTypedClient(request);
  }

  /** Whether a path has an unusual spelling, but matches the same middleware as its canonical spelling. */
  #isSafeAlternativeSpelling(path: string): boolean {
    const { routes } = this.#options.app;
    const guardsOf = (spelling: string): string => middlewareFor(`GET ${spelling}`, routes).join(" ");
    return canonicalPathOf(path) !== path && guardsOf(path) === guardsOf(canonicalPathOf(path));
  }
}
