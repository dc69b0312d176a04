/**
 * Routes a request, admits its caller, and calls its method: at a gateway, and at a site in any process.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { isGetOrHead, readRequestBody } from "../rest/body.ts";
import { headersWithCookieToken, requestWithCookieToken } from "../rest/cookie_token.ts";
import { restErrorJson } from "../rest/errors.ts";
import { fieldTextOf } from "../rest/field_value.ts";
import { readUrlEncodedFields } from "../rest/fields.ts";
import {
  type AdmittedRequest,
  checkHostAndOrigin,
  pathOf,
  type ResponseOrPromise,
} from "../rest/entry_checks.ts";
import { isEventSource, withRetryForEventSource } from "../rest/reconnect.ts";
import {
  refuseRestRequest,
  RestServer,
  ROUTES_ONLY_HEADER,
  withoutInternalMetadata,
} from "../rest/rest_server.ts";
import { alwaysReconnects } from "../rest/route_events.ts";
import type { RouteMatch } from "../rest/route_table.ts";
import { pageHeaders } from "../../runtime/base/http/cors.ts";
import type {
  BareAnswer,
  BareHeaders,
  BareRequest,
  MessageSocket,
  RequestHead,
} from "../../runtime/base/http/host.ts";
import { selectSubprotocol, subprotocols } from "../../runtime/base/http/protocol_router.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import { CallHeaders } from "../../runtime/transport/http_calls.ts";
import { andThen, isPromise } from "../../runtime/base/util/async.ts";
import { type AdmittedCall, callOfSite, NO_METHOD, SITE_NAME } from "../access/admission.ts";
import { ROUTES_PATH } from "../client/route_protocol.ts";
import { checkedSocket } from "../access/checked_socket.ts";
import { headOf, headWithQueryToken, requestWithQueryToken } from "../access/query_token.ts";
import { MethodRouter } from "../calls/router.ts";
import { serveSocket, type SocketCall, wantsSocket } from "../calls/sockets.ts";
import { callStyleOf, queryOf } from "../calls/typed_call.ts";
import { limitsForBase64 } from "../calls/typed_call_policy.ts";
import {
  checkIntendedMethod,
  headersWithSocketToken,
  isRefusedOverSocket,
  isTypedSocket,
  offersTypedSocket,
  refusalOverSocket,
  SUBPROTOCOL_HEADER,
  typedSocketResponse,
} from "../calls/typed_socket.ts";
import { adaptForCallByName } from "../routing/by_name.ts";
import { askedNameOf, typedCalls } from "../handlers/typed_calls.ts";
import { type DescribedHandler, type Passed, pathsOfHandler, type Unrouted } from "../routing/handler.ts";
import { withDownloadPolicy } from "../routing/page_policy.ts";
import { withPrefix } from "../routing/prefix.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { recordedAdmission } from "./recorded_requests.ts";
import type { DispatchContext, DispatcherOptions, DispatchSettings } from "./settings.ts";
import { serveUnrouted } from "./unrouted.ts";
import { isAsk, withViewPermission } from "./view_permission.ts";

/** The method that a handler has chosen for a request without a route. */
interface HandlerChoice extends RouteMatch<ExposedMethod> {
  readonly admittedRequest: AdmittedRequest<DispatchContext>;
  /** The input. If it is `undefined`, the input is read from the query and the body of the request. */
  readonly input: unknown;
}

const ERROR_ID = "muon.api";

/** Serves requests with the methods of a backend, or else with the handlers. */
export class Dispatcher {
  readonly settings: DispatchSettings;
  readonly #server: RestServer<ExposedMethod>;
  readonly #typedServer: RestServer<ExposedMethod>;

  constructor(options: DispatcherOptions) {
    const { backend, clock, limits, requests, prefix = "", hasMiddleware } = options;
    const servesTypedCalls = options.handlers.includes(typedCalls);
    const router = new MethodRouter(backend, { prefix, servesTypedCalls });
    const admission = requests ? recordedAdmission(options.admission, requests) : options.admission;
    this.settings = { ...options, id: ERROR_ID, router, admission };
    const sharedServerOptions = { clock, accept: backend.accept, servesTypedCalls, prefix, hasMiddleware };
    this.#server = new RestServer({ ...sharedServerOptions, limits, reconnectStreams: true });
    this.#typedServer = new RestServer({ ...sharedServerOptions, limits: limitsForBase64(limits) });
  }

  /** All routes that are currently served, in the format `GET /orders/:id`. */
  get paths(): readonly string[] {
    const { backend: { routes }, handlers, prefix = "" } = this.settings;
    const versions = routes.methods.flatMap((method) => method.versions ?? method);
    const methodPaths = versions.flatMap(({ route }) =>
      route === undefined ? [] : `${route.method} ${withPrefix(prefix, route.path)}`
    );
    const handlerPaths = handlers.flatMap((handler) => pathsOfHandler(handler, routes, prefix));
    return [...new Set([...methodPaths, ...handlerPaths])];
  }

