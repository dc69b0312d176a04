/**
 * Routes a request, admits its caller, and calls its method: at a gateway, and at a site in any process.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { readRequestBody } from "../../runtime/rest/body.ts";
import { headersWithCookieToken, requestWithCookieToken } from "../../runtime/rest/cookie_token.ts";
import { errorText } from "../../runtime/rest/errors.ts";
import { textOf } from "../../runtime/rest/field_value.ts";
import { readFields } from "../../runtime/rest/fields.ts";
import { type Answer, checkHostAndOrigin, type Visit } from "../../runtime/rest/front_door.ts";
import { isEventSource, withRetryForEventSource } from "../../runtime/rest/reconnect.ts";
import { refuse, RestServer, ROUTES_ONLY, withoutInternal } from "../../runtime/rest/rest_server.ts";
import { alwaysReconnects } from "../../runtime/rest/route_events.ts";
import type { RouteMatch } from "../../runtime/rest/route_table.ts";
import { pageHeaders } from "../../runtime/system/cors.ts";
import type {
  BareAnswer,
  BareHeaders,
  BareRequest,
  MessageSocket,
  RequestHead,
} from "../../runtime/system/host.ts";
import { subprotocols } from "../../runtime/system/protocol_router.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import { CallHeaders } from "../../runtime/transport/http/headers.ts";
import { andThen, isPromise } from "../../runtime/util/async.ts";
import type { Called } from "../access/authorize.ts";
import { checkedSocket } from "../access/checked_socket.ts";
import { headOf, headWithToken, requestWithToken } from "../access/query_token.ts";
import { MethodRouter } from "../calls/router.ts";
import { serveSocket, type SocketCall, wantsSocket } from "../calls/sockets.ts";
import { callStyleOf, queryOf } from "../calls/typed_call.ts";
import { withRoomForBase64 } from "../calls/typed_client.ts";
import {
  checkMeantMethod,
  headersWithSocketToken,
  isRefusedOverSocket,
  isTypedSocket,
  offersTypedSocket,
  openingTypedSocket,
  PROTOCOL_HEADER,
  refusalOverSocket,
} from "../calls/typed_socket.ts";
import { calledByName } from "../routing/by_name.ts";
import { typedCalls } from "../handlers/typed_calls.ts";
import { type Passed, pathsOfHandler, type Unrouted } from "../routing/handler.ts";
import { withDownloadPolicy } from "../routing/page_policy.ts";
import { withPrefix } from "../routing/prefix.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { recordedAdmission } from "./recorded_requests.ts";
import type { ApiArrival, DispatcherOptions, DispatchSettings } from "./settings.ts";
import { serveUnrouted } from "./unrouted.ts";

/** The method that a handler has chosen for a request without a route. */
interface HandlerChoice extends RouteMatch<ExposedMethod> {
  readonly visit: Visit<ApiArrival>;
  /** The input; `undefined`: what the query and the body of the request have. */
  readonly input: unknown;
}

const ID = "muon.api";
/** What is called if it is no method. */
const NO_METHOD = { name: "", request: null, response: null, metadata: {} };
/** Headers of a WebSocket's request that become metadata, if its host cannot list them all. */
const SOCKET_METADATA: readonly string[] = ["authorization", "cookie", "x-api-key"];

/** Serves the methods of a backend, and handlers. */
export class Dispatcher {
  readonly settings: DispatchSettings;
  readonly #server: RestServer<ExposedMethod>;
  readonly #typedServer: RestServer<ExposedMethod>;

  constructor(options: DispatcherOptions) {
    const { backend, clock, limits, requests, prefix = "", isWeb = false } = options;
    const { checkDownload, reconnectStreams, refusesConflicts } = options;
    const servesTypedCalls = options.handlers.includes(typedCalls);
    const router = new MethodRouter(backend, { prefix, servesTypedCalls, isWeb });
    const admission = requests ? recordedAdmission(options.admission, requests) : options.admission;
    this.settings = { ...options, id: ID, router, admission };
    const shared = { clock, accept: backend.accept, servesTypedCalls, prefix, checkDownload };
    this.#server = new RestServer({ ...shared, limits, reconnectStreams, refusesConflicts });
    this.#typedServer = new RestServer({ ...shared, limits: withRoomForBase64(limits) });
  }

  /** All that is served now, as `GET /orders/:id`. */
  get paths(): readonly string[] {
    const { backend: { routes }, handlers, prefix = "" } = this.settings;
    const versions = routes.methods.flatMap((method) => method.versions ?? method);
    const routed = versions.flatMap(({ route }) =>
      route === undefined ? [] : `${route.method} ${withPrefix(prefix, route.path)}`
    );
    const ofHandlers = handlers.flatMap((handler) => pathsOfHandler(handler, routes, prefix));
    return [...new Set([...routed, ...ofHandlers])];
  }

