/**
 * Runs the Hono application of a site for a request, and for the requests that the application makes itself.
 *
 * @module
 */

import type { ExecutionContext } from "hono";
import { TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import { onlyReads } from "../../runtime/rest/body.ts";
import { refusal } from "../../runtime/rest/errors.ts";
import { middlewareFor } from "../../runtime/rest/hono_app.ts";
import type { Logger } from "../../runtime/system/log.ts";
import type { NativeConnection } from "../../runtime/system/native_server.ts";
import { pathOf } from "../../runtime/rest/front_door.ts";
import { refuse } from "../../runtime/rest/rest_server.ts";
import type { SiteDoorOptions } from "../../runtime/rest/web.ts";
import type { BareRequest, ProxyAnswer } from "../../runtime/system/host.ts";
import { responseOf } from "../../runtime/system/response.ts";
import { isPromise } from "../../runtime/util/async.ts";
import type { RouteFinder } from "../calls/router.ts";
import { wantsSocket } from "../calls/sockets.ts";
import { headersWithSocketToken, isRefusedOverSocket, refusalOverSocket } from "../calls/typed_socket.ts";
import { isFromTypedClient } from "../routing/by_name.ts";
import { forwardedAddress } from "../access/client_address.ts";
import { spellingOf } from "../static/spelling.ts";
import { isStale, refuseAstray } from "../calls/typed_call.ts";
import { connectionBindings, siteBindings } from "./conn_info.ts";
import { executionContextOf } from "./execution_context.ts";
import { TYPED_CALL } from "../deprecated/as_route.ts";
import { browserCalls } from "../deprecated/browser_calls.ts";
import { imitation } from "../deprecated/imitation.ts";
import { type HandlerSettings, LastHandler, type SiteArrival } from "./last_handler.ts";
import { type Dispatch, runApp } from "./last_route.ts";
import type { HonoApp, WebOptions } from "./options.ts";
import { type Passage, socketPassage } from "../routing/passage.ts";
import { AppRequests, isForwardedHttps, isWebRequest } from "./shown_request.ts";
import { type CallProgress, corsFor, forTypedClient } from "./typed_refusal.ts";

/** How long a request that begins during a stop has to pass the middleware before its `stopping` is aborted, in ms. */
const LATE_ABORT = 250;

/** Options of {@link Middleware}. */
export interface MiddlewareOptions
  extends
    HandlerSettings,
    Pick<SiteDoorOptions, "process">,
    Pick<WebOptions, "trustedProxies" | "forwardedProto"> {
  readonly app: HonoApp;
  readonly log: Logger;
  /** For `c.env.stopping`. @default {a signal that is never aborted} */
  readonly stopping?: AbortSignal | undefined;
  /** Lets the stop of the process wait for work, which never rejects. On the edge, each request brings such a function. */
  readonly waitUntil: ((work: Promise<unknown>) => void) | undefined;
}

/** The response of a site, and the upgrade that its middleware has let through. */
export interface SiteResponse {
  readonly response: Response;
  readonly upgrade?: ProxyAnswer | undefined;
  /** The body of the response, if the door has made it whole, and no middleware has read or replaced it. */
  readonly whole?: Uint8Array | string | undefined;
}

/** The key in `c.env` of a function that returns the {@link RouteRequest}. A log of `c.env` must not show its headers. */
export const ROUTE_REQUEST: unique symbol = Symbol("muon.web.request");

/** What `contextOf` needs to know about the client's request. */
export interface RouteRequest {
  readonly site: MiddlewareOptions;
  readonly handler: LastHandler;
  readonly execution: ExecutionContext;
  hasResponded: boolean;
  /** Gets the status of the application's response. */
  onResponse?: (status: number) => void;
}

/** Runs the Hono application of a site, whose last route is a door. */
export class Middleware {
  readonly #options: MiddlewareOptions;
  readonly #requests: AppRequests;

  constructor(options: MiddlewareOptions) {
    this.#options = options;
    this.#requests = new AppRequests(options.cors);
  }

  /**
   * Responds to a request whose host is ours.
   *
   * @param sent The `Request` of another server, or what a port of muon has read.
   * @param routeAt Finds the route of this request.
   */
  async respond(sent: BareRequest, arrival: SiteArrival, routeAt: RouteFinder): Promise<SiteResponse> {
    const { app, router, log } = this.#options;
    // A middleware may still change the HTTP method or the path of a call. The login check of a proxy only reads.
    const tagged = !onlyReads(sent) && sent.headers.get(TYPED_CALL_HEADER) !== null ||
      isFromTypedClient(sent);
    // The application may serve the old path itself by now, and the client would never learn of the new one.
    if (tagged && router.servesTypedCalls && isStale(sent, router)) {
      const visit = { request: sent, path: pathOf(sent), headers: corsFor(sent) };
      return { response: responseOf(refuseAstray(visit, router)) };
    }
    // Read now: Deno forgets the headers of a request that a route has upgraded.
    const refusesOverSocket = arrival.isUpgrade && isRefusedOverSocket(sent, this.#options.cors);
    const delivery = { isHttps: this.#isForwardedHttps(sent), isNative: arrival.connection !== undefined };
    // The port responds itself to a method that no `Request` can have.
    let request = isWebRequest(sent) ? undefined : this.#requests.of(sent, delivery);
    let passage: Passage | undefined;
    try {
      request ??= this.#requests.of(sent, delivery);
      const pending = this.#passageOf(request, routeAt);
      passage = isPromise(pending) ? await pending : pending;
    } catch (error) {
      return { response: responseOf(refuse(sent, error)) };
    }
    request = passage?.shown ?? request;
    const call: CallProgress | undefined = tagged ? { stage: "in middleware" } : undefined;
    const handler = new LastHandler(this.#options, { request, passage, arrival, routeAt, call });
    if (arrival.isUpgrade) handler.finish = arrival.connection?.afterUpgrade;
    const execution = executionContextOf(arrival.waitUntil ?? this.#waitUntil, arrival.context);
    const forRoutes: RouteRequest = { site: this.#options, handler, execution, hasResponded: false };
    let response: Response | undefined;
    try {
      response = handler.end(
        await runApp(app, request, {
          bindings: this.#bindingsOf(request, arrival, forRoutes),
          context: execution,
          log,
          dispatch: handler,
          pattern: handler.routeOf(request)?.path,
          inner: (inner) => this.#innerDispatch(inner, handler),
        }),
      );
    } catch (error) {
      handler.abandon();
      throw error;
    } finally {
      forRoutes.hasResponded = true;
      forRoutes.onResponse?.(response?.status ?? 500);
    }
    const { answer } = handler;
    if (refusesOverSocket && response.status >= 300) {
      const refused = await forTypedClient(response, pathOf(request), { stage: "in middleware" });
      const upgrade = refusalOverSocket(await refused.text());
      return { response: responseOf({ ...upgrade, status: 204 }), upgrade };
    }
    if (call && response.status >= 300 && response.status !== 304 && response.status !== answer?.status) {
      return { response: await forTypedClient(response, pathOf(request), call) };
    }
    const upgrade = answer?.status === 101 && response.status === 204 ? answer : undefined;
    return { response, upgrade, whole: handler.wholeBodyOf(response) };
  }

  #bindingsOf(
    request: Request,
    { peer, environment, connection }: SiteArrival,
    forRoutes: RouteRequest,
  ): object {
    const { trustedProxies = 0 } = this.#options;
    const stopping = this.#stoppingFor(connection);
    const bindings = siteBindings(peer, stopping, forwardedAddress(request.headers, trustedProxies));
    // V8 creates a function that is assigned straight to a property in its old space, where it keeps the whole request alive.
    const routeRequest = (): RouteRequest => forRoutes;
    bindings[ROUTE_REQUEST] = routeRequest;
    if (connection === undefined) return Object.assign(bindings, connectionBindings(peer), environment);
    connection.addBindings(bindings, request);
    return bindings;
  }

  /** Deno's port may stay open during a stop. A route that begins then and listens for the abort would never end. */
  #stoppingFor(connection: NativeConnection | undefined): AbortSignal {
    const { clock, stopping = new AbortController().signal } = this.#options;
    if (connection === undefined || !stopping.aborted || clock.virtual) return stopping;
    const late = new AbortController();
    clock.after(LATE_ABORT, () => late.abort(stopping.reason));
    return late.signal;
  }

  readonly #waitUntil = (work: Promise<unknown>): void => {
    const { log, waitUntil } = this.#options;
    const logged = Promise.resolve(work).catch((error) =>
      log.error("a route failed after its response", { error })
    );
    waitUntil?.(logged);
  };

  #isForwardedHttps(request: BareRequest): boolean {
    const { router, trustedProxies = 0, forwardedProto } = this.#options;
    if (!forwardedProto || trustedProxies === 0) return false;
    // Deno upgrades only the original request, which the application's own WebSockets therefore keep.
    if (wantsSocket(request) && !router.match(request)) return false;
    return isForwardedHttps(request, trustedProxies);
  }

  #passageOf(request: Request, routeAt: RouteFinder): Passage | Promise<Passage> | undefined {
    const { router, handlers } = this.#options;
    // A cache in the middleware would keep the response for the typed client.
    const { url } = request;
    if ((url.includes(TYPED_CALL) || url.includes("%")) && new URL(url).searchParams.has(TYPED_CALL)) {
      throw refusal("invalid_argument", `the parameter ${TYPED_CALL} is reserved`);
    }
    const mayBeByName = handlers.includes(browserCalls) && router.match(request, routeAt) === undefined;
    const imitated = mayBeByName ? imitation(request, this.#options) : undefined;
    if (imitated !== undefined || !wantsSocket(request)) return imitated;
    const target = router.match(request, routeAt)?.target;
    return target &&
      socketPassage(request, target.route?.method ?? "POST", headersWithSocketToken(request.headers));
  }

  /**
   * Handles a request that the application makes with `c.env`. It has its own body, streams and response, unless it hands the
   * client's call on: as a copy, or as a call by name or a WebSocket at another path.
   */
  async #innerDispatch(request: Request, outer: LastHandler): Promise<Dispatch> {
    const { router } = this.#options;
    const { arrival, call, passage } = outer.given;
    if (request === outer.given.request || await passage?.isCopy?.(request)) return outer;
    const isSocket = arrival.isUpgrade === true && request.headers.has("upgrade") &&
      router.streamAt(pathOf(request)) !== undefined;
    const isHandedOn = isSocket || call !== undefined && this.#isTypedCall(request);
    const handler = new LastHandler(this.#options, {
      request,
      passage: isSocket ? socketPassage(request, request.method) : undefined,
      arrival: { ...arrival, anySpelling: this.#hasSameGuards(pathOf(request)) },
      routeAt: router.routeFinder(),
      call: isHandedOn ? call : undefined,
    });
    handler.finish = async (pending): Promise<Response | undefined> => {
      let response: Response | undefined;
      try {
        response = await pending;
        return response &&= handler.end(response);
      } finally {
        if (response === undefined) handler.abandon();
        if (isHandedOn) outer.answer = handler.answer ?? outer.answer;
        outer.streams.endIfUnread(handler.streams, response);
      }
    };
    return handler;
  }

  /** Whether the door takes a request for the typed client's, and not for plain REST with copied headers. */
  #isTypedCall(request: Request): boolean {
    return request.headers.has(TYPED_CALL_HEADER)
      ? this.#options.router.noteOf(request) !== undefined
      : isFromTypedClient(request);
  }

  /** Whether the patterns of the middleware treat a path as they treat its usual spelling. */
  #hasSameGuards(path: string): boolean {
    const { routes } = this.#options.app;
    const guardsOf = (one: string): string => middlewareFor(`GET ${one}`, routes).join(" ");
    return spellingOf(path) !== path && guardsOf(path) === guardsOf(spellingOf(path));
  }
}
