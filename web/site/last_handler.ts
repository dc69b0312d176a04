/**
 * The handler that follows the middleware of a site. One rule keeps guards safe: a method runs only if the middleware has seen a
 * request to that method's own route or name.
 *
 * @module
 */

import type { Context } from "hono";
import { applies, editionIn } from "../../runtime/model/edition.ts";
import { onlyReads } from "../../runtime/rest/body.ts";
import { statusOf } from "../../runtime/rest/errors.ts";
import { pathOf } from "../../runtime/rest/front_door.ts";
import { type DownloadCheck, POLICY } from "../../runtime/rest/page_warning.ts";
import { refuse } from "../../runtime/rest/rest_server.ts";
import type { BareRequest, ProxyAnswer } from "../../runtime/system/host.ts";
import type { NativeConnection } from "../../runtime/system/native_server.ts";
import { isPromise } from "../../runtime/util/async.ts";
import { withRoomForBase64 } from "../calls/typed_client.ts";
import type { RouteFinder } from "../calls/router.ts";
import type { Dispatcher } from "../dispatch/dispatcher.ts";
import type { ApiArrival, DispatchSettings } from "../dispatch/settings.ts";
import { isTagged } from "../routing/by_name.ts";
import { isDefault } from "../routing/default_headers.ts";
import { withPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf } from "../routing/routes.ts";
import { corsOf, ownNotFound, respondWith } from "./hono.ts";
import type { Dispatch, MatchedRoute } from "./last_route.ts";
import { MethodRequest } from "./method_request.ts";
import { OpenStreams } from "./open_streams.ts";
import type { WebOptions } from "./options.ts";
import { type Passage, rebuilt, withoutBodyHeaders } from "../routing/passage.ts";
import { SharedBody } from "./shared_body.ts";
import type { CallProgress } from "./typed_refusal.ts";

/** What the handlers of all requests to a site share. */
export interface HandlerSettings extends Omit<DispatchSettings, "hosts">, Pick<WebOptions, "metadata"> {
  readonly dispatcher: Dispatcher;
  readonly checkDownload: DownloadCheck;
}

/** What the code in front of a site knows about a request. */
export interface SiteArrival extends ApiArrival {
  /** Keeps the isolate alive until a promise is settled. @default {that of the process} */
  readonly waitUntil?: (promise: Promise<unknown>) => void;
  /** workerd's `ctx`. @default {the platform has none} */
  readonly context?: object | undefined;
  /** Set if the site has `server: "native"`, and the runtime's server has received the request. */
  readonly connection?: NativeConnection | undefined;
  /** Returns whether the process is ready. @default {the site has no `/readyz`, as on the edge and in another server} */
  readonly isReady?: (() => boolean) | undefined;
}

/** One request to the application. */
export interface AppRequest {
  /** What the first middleware gets. */
  readonly request: Request;
  /** Set if that is not what the client has sent, as for a WebSocket. */
  readonly passage: Passage | undefined;
  readonly arrival: SiteArrival;
  readonly routeAt: RouteFinder;
  /** How far the typed client's call has come, if this request is that call. */
  readonly call: CallProgress | undefined;
}

const ESCAPED_ASCII = /%[2-7][\da-f]/gi;

/** Serves one request with a method, or with the site's other handlers. */
export class LastHandler implements Dispatch {
  readonly given: AppRequest;
  readonly streams: OpenStreams = new OpenStreams();
  /** muon's response, once the request has passed all middleware. */
  answer: ProxyAnswer | undefined;
  finish: Dispatch["finish"];
  /** That response as the middleware has got it, and what its body was made of. */
  #made: { readonly response: Response; readonly body: ProxyAnswer["body"] } | undefined;
  /** The method that has responded with a file. */
  #download: ExposedMethod | undefined;
  #body: SharedBody | undefined;
  readonly #site: HandlerSettings;

  constructor(site: HandlerSettings, given: AppRequest) {
    this.#site = site;
    this.given = given;
  }

  /** Returns the route of a request's method, or its name if that method has no route. */
  routeOf(request: Request): MatchedRoute | undefined {
    const { router } = this.#site;
    const path = pathOf(request);
    const match = isTagged(request) ? undefined : this.#routeAt(request, path);
    if (match) {
      return { path: withPrefix(router.prefix, match.target.route!.path), parameters: match.parameters };
    }
    const named = router.namedAt(path);
    return named && named.route === undefined ? { path, parameters: {} } : undefined;
  }

  begin({ req }: Context, hasOwnRoute: () => boolean): MatchedRoute | undefined {
    const { router, clock, limits } = this.#site;
    const request = req.raw;
    const route = this.routeOf(request);
    if (
      !onlyReads(request) && this.given.passage === undefined && (route ?? router.namedAt(pathOf(request)))
    ) {
      const within = { clock, limits: this.given.call === undefined ? limits : withRoomForBase64(limits) };
      this.#body ??= new SharedBody(request, route === undefined || hasOwnRoute() ? undefined : within);
      this.#body.attach(req);
    }
    return route;
  }