  /** Responds to a request, and converts an error response to its final format. It neither throws nor rejects. */
  answer(request: BareRequest, context: DispatchContext): ResponseOrPromise {
    const response = this.#dispatch(request, context);
    if (context.isUpgrade && isRefusedOverSocket(request, this.settings.cors)) {
      return andThen(
        response,
        (settled) => settled.error ? refusalOverSocket(restErrorJson(settled.error)) : settled,
      );
    }
    return this.#withFinalError(withRetryForEventSource(response, request), request);
  }

  /** Whether a handler serves a request to everybody, as `staticFiles` does with a file that it has. */
  async isPublic(request: BareRequest, context: DispatchContext): Promise<boolean> {
    if (wantsSocket(request)) return false;
    const { environment, anySpelling } = context;
    for (const { isPublic } of this.settings.handlers as readonly DescribedHandler[]) {
      const prefix = this.settings.router.prefix;
      if (await isPublic?.({ request, path: pathOf(request), prefix, environment, anySpelling })) return true;
    }
    return false;
  }

  /** Returns what a request without a route calls: the site itself, or the method whose route the typed client asks for. */
  callOfUnrouted(request: BareRequest, isAnonymous: boolean | undefined): AdmittedCall {
    const { router, backend } = this.settings;
    const isRouteList = router.servesTypedCalls && isGetOrHead(request) &&
      pathOf(request) === router.prefix + ROUTES_PATH;
    if (isAnonymous || !isRouteList) return callOfSite(isAnonymous);
    const { service = SITE_NAME, method = "" } = askedNameOf(request);
    return backend.routes.find(service, method) ?? { record: { name: service }, method: NO_METHOD };
  }

  /**
   * Admits the caller of a request before a site's middleware runs. Pass the result to {@link Dispatcher.answer} as
   * `admitted`, so that the request is not admitted twice.
   */
  admit(
    checked: AdmittedRequest<DispatchContext>,
    called: AdmittedCall,
    method: ExposedMethod | undefined,
  ): Passed | Promise<Passed> {
    const { request, requestContext: { peer, isUpgrade = false } } = checked;
    const cannotSetHeaders = method === undefined
      ? wantsSocket(request) || isEventSource(request)
      : isUpgrade && method.method.metadata.stream === "true" || method.streams && isEventSource(request);
    return this.settings.admission.admit(this.#withToken(checked, cannotSetHeaders, method), peer, called);
  }

  /** Converts the refusal of a request that has not reached {@link Dispatcher.answer} to its final format. */
  finalRefusal(
    refusal: BareAnswer,
    request: BareRequest,
    method: ExposedMethod | undefined,
  ): ResponseOrPromise {
    if (offersTypedSocket(request.headers)) return refusal;
    return this.#withFinalError(
      method ? withRetryForEventSource(refusal, request, method) : refusal,
      request,
    );
  }