  /** Responds to a request, and gives an error its final form. It neither throws nor rejects. */
  answer(request: BareRequest, arrival: ApiArrival): Answer {
    const { reconnectStreams, errorAnswer } = this.settings;
    let answer = this.#dispatch(request, arrival);
    if (arrival.isUpgrade && isRefusedOverSocket(request, this.settings.cors)) {
      return andThen(answer, (final) => final.error ? refusalOverSocket(errorText(final.error)) : final);
    }
    if (reconnectStreams) answer = withRetryForEventSource(answer, request);
    if (errorAnswer === undefined) return answer;
    return andThen(answer, (final) => final.error === undefined ? final : errorAnswer(final, request));
  }

  /**
   * Takes a request to its method. A handler that calls a method comes back here with its `choice`. A WebSocket goes on in
   * {@link Dispatcher.socket}, which a gateway also calls directly.
   */
  #dispatch(sent: BareRequest, arrival: ApiArrival, choice?: HandlerChoice): Answer {
    const { settings } = this;
    const { router, backend, isWeb } = settings;

    // Find the method, and check where the request comes from.
    const match = choice ?? router.match(sent, arrival.routeAt);
    const visit = choice?.visit ?? checkHostAndOrigin(sent, settings, { arrival, target: match?.target });
    if ("status" in visit) return visit;
    if (match === undefined) return serveUnrouted(visit, this.#forHandlers(visit), settings);
    const { target: method, parameters } = match;
    const refusal = isWeb ? this.#refusalOfSite(visit, method) : undefined;
    if (refusal !== undefined) return refuse(sent, refusal, visit);
    if (isWeb && method.method.metadata.stream === "true" && wantsSocket(sent)) {
      return orRefusal(visit, () => this.#upgrade(visit, match));
    }

    // Admit the caller, choose the method's version, and call it.
    const style = callStyleOf(visit, method, { note: router.noteOf(sent), byName: choice });
    const request = this.#withToken(visit, method.streams && isEventSource(sent), method);
    const call = ({ added, without, recheck }: Passed, target: ExposedMethod): Answer =>
      (target.tagged ? this.#typedServer : this.#server).answer(request, {
        peer: arrival.peer,
        match: { target: recheck === undefined ? target : { ...target, recheck }, parameters },
        contentType: target.tagged && target.readInput === undefined ? "application/json" : undefined,
        headers: style.headers,
        metadata: style.ifMatch === undefined ? added : { "if-match": style.ifMatch, ...added },
        without,
        input: choice?.input,
        settings: backend.settingsFor?.(target),
      });
    let answer = orRefusal({ request, headers: style.headers }, () =>
      andThen(
        this.#admit(request, arrival, method),
        (caller) => andThen(backend.choose(method), (version) => call(caller, style.adapt(version))),
      ));
    arrival.onCall?.(answer);

    if (alwaysReconnects(method) || method.serverSentEvents && settings.reconnectStreams) {
      answer = withRetryForEventSource(answer, sent, method);
    }
    return isWeb && method.download !== undefined ? andThen(answer, withDownloadPolicy) : answer;
  }