  readonly respond = async (context: Context): Promise<Response> => {
    const { passage, arrival, routeAt, call } = this.given;
    // A slow middleware may pass a call on after another has told the client that the method will not run.
    if (call?.stage === "refused") return context.body(null, 408);
    if (call !== undefined) call.stage = "at the door";
    const passed = this.#body?.passedOn(context.req) ?? context.req.raw;
    let isUnserved = false;
    let called: ExposedMethod | undefined;
    const request = passage?.forDoor(passed) ?? this.#readable(passed);
    let answer = await this.#site.dispatcher.answer(isPromise(request) ? await request : request, {
      peer: arrival.peer,
      environment: arrival.environment,
      anySpelling: arrival.anySpelling,
      isUpgrade: arrival.isUpgrade === true,
      routeAt,
      cors: corsOf(context, passed.headers.get("origin")),
      metadata: this.metadataOf(context),
      hasPassed: (method) => this.#isFor(called = method, passed),
      unserved() {
        isUnserved = true;
        arrival.unserved?.();
      },
      onCall: arrival.onCall,
    });
    answer = passage?.fromDoor?.(answer) ?? answer;
    if (answer.body instanceof ReadableStream) answer = { ...answer, body: this.streams.add(answer.body) };
    this.answer = answer;
    if (answer.error !== undefined) {
      const showsAll = called !== undefined && applies("errorsInContext", editionIn(called.method.metadata));
      if (showsAll || statusOf(answer.error) === 500) context.error = answer.error;
    }
    const own = isUnserved ? await ownNotFound(context) : undefined;
    if (own !== undefined) return own;
    // A `Response` cannot have the status 101.
    const shown = answer.status === 101 ? { ...answer, status: 204, body: null } : answer;
    const response = respondWith(context, shown, { isDownload: called?.download !== undefined });
    this.#made = { response, body: shown.body };
    if (called?.download !== undefined && answer.error === undefined) this.#download = called;
    return response;
  };

  /** Returns the body of a response, if muon has made it whole, and no middleware has read or replaced it. */
  wholeBodyOf(response: Response): Uint8Array | string | undefined {
    const body = response === this.#made?.response ? this.#made.body : null;
    return body === null || body instanceof ReadableStream || response.bodyUsed ? undefined : body;
  }

  /** Takes the application's response, with which muon's streams end, and returns the final response. */
  end(response: Response): Response {
    this.#body?.close(this.answer !== undefined);
    if (this.#download !== undefined) {
      const ownPolicy = isDefault(this.answer!, POLICY) ? undefined : this.answer!.headers[POLICY];
      this.#site.checkDownload(this.#download, { header: (name) => response.headers.get(name), ownPolicy });
    }
    return this.streams.until(this.#refusalOfBody(response) ?? response);
  }

  /** Ends a request for which the application has no response. */
  abandon(): void {
    this.#body?.close(this.answer !== undefined);
    this.streams.end();
  }

  /** A validator takes a failed read for malformed input, and `onError` may take it for a bug. */
  #refusalOfBody(response: Response): Response | undefined {
    const error = this.#body?.exceeded;
    if (error === undefined || response.status === this.answer?.status) return undefined;
    const refusal = refuse({ body: response.body }, error);
    const answer = this.answer = this.#site.errorAnswer?.(refusal, this.given.request) ?? refusal;
    const headers = withoutBodyHeaders(response.headers);
    for (const [name, value] of Object.entries(answer.headers)) headers.set(name, value);
    return new Response(answer.body as BodyInit | null, { status: answer.status, headers });
  }

  /** Returns a request with the body that the middleware has passed on. Other handlers than methods get a real `Request`. */
  #readable(passed: Request): BareRequest {
    const body = this.#body;
    if (body === undefined) return passed;
    const path = pathOf(passed);
    if (this.#routeAt(passed, path) !== undefined) return new MethodRequest(passed, body);
    const named = this.#site.router.namedAt(path);
    if (named !== undefined && named.route === undefined) return new MethodRequest(passed, body);
    if (!passed.bodyUsed || body.isLost) return passed;
    return rebuilt(passed, { body: body.stream() });
  }

  #routeAt({ method }: Request, path: string): ReturnType<RouteFinder> {
    return this.given.routeAt(method === "HEAD" ? "GET" : method, path);
  }

  /** Whether a request is for the route of a method, or for its name if it has no route. */
  #isFor(method: ExposedMethod, request: Request): boolean {
    const path = pathOf(request);
    if (method.route === undefined) return path === this.#site.router.prefix + namePathOf(method);
    // Hono reads `/users/%6De` as `/users/me`, which may have other guards than `/users/:id`.
    const seen = path.includes("%") ? path.replace(ESCAPED_ASCII, asHonoReads) : path;
    const found = this.#routeAt(request, seen)?.target;
    return found?.service === method.service && found.endpoint === method.endpoint;
  }

  /** Returns the values of the site's option `metadata`. */
  metadataOf(context: Context): ApiArrival["metadata"] {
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

function asHonoReads(escape: string): string {
  const character = decodeURIComponent(escape);
  return /[\w.~!'()-]/.test(character) ? character : escape;
}
