/**
 * A front door with handlers, calls by name and WebSockets: that of a gateway, and that of `web` in any process.
 *
 * @module
 */

import { headAnswer } from "../../runtime/rest/empty_answer.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { subprotocols } from "../../runtime/system/protocol_router.ts";
import type { RequestRecorder } from "../../runtime/tracing/requests.ts";
import { ROUTES_PATH } from "../client/route_form.ts";
import { TIMEOUT_PATH } from "../client/silence.ts";
import { pagePolicyOf } from "./page_policy.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { readRequestBody } from "../../runtime/rest/body.ts";
import { textOf } from "../../runtime/rest/field_value.ts";
import { readFields } from "../../runtime/rest/fields.ts";
import {
  type Answer,
  type DoorPolicy,
  FrontDoor,
  pathOf,
  type Visit,
  wrongMethod,
} from "../../runtime/rest/front_door.ts";
import { isEventSource } from "../../runtime/rest/reconnect.ts";
import { refuse, ROUTES_ONLY } from "../../runtime/rest/rest_server.ts";
import type { RouteMatch } from "../../runtime/rest/route_table.ts";
import { pageHeaders } from "../../runtime/system/cors.ts";
import type { BareRequest, ProxyAnswer, RequestHead } from "../../runtime/system/host.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import { joinVary } from "../../runtime/transport/http/vary.ts";
import { notAvailable } from "./absences.ts";
import { isFromTypedClient, isTagged } from "./by_name.ts";
import { withDefaults } from "./default_headers.ts";
import { type GatewayHandler, pathsOfHandler, type Unrouted } from "./handler.ts";
import { browserCalls } from "../deprecated/browser_calls.ts";
import { methodsWithoutRoutes } from "../handlers/exposed_methods.ts";
import { typedCalls } from "../handlers/typed_calls.ts";
import { collectingLastResorts, type LastResort, lastResortFor } from "./last_resort.ts";
import { MethodCalls, type MethodCallsOptions, type NamedCall, type Sender } from "../calls/method_calls.ts";
import { withoutPrefix, withPrefix } from "./prefix.ts";
import { recordedAdmission } from "./recorded_requests.ts";
import { type ExposedMethod, namePathOf, type Routes } from "./routes.ts";
import { isFor, noteOf, queryOf, refuseAstray } from "../calls/typed_call.ts";
import type { ReadNote } from "../calls/typed_input.ts";

/** Options of {@link ApiDoor}. */
export interface ApiDoorOptions
  extends MethodCallsOptions, Omit<DoorPolicy, "id">, Pick<Unrouted, "apiAuth"> {
  /** Serve the requests that no route matches, tried in order. */
  readonly handlers: readonly GatewayHandler[];
  /** Whether the rules of `web` apply, and not those of a plain gateway. @default {false} */
  readonly isWeb?: boolean;
  /** Learns who calls what, under `muon dev`. @default {nothing is recorded} */
  readonly requests?: RequestRecorder | undefined;
  /** Gets the errors of handlers whose text the client does not get. @default {none} */
  readonly log?: Logger;
}

/** What the code in front of an {@link ApiDoor} knows about a request. */
export interface ApiArrival extends Sender, Pick<Unrouted, "environment" | "anySpelling"> {
  /** Whether it asks for a WebSocket, and its host can open one. @default {false} */
  readonly isUpgrade?: boolean;
  /** Whether the request has passed the middleware of a method. @default {there is no middleware} */
  readonly hasPassed?: (method: ExposedMethod) => boolean;
  /** From {@link ApiDoor.routeFinder}, if the request's route was needed before. @default {it was not} */
  readonly routeAt?: RouteFinder;
  /** Called if neither a route nor a handler serves the request. */
  readonly unserved?: () => void;
}

/** Finds the method whose route has the path of a request. */
export type RouteFinder = (method: string, path: string) => RouteMatch<ExposedMethod> | undefined;

const ID = "muon.api";
/** What is called if it is no method. */
const NO_METHOD = { name: "", request: null, response: null, metadata: {} };
/**
 * What `web` changes in the policy of a download. The door has refused the pages that may not embed the file. Without a
 * referrer, a form would have no `Origin`.
 */
const OWN_DOWNLOAD = { "cross-origin-resource-policy": "cross-origin", "referrer-policy": "same-origin" };