  #refusalOfSite(
    { request, page, arrival }: Visit<ApiArrival>,
    method: ExposedMethod,
  ): MuonError | undefined {
    if (page === "embedding" && !method.crossSite) {
      return this.settings.cors.refusal(pageHeaders(request), ID);
    }
    if (arrival.hasPassed?.(method) !== false && request.headers.get(ROUTES_ONLY) === null) return undefined;
    const detail = "this method is served only at its own path, behind the guards of that path";
    return new MuonError("permission_denied", detail, { id: ID, notProcessed: true });
  }

  /**
   * Returns a request with its token in `authorization`.
   *
   * @param lacksHeaders Whether a browser cannot set headers on such a request, so that the token may be in the query.
   */
  #withToken({ request, page }: Visit, lacksHeaders: boolean, method?: ExposedMethod): BareRequest {
    const readsQuery = lacksHeaders && this.settings.readsQueryToken;
    return requestWithCookieToken(readsQuery ? requestWithToken(request, method) : request, page);
  }

  /** As `Admission.admit`, with the metadata of the site's middleware. */
  #admit(
    request: Pick<BareRequest, "headers">,
    { peer, metadata }: ApiArrival,
    called: Called,
  ): Passed | Promise<Passed> {
    const passed = this.settings.admission.admit(request, peer, called);
    if (metadata === undefined) return passed;
    const given = Object.entries(metadata).filter((entry): entry is [string, string] =>
      entry[1] !== undefined
    );
    return andThen(passed, (first) => ({
      ...first,
      without: [...first.without, ...Object.keys(metadata)],
      added: { ...Object.fromEntries(given), ...first.added },
    }));
  }

  #upgrade(visit: Visit<ApiArrival>, match: RouteMatch<ExposedMethod>): Answer {
    if (!visit.arrival.isUpgrade) {
      throw new MuonError("unimplemented", "this server accepts no WebSockets", { id: ID });
    }
    const head = headOf(visit.request);
    const { admitted, serve } = this.socket(head, match, visit);
    if (isTypedSocket(visit.request)) return admitted.then(() => openingTypedSocket(serve));
    const offersJson = subprotocols(head.header(PROTOCOL_HEADER)).includes("json");
    const headers: BareAnswer["headers"] = offersJson ? { [PROTOCOL_HEADER]: "json" } : {};
    return admitted.then(() => ({ status: 101, headers, body: null, opened: serve }));
  }

  /** Begins a call over a WebSocket. If the caller is refused, `admitted` rejects, and `serve` sends only that error. */
  socket(
    sent: RequestHead,
    { target, parameters }: RouteMatch<ExposedMethod>,
    { arrival, page }: Pick<Visit<ApiArrival>, "arrival" | "page">,
  ): { readonly admitted: Promise<unknown>; serve(socket: MessageSocket): void } {
    const { backend, clock, limits, readsQueryToken } = this.settings;
    const head = readsQueryToken ? headWithToken(sent, target) : sent;
    const sentHeaders: BareHeaders = {
      get: (name) => head.header(name),
      forEach: head.forEach?.bind(head) ?? ((told) => {
        for (const name of SOCKET_METADATA) if (head.header(name) !== null) told(head.header(name)!, name);
      }),
    };
    const isTyped = offersTypedSocket(sentHeaders);
    const headers = headersWithCookieToken(headersWithSocketToken(sentHeaders) ?? sentHeaders, page);
    const given = new CallHeaders(headers);
    const passed = new Promise<Passed>((resolve) => {
      if (isTyped) checkMeantMethod(headers, target);
      resolve(this.#admit({ headers }, arrival, target));
    });
    const admitted = passed.then(async ({ added, without }) => ({
      target: isTyped ? calledByName(await backend.choose(target), "browser") : await backend.choose(target),
      metadata: withoutInternal(given.metadata(limits.maxMetadata), without).with(added),
      peer: arrival.peer,
    }));
    const recheck = async (): Promise<unknown> => (await passed).recheck?.();
    const query = queryOf(head.path);
    // The host calls `serve` after the middleware has returned. The callback of `then` has the middleware's async context.
    const begun = Promise.withResolvers<SocketCall>();
    const ended = begun.promise.then((one) => one.signal.aborted ? undefined : backend.acceptSocket(one));
    const call = (one: SocketCall): Promise<void> => (begun.resolve(one), ended);
    const how = { call, clock, limits, parameters, query, isTyped, admitted };
    return { admitted, serve: (socket) => serveSocket(checkedSocket(socket, clock, recheck), how) };
  }

  #forHandlers(visit: Visit<ApiArrival>): Unrouted {
    const { backend: { routes, catalog, absences }, clock, limits, errorAnswer, isWeb, cors } = this.settings;
    const { path, page, arrival } = visit;
    const upgrade = arrival.isUpgrade === true;
    const request = this.#withToken(visit, upgrade || isEventSource(visit.request));
    return {
      request,
      path,
      upgrade,
      routes,
      catalog,
      ...absences && { absences },
      environment: arrival.environment,
      isWeb,
      prefix: this.settings.router.prefix,
      apiAuth: this.settings.apiAuth,
      anySpelling: arrival.anySpelling,
      hasOwnErrors: errorAnswer !== undefined,
      clock,
      limits,
      query: () =>
        readFields(queryOf(request.path ?? pathOfUrl(request.url)), limits)
          .map(([name, value]) => [name, textOf(value, name)]),
      body: () => readRequestBody(request, { clock, limits }),
      call: (target, input) =>
        this.#dispatch(visit.request, arrival, { target, parameters: {}, visit, input }),
      admit: async (name) => {
        if (isWeb && page === "embedding") throw cors.refusal(pageHeaders(request), ID);
        return await this.#admit(request, arrival, { record: { name }, method: NO_METHOD });
      },
    };
  }

  /** Waits for running calls. At the signal, ends the streams that are still open. */
  async drain(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#server.drain(signal), this.#typedServer.drain(signal)]);
  }
}

/** Returns the response of a step. What the step throws or rejects with becomes the response. */
function orRefusal({ request, headers }: Pick<Visit, "request" | "headers">, step: () => Answer): Answer {
  const refused = (error: unknown): BareAnswer => refuse(request, error, { headers });
  try {
    const answer = step();
    return isPromise(answer) ? answer.catch(refused) : answer;
  } catch (error) {
    return refused(error);
  }
}