  #withFinalError(response: ResponseOrPromise, request: BareRequest): ResponseOrPromise {
    const { errorAnswer } = this.settings;
    if (errorAnswer === undefined) return response;
    return andThen(
      response,
      (settled) => settled.error === undefined ? settled : errorAnswer(settled, request),
    );
  }

  /**
   * Routes a request to its method. When a handler calls a method, this function is called again with the handler's
   * `choice`. A WebSocket continues in `#beginSocketCall`.
   */
  #dispatch(original: BareRequest, context: DispatchContext, choice?: HandlerChoice): ResponseOrPromise {
    const { settings } = this;
    const { router, backend } = settings;

    // Find the method, and check where the request comes from.
    const match = choice ?? router.match(original, context.routeAt);
    const admittedRequest = choice?.admittedRequest ??
      checkHostAndOrigin(original, settings, { arrival: context, target: match?.target });
    if ("status" in admittedRequest) return admittedRequest;
    if (match === undefined) {
      return serveUnrouted(admittedRequest, this.#unroutedOf(admittedRequest), settings);
    }
    const { target: method, parameters } = match;
    const refusal = settings.refusalOf?.(method) ?? this.#refusalOf(admittedRequest, method);
    if (refusal !== undefined) return refuseRestRequest(original, refusal, admittedRequest);
    if (method.method.metadata.stream === "true" && wantsSocket(original)) {
      return catchAsResponse(admittedRequest, () => this.#upgradeToSocket(admittedRequest, match));
    }

    // Admit the caller, choose the method's version, and call it.
    const callStyle = callStyleOf(admittedRequest, method, {
      note: router.typedCallHeaderOf(original),
      byName: choice,
    });
    const request = this.#withToken(admittedRequest, method.streams && isEventSource(original), method);
    const callMethod = ({ added, without, recheck }: Passed, target: ExposedMethod): ResponseOrPromise =>
      (target.tagged ? this.#typedServer : this.#server).respond(request, {
        peer: context.peer,
        match: { target: recheck === undefined ? target : { ...target, recheck }, parameters },
        contentType: target.tagged && target.readInput === undefined ? "application/json" : undefined,
        headers: callStyle.headers,
        metadata: callStyle.ifMatch === undefined ? added : { "if-match": callStyle.ifMatch, ...added },
        without,
        input: choice?.input,
        settings: backend.settingsFor?.(target),
      });
    let response = catchAsResponse({ request, headers: callStyle.headers }, () =>
      andThen(
        isAsk(method)
          ? this.#admitAsk(request, context, method)
          : this.#admitRequest(request, context, method),
        (caller) =>
          andThen(backend.choose(method), (version) => callMethod(caller, callStyle.adapt(version))),
      ));
    context.onCall?.(response);

    if (alwaysReconnects(method) || method.serverSentEvents) {
      response = withRetryForEventSource(response, original, method);
    }
    return method.download !== undefined ? andThen(response, withDownloadPolicy) : response;
  }

  #refusalOf(
    { request, page, requestContext: context }: AdmittedRequest<DispatchContext>,
    method: ExposedMethod,
  ): MuonError | undefined {
    if (page === "embedding" && !method.crossSite) {
      return this.settings.cors.refusal(pageHeaders(request), ERROR_ID);
    }
    if (
      context.hasPassedMiddlewareOf?.(method) !== false && request.headers.get(ROUTES_ONLY_HEADER) === null
    ) {
      return undefined;
    }
    const detail = "this method is served only at its own path, behind the guards of that path";
    return new MuonError("permission_denied", detail, { id: ERROR_ID, notProcessed: true });
  }

  /**
   * Returns the request with the token from its cookie or its query moved to `authorization`.
   *
   * @param cannotSetHeaders Whether browsers cannot set headers on this kind of request, so that the token may be in the
   *   query.
   */
  #withToken(
    { request, page }: AdmittedRequest,
    cannotSetHeaders: boolean,
    method?: ExposedMethod,
  ): BareRequest {
    return requestWithCookieToken(cannotSetHeaders ? requestWithQueryToken(request, method) : request, page);
  }

  /** Like `Admission.admit`, but repeats no earlier check, and adds the metadata from the site's middleware. */
  #admitRequest(
    request: Pick<BareRequest, "headers">,
    { peer, metadata, admitted, isCounted = admitted !== undefined }: DispatchContext,
    called: AdmittedCall,
  ): Passed | Promise<Passed> {
    // A handler or a middleware may have led the request to another method, which needs its own permission.
    const isAdmitted = admitted?.called.record.name === called.record.name &&
      admitted.called.method.name === called.method.name;
    const admissionResult = isAdmitted
      ? admitted.passed
      : this.settings.admission.admit(request, peer, isCounted ? { ...called, isCounted } : called);
    if (metadata === undefined) return admissionResult;
    const definedEntries = Object.entries(metadata).filter((entry): entry is [string, string] =>
      entry[1] !== undefined
    );
    return andThen(admissionResult, (admission) => ({
      ...admission,
      without: [...admission.without, ...Object.keys(metadata)],
      added: { ...Object.fromEntries(definedEntries), ...admission.added },
    }));
  }

  async #admitAsk(request: BareRequest, context: DispatchContext, ask: ExposedMethod): Promise<Passed> {
    const { admission, backend: { routes } } = this.settings;
    const admit = (method: ExposedMethod): unknown =>
      context.sharesMiddlewareOf?.(method) !== false &&
      admission.admit(request, context.peer, { ...method, isCounted: true });
    return await withViewPermission(await this.#admitRequest(request, context, ask), ask, { routes, admit });
  }

  #upgradeToSocket(
    admittedRequest: AdmittedRequest<DispatchContext>,
    match: RouteMatch<ExposedMethod>,
  ): ResponseOrPromise {
    if (!admittedRequest.requestContext.isUpgrade) {
      throw new MuonError("unimplemented", "this server accepts no WebSockets", { id: ERROR_ID });
    }
    const head = headOf(admittedRequest.request);
    const { admitted, serve } = this.#beginSocketCall(head, match, admittedRequest);
    if (isTypedSocket(admittedRequest.request)) return admitted.then(() => typedSocketResponse(serve));
    const selected = selectSubprotocol(subprotocols(head.header(SUBPROTOCOL_HEADER)), "json");
    const headers: BareAnswer["headers"] = selected === "" ? {} : { [SUBPROTOCOL_HEADER]: selected };
    return admitted.then(() => ({ status: 101, headers, body: null, opened: serve }));
  }

  /** Begins a call over a WebSocket. If the caller is refused, `admitted` rejects. */
  #beginSocketCall(
    original: RequestHead,
    { target, parameters }: RouteMatch<ExposedMethod>,
    { requestContext: context, page }: Pick<AdmittedRequest<DispatchContext>, "requestContext" | "page">,
  ): { readonly admitted: Promise<unknown>; serve(socket: MessageSocket): void } {
    const { backend, clock, limits } = this.settings;
    const head = headWithQueryToken(original, target);
    const sentHeaders: BareHeaders = {
      get: (name) => head.header(name),
      forEach: (callback) => head.forEach!(callback),
    };
    const isTyped = offersTypedSocket(sentHeaders);
    const headers = headersWithCookieToken(headersWithSocketToken(sentHeaders) ?? sentHeaders, page);
    const callHeaders = new CallHeaders(headers);
    const pendingAdmission = new Promise<Passed>((resolve) => {
      if (isTyped) checkIntendedMethod(headers, target);
      resolve(this.#admitRequest({ headers }, context, target));
    });
    const pendingAdmittedSocket = pendingAdmission.then(async ({ added, without }) => ({
      target: isTyped
        ? adaptForCallByName(await backend.choose(target), "browser")
        : await backend.choose(target),
      metadata: withoutInternalMetadata(callHeaders.metadata(limits.maxMetadata), without).with(added),
      peer: context.peer,
    }));
    const recheck = async (): Promise<unknown> => (await pendingAdmission).recheck?.();
    const query = queryOf(head.path);
    // Start the call in a `then` callback that is registered here, so that it runs in the middleware's async context.
    // The host calls `serve` only after the middleware has returned.
    const callStarted = Promise.withResolvers<SocketCall>();
    const whenCallEnded = callStarted.promise.then((socketCall) =>
      socketCall.signal.aborted ? undefined : backend.acceptSocket(socketCall)
    );
    const startCall = (
      socketCall: SocketCall,
    ): Promise<void> => (callStarted.resolve(socketCall), whenCallEnded);
    const socketOptions = {
      call: startCall,
      clock,
      limits,
      parameters,
      query,
      isTyped,
      admitted: pendingAdmittedSocket,
    };
    return {
      admitted: pendingAdmittedSocket,
      serve: (socket) => serveSocket(checkedSocket(socket, clock, recheck), socketOptions),
    };
  }

  #unroutedOf(admittedRequest: AdmittedRequest<DispatchContext>): Unrouted {
    const {
      backend: { routes, catalog, absences },
      clock,
      limits,
      errorAnswer,
      checksCredentials = false,
      cors,
    } = this.settings;
    const { path, page, requestContext: context } = admittedRequest;
    const isUpgrade = context.isUpgrade === true;
    const cannotSetHeaders = isUpgrade || isEventSource(admittedRequest.request);
    const request = this.#withToken(admittedRequest, checksCredentials && cannotSetHeaders);
    return {
      request,
      path,
      upgrade: isUpgrade,
      routes,
      catalog,
      ...absences && { absences },
      environment: context.environment,
      prefix: this.settings.router.prefix,
      apiAuth: this.settings.apiAuth,
      anySpelling: context.anySpelling,
      hasOwnErrors: errorAnswer !== undefined,
      clock,
      limits,
      query: () =>
        readUrlEncodedFields(queryOf(request.path ?? pathOfUrl(request.url)), limits)
          .map(([name, value]) => [name, fieldTextOf(value, name)]),
      body: () => readRequestBody(request, { clock, limits }),
      call: (target, input) =>
        this.#dispatch(admittedRequest.request, context, {
          target,
          parameters: {},
          admittedRequest,
          input,
        }),
      admit: async (name) => {
        if (page === "embedding") throw cors.refusal(pageHeaders(request), ERROR_ID);
        const called = name === SITE_NAME
          ? this.callOfUnrouted(request, context.isAnonymous)
          : { record: { name }, method: NO_METHOD };
        return await this.#admitRequest(request, context, called);
      },
    };
  }

  /** Waits until the running calls have finished or the signal aborts. Then ends the streams that are still open. */
  async drain(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#server.drain(signal), this.#typedServer.drain(signal)]);
  }
}

/** Runs a step and returns its response. If the step throws or rejects, returns the error as a response. */
function catchAsResponse(
  { request, headers }: Pick<AdmittedRequest, "request" | "headers">,
  step: () => ResponseOrPromise,
): ResponseOrPromise {
  const errorResponse = (error: unknown): BareAnswer => refuseRestRequest(request, error, { headers });
  try {
    const response = step();
    return isPromise(response) ? response.catch(errorResponse) : response;
  } catch (error) {
    return errorResponse(error);
  }
}