/** Serves the methods of a backend, and handlers. */
export class ApiDoor {
  /** Responds to requests. */
  readonly front: FrontDoor<ExposedMethod, ApiArrival>;
  readonly calls: MethodCalls;
  /** The path below which methods are served, or `""`. */
  readonly prefix: string;
  /** Whether it has the handler `typedCalls`. */
  readonly servesTypedCalls: boolean;
  readonly #options: ApiDoorOptions;

  constructor(options: ApiDoorOptions) {
    this.#options = options;
    this.prefix = options.prefix ?? "";
    this.servesTypedCalls = options.handlers.includes(typedCalls);
    const { admission, requests } = options;
    this.calls = new MethodCalls({
      ...options,
      admission: requests === undefined ? admission : recordedAdmission(admission, requests),
      servesTypedCalls: this.servesTypedCalls,
    });
    this.front = new FrontDoor<ExposedMethod, ApiArrival>({
      routes: {
        match: (method, path, request, { routeAt }) => this.match(method, path, request, routeAt),
        call: (visit, match) => this.#call(visit, match),
      },
      // A typed call that has missed its method must not reach a handler that serves any path.
      otherwise: (visit) =>
        this.#isAstray(visit.request)
          ? refuseAstray(visit, { backend: options.backend, prefix: this.prefix })
          : this.#withoutRoute(visit),
    }, { ...options, id: ID });
  }

  /** All that the door serves now, as `GET /orders/:id`. */
  get paths(): readonly string[] {
    const { backend: { routes }, handlers } = this.#options;
    const versions = routes.methods.flatMap((method) => method.versions ?? method);
    const routed = versions.flatMap(({ route }) =>
      route === undefined ? [] : `${route.method} ${withPrefix(this.prefix, route.path)}`
    );
    return [
      ...new Set([...routed, ...handlers.flatMap((handler) => pathsOfHandler(handler, routes, this.prefix))]),
    ];
  }

  /** Finds the method that gets a request before any handler. */
  match(
    method: string,
    path: string,
    request: BareRequest,
    routeAt: RouteFinder = this.routeAt,
  ): RouteMatch<ExposedMethod> | undefined {
    const { isWeb } = this.#options;
    // The browser's client calls by name, and `/orders/cancel` must not be taken for the route `/orders/:id`.
    if (isTagged(request)) return undefined;
    const note = this.noteOf(request);
    if (note !== undefined) {
      const match = note.http === "" ? undefined : routeAt(method, path);
      return isFor(note, match?.target) ? match : undefined;
    }
    return isWeb && wantsSocket(request) && this.streamAt(path) || routeAt(method, path);
  }

  /** Finds the method whose route has the path of a request. */
  readonly routeAt: RouteFinder = (method, path) => {
    const below = withoutPrefix(this.prefix, path);
    if (below === undefined) return undefined;
    const match = this.#options.backend.routes.match(method, below);
    // A route such as `/:owner/:repository/:file` must not take the requests that the typed client makes by itself.
    const isReserved = this.servesTypedCalls && method === "GET" &&
      (below === ROUTES_PATH || below === TIMEOUT_PATH);
    return isReserved && match?.target.route?.path !== below ? undefined : match;
  };

  /** Returns `routeAt` for one request. It searches once, unless the request's path or the routes change on its way. */
  routeFinder(): RouteFinder {
    let last: { method: string; path: string; routes: Routes; match: ReturnType<RouteFinder> } | undefined;
    return (method, path) => {
      const { routes } = this.#options.backend;
      if (last?.path !== path || last.method !== method || last.routes !== routes) {
        last = { method, path, routes, match: this.routeAt(method, path) };
      }
      return last.match;
    };
  }

  /** Finds the method whose name is the path of a request. */
  namedAt(path: string): ExposedMethod | undefined {
    const below = withoutPrefix(this.prefix, path);
    return below === undefined ? undefined : this.#options.backend.routes.named(below);
  }

  /** Finds the method that streams at a path. Its route may have any HTTP method: a WebSocket always begins with GET. */
  streamAt(whole: string): RouteMatch<ExposedMethod> | undefined {
    const path = withoutPrefix(this.prefix, whole);
    if (path === undefined) return undefined;
    const { backend: { routes }, isWeb } = this.#options;
    const [, service = "", member = ""] = path.split("/");
    const target = routes.find(service, member);
    const hasName = target !== undefined &&
      (!isWeb || target.route === undefined && namePathOf(target) === path);
    const found = [
      ...routes.methodsOf(path).map((method) => routes.match(method, path)!),
      ...hasName ? [{ target, parameters: {} }] : [],
    ];
    return found.find((match) => match.target.method.metadata.stream === "true");
  }

