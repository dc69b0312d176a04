/**
 * Leads requests through the middleware of a site to its door. One rule keeps guards safe: a method runs only if the
 * middleware has seen a request to that method's own route or name.
 *
 * @module
 */

import type { Context } from "hono";
import { TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import { applies, editionIn } from "../../runtime/model/edition.ts";
import { onlyReads } from "../../runtime/rest/body.ts";
import { middlewareFor } from "../../runtime/rest/hono_app.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { statusOf } from "../../runtime/rest/errors.ts";
import { pathOf, routeMethod } from "../../runtime/rest/front_door.ts";
import { refuse } from "../../runtime/rest/rest_server.ts";
import type { RouteMatch } from "../../runtime/rest/route_table.ts";
import type { BareRequest, ProxyAnswer } from "../../runtime/system/host.ts";
import { responseOf } from "../../runtime/system/response.ts";
import { isPromise } from "../../runtime/util/async.ts";
import {
  type ApiArrival,
  type ApiDoor,
  type ApiDoorOptions,
  type RouteFinder,
  wantsSocket,
} from "../routing/api_door.ts";
import { isFromTypedClient, isTagged } from "../routing/by_name.ts";
import { forwardedAddress } from "../access/client_address.ts";
import { withPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../routing/routes.ts";
import { spellingOf } from "../static/spelling.ts";
import { isStale, refuseAstray } from "../calls/typed_call.ts";
import { connectionBindings } from "./conn_info.ts";
import { corsOf, ownNotFound, respondWith } from "./hono.ts";
import { imitation, type ImitationOptions } from "../deprecated/imitation.ts";
import { type Dispatch, type MatchedRoute, runApp } from "./last_route.ts";
import type { HonoApp, WebOptions } from "./options.ts";
import { OpenStreams } from "./open_streams.ts";
import { methodPassage, type Passage, socketPassage } from "./passage.ts";
import { createdRequest, isForwardedHttps, isWebRequest, normalizedRequest } from "./shown_request.ts";
import { type CallProgress, corsFor, forTypedClient } from "./typed_refusal.ts";

/** Options of {@link Middleware}. */
export interface MiddlewareOptions
  extends
    Pick<ApiDoorOptions, "backend" | "clock" | "limits" | "handlers">,
    Pick<WebOptions, "metadata" | "trustedProxies" | "forwardedProto"> {
  readonly app: HonoApp;
  readonly log: Logger;
  /** For `c.env.stopping`. @default {a signal that is never aborted} */
  readonly stopping?: AbortSignal | undefined;
}

/** What the code in front of a site knows about a request. */
export interface SiteArrival extends ApiArrival {
  /** Keeps the isolate alive until a promise is settled. @default {the process stays} */
  readonly waitUntil?: (promise: Promise<unknown>) => void;
}

/** The response of a site, and the upgrade that its middleware has let through. */
export interface SiteResponse {
  readonly response: Response;
  readonly upgrade?: ProxyAnswer | undefined;
  /** The body of the response, if the door has made it whole, and no middleware has read or replaced it. */
  readonly whole?: Uint8Array | string | undefined;
}

/** One request on its way through the application. Each context of Hono has its own. */
interface Exchange {
  readonly passage: Passage;
  readonly arrival: SiteArrival;
  readonly routeAt: RouteFinder;
  readonly streams: OpenStreams;
  /** How far the typed client's call has come, if this request is that call. */
  readonly call: CallProgress | undefined;
  /** The response of the door, once the request has reached it. */
  answer?: ProxyAnswer | undefined;
  /** That response as the middleware has got it, if its body is whole. */
  plain?: { readonly response: Response; readonly whole: Uint8Array | string };
}

const ESCAPED_ASCII = /%[2-7][\da-f]/gi;

/** Runs the Hono application of a site, whose last route is a door. */
export class Middleware {
  readonly #door: ApiDoor;
  readonly #options: MiddlewareOptions;
  readonly #imitating: ImitationOptions;

  constructor(door: ApiDoor, options: MiddlewareOptions) {
    this.#door = door;
    this.#options = options;
    this.#imitating = { ...options, door };
  }

  /**
   * Responds to a request whose host is ours.
   *
   * @param sent The `Request` of another server, or what a port of muon has read.
   * @param routeAt Finds the route of this request.
   */
  async respond(sent: BareRequest, arrival: SiteArrival, routeAt: RouteFinder): Promise<SiteResponse> {
    const { app, backend, log, trustedProxies = 0, stopping = new AbortController().signal } = this.#options;
    // A middleware may still change the HTTP method or the path of a call. The login check of a proxy only reads.
    const tagged = !onlyReads(sent) && sent.headers.get(TYPED_CALL_HEADER) !== null ||
      isFromTypedClient(sent);
    const place = { backend, prefix: this.#door.prefix };
    // The application may serve the old path itself by now, and the client would never learn of the new one.
    if (tagged && this.#door.servesTypedCalls && isStale(sent, place)) {
      return {
        response: responseOf(
          refuseAstray({ request: sent, path: pathOf(sent), headers: corsFor(sent) }, place),
        ),
      };
    }
    const isHttps = this.#isForwardedHttps(sent);
    // The port responds itself to a method that no `Request` can have.
    const own = isWebRequest(sent) ? undefined : createdRequest(sent, isHttps);
    let passage: Passage;
    try {
      const shown = own ?? normalizedRequest(sent as Request, isHttps);
      const pending = this.#passageOf(shown, routeAt);
      passage = isPromise(pending) ? await pending : pending;
    } catch (error) {
      return { response: responseOf(refuse(sent, error)) };
    }
    const call: CallProgress | undefined = tagged ? { stage: "in middleware" } : undefined;
    const exchange: Exchange = { passage, arrival, routeAt, streams: new OpenStreams(), call };
    const { environment, peer, waitUntil = (work) => this.#logFailure(work) } = arrival;
    const connection = connectionBindings(peer, forwardedAddress(sent.headers, trustedProxies));
    const response = await ending(
      exchange,
      runApp(app, passage.shown, {
        bindings: { peer, stopping, ...connection, ...environment },
        waitUntil,
        log,
        dispatch: this.#dispatchOf(passage.shown, exchange),
        inner: (request) => this.#innerDispatch(request, exchange),
      }),
    );
    const { answer, plain } = exchange;
    if (call && response.status >= 300 && response.status !== 304 && response.status !== answer?.status) {
      return { response: await forTypedClient(response, pathOf(passage.shown), call) };
    }
    const upgrade = answer?.status === 101 && response.status === 204 ? answer : undefined;
    return {
      response,
      upgrade,
      whole: response === plain?.response && !response.bodyUsed ? plain.whole : undefined,
    };
  }

  #isForwardedHttps(request: BareRequest): boolean {
    const { trustedProxies = 0, forwardedProto } = this.#options;
    if (!forwardedProto || trustedProxies === 0) return false;
    // Deno upgrades only the original request, which the application's own WebSockets therefore keep.
    if (wantsSocket(request) && !this.#match(request, this.#door.routeAt)) return false;
    return isForwardedHttps(request, trustedProxies);
  }

  #passageOf(request: Request, routeAt: RouteFinder): Passage | Promise<Passage> {
    const match = this.#match(request, routeAt);
    const imitated = imitation(request, match !== undefined, this.#imitating);
    if (imitated !== undefined) return imitated;
    if (match !== undefined && wantsSocket(request)) {
      return socketPassage(request, match.target.route?.method ?? "POST");
    }
    return this.#plainPassage(request, match);
  }

  #plainPassage(request: Request, match: RouteMatch<ExposedMethod> | undefined): Passage {
    const isForMethod = (match ?? this.#door.namedAt(pathOf(request))) !== undefined;
    return isForMethod ? methodPassage(request) : { shown: request, forDoor: (passed) => passed };
  }

  #match(request: BareRequest, routeAt: RouteFinder): RouteMatch<ExposedMethod> | undefined {
    const method = routeMethod(request.method, (name) => request.headers.get(name));
    return this.#door.match(method, pathOf(request), request, routeAt);
  }

  /**
   * Handles a request that the application makes with `c.env`. It has its own body, streams and response, unless it hands the
   * client's call on: as a copy, or as a call by name or a WebSocket at another path.
   */
  async #innerDispatch(request: Request, outer: Exchange): Promise<Dispatch> {
    const { passage: { shown, isCopy }, arrival } = outer;
    if (request === shown || await isCopy?.(request)) return this.#dispatchOf(request, outer);
    const isSocket = arrival.isUpgrade === true && request.headers.has("upgrade") &&
      this.#door.streamAt(pathOf(request)) !== undefined;
    const routeAt = this.#door.routeFinder();
    const isHandedOn = isSocket || outer.call !== undefined && this.#isTypedCall(request);
    const passage = isSocket
      ? socketPassage(request, request.method)
      : this.#plainPassage(request, this.#match(request, routeAt));
    const anySpelling = this.#hasSameGuards(pathOf(request));
    const exchange: Exchange = {
      passage,
      arrival: { ...arrival, anySpelling },
      routeAt,
      streams: new OpenStreams(),
      call: isHandedOn ? outer.call : undefined,
    };
    const finish = async (pending: Promise<Response | undefined>): Promise<Response | undefined> => {
      const response = await ending(exchange, pending).finally(() => {
        if (isHandedOn) outer.answer = exchange.answer ?? outer.answer;
      });
      outer.streams.endIfUnread(exchange.streams, response);
      return response;
    };
    return { ...this.#dispatchOf(request, exchange), finish };
  }

  /** Whether the door takes a request for the typed client's, and not for plain REST with copied headers. */
  #isTypedCall(request: Request): boolean {
    return request.headers.has(TYPED_CALL_HEADER)
      ? this.#door.noteOf(request) !== undefined
      : isFromTypedClient(request);
  }

  /** Whether the patterns of the middleware treat a path as they treat its usual spelling. */
  #hasSameGuards(path: string): boolean {
    const { routes } = this.#options.app;
    const guardsOf = (one: string): string => middlewareFor(`GET ${one}`, routes).join(" ");
    return spellingOf(path) !== path && guardsOf(path) === guardsOf(spellingOf(path));
  }

  #dispatchOf(request: Request, exchange: Exchange): Dispatch {
    return {
      route: this.#routeOf(request, exchange),
      respond: (context) => this.#lastRoute(context, exchange),
    };
  }

  async #lastRoute(context: Context, exchange: Exchange): Promise<Response> {
    const { passage, arrival, routeAt, streams, call } = exchange;
    // A slow middleware may pass a call on after another has told the client that the method will not run.
    if (call?.stage === "refused") return context.body(null, 408);
    if (call !== undefined) call.stage = "at the door";
    const passed = context.req.raw;
    let isUnserved = false;
    let called: ExposedMethod | undefined;
    const forDoor = passage.forDoor(passed);
    let answer = await this.#door.front.answer(isPromise(forDoor) ? await forDoor : forDoor, {
      ...arrival,
      routeAt,
      cors: corsOf(context),
      metadata: this.#metadataOf(context),
      hasPassed: (method) => {
        called = method;
        return this.#isFor(method, passed, routeAt);
      },
      unserved: () => isUnserved = true,
    });
    answer = passage.fromDoor?.(answer) ?? answer;
    if (answer.body instanceof ReadableStream) answer = { ...answer, body: streams.add(answer.body) };
    exchange.answer = answer;
    const showsAll = called !== undefined && applies("errorsInContext", editionIn(called.method.metadata));
    if (answer.error !== undefined && (showsAll || statusOf(answer.error) === 500)) {
      context.error = answer.error;
    }
    const isDownload = called?.download !== undefined;
    // A `Response` cannot have the status 101.
    const shown = answer.status === 101 ? { ...answer, status: 204, body: null } : answer;
    const own = isUnserved ? await ownNotFound(context) : undefined;
    if (own !== undefined) return own;
    const response = respondWith(context, shown, { isDownload });
    const { body } = shown;
    if (body !== null && !(body instanceof ReadableStream)) exchange.plain = { response, whole: body };
    return response;
  }

  /** Returns the route of a request's method, or the path of its name if it has no route. */
  #routeOf(request: Request, { routeAt }: Exchange): MatchedRoute | undefined {
    const { prefix } = this.#door;
    const path = pathOf(request);
    const method = request.method === "HEAD" ? "GET" : request.method;
    const match = isTagged(request) ? undefined : routeAt(method, path);
    if (match !== undefined) {
      return { path: withPrefix(prefix, match.target.route!.path), parameters: match.parameters };
    }
    const named = this.#door.namedAt(path);
    return named === undefined || named.route !== undefined ? undefined : { path, parameters: {} };
  }

  /** Whether a request is for the route of a method, or for its name if it has no route. */
  #isFor(method: ExposedMethod, request: Request, routeAt: RouteFinder): boolean {
    const path = pathOf(request);
    if (method.route === undefined) return path === this.#door.prefix + namePathOf(method);
    // Hono reads `/users/%6De` as `/users/me`, which may have other guards than `/users/:id`.
    const seen = path.includes("%") ? path.replace(ESCAPED_ASCII, asHonoReads) : path;
    const found = routeAt(request.method === "HEAD" ? "GET" : request.method, seen)?.target;
    return found?.service === method.service && found.endpoint === method.endpoint;
  }

  #metadataOf(context: Context): ApiArrival["metadata"] {
    const { metadata } = this.#options;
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

  #logFailure(work: Promise<unknown>): void {
    Promise.resolve(work).catch((error) =>
      this.#options.log.error("a route failed after its response", { error })
    );
  }
}

function asHonoReads(escape: string): string {
  const character = decodeURIComponent(escape);
  return /[\w.~!'()-]/.test(character) ? character : escape;
}

/** Returns the application's response, with which the door's streams and the spare body end. */
async function ending<T extends Response | undefined>(
  { passage, streams }: Exchange,
  pending: Promise<T>,
): Promise<T | Response> {
  try {
    const response = await pending;
    if (response !== undefined) return streams.until(response);
    streams.end();
    return response;
  } catch (error) {
    streams.end();
    throw error;
  } finally {
    passage.spare?.body?.cancel().catch(() => {});
  }
}