  /** Returns what a request says about itself, if this door takes it for a typed call. */
  noteOf(request: BareRequest): ReadNote | undefined {
    return this.servesTypedCalls ? noteOf(request, this.prefix) : undefined;
  }

  /** Whether a request is a typed call that does not lead to the method that it names. */
  #isAstray(request: BareRequest): boolean {
    const note = this.noteOf(request);
    if (note === undefined) return false;
    const path = pathOf(request);
    return note.http === ""
      ? request.method !== "POST" || !isFor(note, this.namedAt(path))
      : this.match(request.method, path, request) === undefined;
  }

  #call(visit: Visit<ApiArrival>, match: RouteMatch<ExposedMethod>, asked?: NamedCall): Answer {
    const note = asked?.input === undefined ? this.noteOf(visit.request) : undefined;
    const named = note !== undefined && isFor(note, match.target)
      ? { caller: "browser", note } as const
      : asked;
    if (!this.#options.isWeb) return this.calls.call(visit, match, named);
    const { request } = visit;
    const { target } = match;
    const refusal = this.#refusalOfWeb(visit, target);
    if (refusal !== undefined) return refuse(request, refusal, visit);
    if (target.method.metadata.stream === "true" && wantsSocket(request)) {
      return this.#openSocket(visit, match).catch((error) => refuse(request, error, visit));
    }
    const answer = this.calls.call(visit, match, named);
    // A download may be HTML that a user has uploaded.
    return target.download === undefined
      ? answer
      : Promise.resolve(answer).then((file) =>
        withDefaults(file, { ...pagePolicyOf(file), ...OWN_DOWNLOAD })
      );
  }

  #refusalOfWeb({ request, page, arrival }: Visit<ApiArrival>, method: ExposedMethod): MuonError | undefined {
    if (page === "embedding" && !method.crossSite) {
      return this.#options.cors.refusal(pageHeaders(request), ID);
    }
    if (arrival.hasPassed?.(method) !== false && request.headers.get(ROUTES_ONLY) === null) return undefined;
    const detail = "this method is served only at its own path, behind the guards of that path";
    return new MuonError("permission_denied", detail, { id: ID, notProcessed: true });
  }

  async #openSocket(visit: Visit<ApiArrival>, match: RouteMatch<ExposedMethod>): Promise<ProxyAnswer> {
    if (!visit.arrival.isUpgrade) {
      throw new MuonError("unimplemented", "this server accepts no WebSockets", { id: ID });
    }
    const head = headOf(visit.request);
    const { admitted, serve } = this.calls.socket(head, match, visit);
    await admitted;
    const offersJson = subprotocols(head.header("sec-websocket-protocol")).includes("json");
    return {
      status: 101,
      headers: offersJson ? { "sec-websocket-protocol": "json" } : {},
      body: null,
      opened: serve,
    };
  }

  async #withoutRoute(visit: Visit<ApiArrival>): Promise<ProxyAnswer> {
    const logged = (error: unknown): never => {
      if (!(error instanceof MuonError)) {
        this.#options.log?.error("a handler failed", { path: visit.path, error });
      }
      throw error;
    };
    const offered: LastResort[] = [];
    let answer: ProxyAnswer;
    try {
      answer = await this.#askHandlers(visit, offered).catch(logged) ?? this.#unserved(visit);
    } catch (error) {
      answer = refuse(visit.request, error, visit);
    }
    const found = await lastResortFor(answer, offered).catch(logged);
    return found === undefined ? answer : { ...found, headers: { ...visit.headers, ...found.headers } };
  }

  async #askHandlers(visit: Visit<ApiArrival>, offered: LastResort[]): Promise<ProxyAnswer | undefined> {
    const { request, path, headers, arrival } = visit;
    // Files and proxies ignore an empty part of a path, but `//admin/a` has not passed a middleware for `/admin/*`.
    if (arrival.hasPassed !== undefined && path.includes("//")) return undefined;
    const unrouted = collectingLastResorts(this.#unrouted(visit), offered);
    // The path of a page may look like the name of a method, and a reload must still show the page.
    const wantsPage = request.method === "GET" &&
      request.headers.get("accept")?.includes("text/html") === true;
    const isLast = (handler: GatewayHandler): number =>
      Number(wantsPage && handler === methodsWithoutRoutes && !this.namedAt(path)?.download);
    let answer: ProxyAnswer | undefined;
    for (const handler of this.#options.handlers.toSorted((a, b) => isLast(a) - isLast(b))) {
      answer = await handler(unrouted) ?? answer;
      if (answer !== undefined && !(wantsPage && answer.status === 405 && answer.error !== undefined)) break;
    }
    if (answer === undefined) return undefined;
    if (request.method === "HEAD") answer = { ...answer, ...headAnswer(answer) };
    // A mix of two policies could allow what neither does, or what browsers refuse.
    const own = answer.headers["access-control-allow-origin"] !== undefined;
    const vary = headers && { vary: joinVary(answer.headers.vary, "origin") };
    return { ...answer, headers: { ...!own && headers, ...answer.headers, ...vary } };
  }

  #unrouted(visit: Visit<ApiArrival>): Unrouted {
    const { backend: { routes, catalog, absences }, clock, limits, errorAnswer, isWeb, cors } = this.#options;
    const { path, page, arrival } = visit;
    const upgrade = arrival.isUpgrade === true;
    const request = this.calls.withToken(visit, upgrade || isEventSource(visit.request));
    return {
      request,
      path,
      upgrade,
      routes,
      catalog,
      ...absences && { absences },
      environment: arrival.environment,
      isWeb,
      prefix: this.prefix,
      apiAuth: this.#options.apiAuth,
      anySpelling: arrival.anySpelling,
      hasOwnErrors: errorAnswer !== undefined,
      clock,
      limits,
      query: () =>
        readFields(queryOf(request.path ?? pathOfUrl(request.url)), limits)
          .map(([name, value]) => [name, textOf(value, name)]),
      body: () => readRequestBody(request, { clock, limits }),
      call: (target, input) => {
        const caller = input === undefined && isTagged(request) ? "browser" : "other";
        return this.#call(visit, { target, parameters: {} }, { caller, input });
      },
      admit: async (name) => {
        if (isWeb && page === "embedding") throw cors.refusal(pageHeaders(request), ID);
        return await this.calls.admit(request, arrival, { record: { name }, method: NO_METHOD });
      },
    };
  }

  #unserved(visit: Visit<ApiArrival>): ProxyAnswer {
    const { backend: { routes, absences }, isWeb } = this.#options;
    const { request, path } = visit;
    const tagged = isTagged(request);
    const below = withoutPrefix(this.prefix, path);
    // Any path may be a route of an expected service, except for a call by name of another service.
    if (
      below !== undefined && (tagged ? absences?.awaited.has(below.split("/")[1]!) : absences?.awaited.size)
    ) {
      throw notAvailable("a service");
    }
    const methods = tagged || below === undefined ? [] : routes.methodsOf(below);
    if (methods.length > 0) return wrongMethod(visit, methods, ID);
    if (!tagged) visit.arrival.unserved?.();
    const forWeb = isFromTypedClient(request) ? `; ${this.#hintForTypedClient(request, path)}` : "";
    const hint = isWeb ? forWeb : "; /openapi.json has what is";
    throw new MuonError("not_found", `nothing is served at ${request.method} ${path.slice(0, 200)}${hint}`, {
      id: ID,
    });
  }

  #hintForTypedClient(request: BareRequest, path: string): string {
    const byName = isTagged(request) && this.#options.handlers.includes(browserCalls);
    if (!byName && !this.servesTypedCalls) {
      const forNames = isTagged(request) ? "browserCalls, or for a client that knows the routes " : "";
      return `web needs the handler ${forNames}typedCalls`;
    }
    if (withoutPrefix(this.prefix, path) === undefined) {
      return `the client's url must end with ${this.prefix}, and nothing in front may remove that prefix`;
    }
    return byName || this.namedAt(path) === undefined
      ? "its service has not started, or the method has neither a route nor an entry in expose"
      : "the method has a route, so give createClient a contract or the option routes: true";
  }
}

/** Whether a request asks for a WebSocket. */
export function wantsSocket({ method, headers }: BareRequest): boolean {
  return method === "GET" && headers.get("upgrade")?.toLowerCase() === "websocket";
}

/** Returns the response to an upgrade that is not for a WebSocket. Its body cannot be read: a method would get no input. */
export function refuseUpgrade(request: BareRequest): ProxyAnswer | undefined {
  if (wantsSocket(request)) return undefined;
  return refuse(
    request,
    new MuonError("invalid_argument", "only a GET can upgrade, and only to a WebSocket", { id: ID }),
  );
}

function headOf({ method, url, path = pathOfUrl(url), headers }: BareRequest): RequestHead {
  return { method, path, header: (name) => headers.get(name), forEach: (told) => headers.forEach(told) };
}
