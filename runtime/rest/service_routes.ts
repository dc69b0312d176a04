/**
 * The entry point of a public port or of the edge when the option `web` is not set. It serves only the routes that
 * methods declare with `http`.
 *
 * @module
 */

import type { ServiceDefinition } from "../model/definition.ts";
import { HTTP_DOWNLOAD, HTTP_METHODS, type HttpRoute, parseHttpRoute } from "../model/http_route.ts";
import type { Limits } from "../model/policy.ts";
import { jsonSchema } from "../model/schema/schema.ts";
import type { Clock } from "../system/clock.ts";
import { Cors, type CorsOptions } from "../system/cors.ts";
import type { BareRequest, Peer, Protocol, RequestHead } from "../system/host.ts";
import type { Logger } from "../system/log.ts";
import { asksForSocket } from "../system/protocol_router.ts";
import { withoutQuery } from "../system/request_path.ts";
import { responseOf } from "../system/response.ts";
import type { CallHandler, ServedProtocol } from "../transport/transport.ts";
import { requestWithCookieToken } from "./cookie_token.ts";
import { REST_ERROR_ID } from "./errors.ts";
import { createDownloadCheck } from "./page_warning.ts";
import { withRetryForEventSource } from "./reconnect.ts";
import { RestServer, type RestTarget, routeOptions, ROUTES_ONLY_HEADER } from "./rest_server.ts";
import { alwaysReconnects } from "./route_events.ts";
import { routeKey, type RouteMatch, RouteTable } from "./route_table.ts";
import {
  checkHostAndOrigin,
  type EntryPointPolicy,
  methodNotAllowedResponse,
  pathOf,
  type ResponseOrPromise,
  routeMethod,
} from "./entry_checks.ts";

/** The longest delay of a timer, in ms. */
const MAX_TIMER_DELAY = 2 ** 31;

/** Options of {@link serviceRoutes}. */
export interface ServiceRoutesOptions extends CorsOptions {
  /** Clock for timeouts. */
  readonly clock: Clock;
  /** The logger for warnings about routes and downloads. */
  readonly log: Logger;
  /** Limits of this process. */
  readonly limits: Limits;
  /** Handles the calls. */
  readonly accept: CallHandler;
  /** Whether only this machine can reach the port. Requests for foreign host names are then refused. */
  readonly local: boolean;
  /** Whether an `EventSource` reconnects after muon has ended its stream. @default {false} */
  readonly reconnectStreams?: boolean | undefined;
}

/** The protocol that serves the routes which methods declare. */
export interface DeclaredRoutes extends ServedProtocol {
  /** A protocol that responds with 405 if a request has the path of a route, but another HTTP method. */
  readonly otherMethods: Protocol;
}

/**
 * Creates a protocol that serves the declared routes of services.
 *
 * @example
 * ```ts
 * host.mount(serviceRoutes([definition], { clock, log, limits, accept: server.accept, origins: [], local: true }));
 * // curl http://127.0.0.1:8080/users/42
 * ```
 */
export function serviceRoutes(
  services: readonly ServiceDefinition[],
  { clock, log, limits, accept, local, reconnectStreams, ...corsOptions }: ServiceRoutesOptions,
): DeclaredRoutes {
  const routes = new Map<string, { readonly route: HttpRoute; readonly target: RestTarget }>();
  for (const { name: service, endpoints } of services) {
    for (
      const { name: endpoint, http, input, output, kind, timeout = Infinity, metadata = {} } of endpoints
    ) {
      if (http === undefined) continue;
      const route = parseHttpRoute(http);
      const key = routeKey(route);
      const existingTarget = routes.get(key)?.target;
      if (existingTarget !== undefined) {
        log.warn("two methods have the same http route; the first serves it", {
          http,
          first: `${existingTarget.service} ${existingTarget.endpoint}`,
          second: `${service} ${endpoint}`,
        });
      }
      let inputSchema: RestTarget["input"];
      const target = {
        service,
        endpoint,
        // Convert the schema only when the route is used. Otherwise an edge isolate would convert every schema for its
        // first request.
        get input(): RestTarget["input"] {
          return inputSchema ??= jsonSchema(input, "input").schema;
        },
        ...routeOptions(metadata),
        download: metadata[HTTP_DOWNLOAD] === "true" ? jsonSchema(output, "output").schema : undefined,
        // Use the method's timeout only for unary calls. For a stream it should limit only the wait for the first item,
        // but here it would end the whole stream.
        timeout:
          (kind ?? "unary") === "unary" && metadata[HTTP_DOWNLOAD] !== "true" && timeout < MAX_TIMER_DELAY
            ? Math.ceil(timeout)
            : undefined,
      };
      if (existingTarget === undefined) routes.set(key, { route, target });
    }
  }
  const table = new RouteTable(routes.values());
  const server = new RestServer({
    clock,
    limits,
    accept,
    reconnectStreams,
    checkDownload: createDownloadCheck(log),
  });
  const cors = new Cors({ ...corsOptions, methods: HTTP_METHODS.join(", ") });
  // Cache the last match, because a host first asks whether a request matches, and then passes the same request in to
  // be served.
  let lastMatch: {
    readonly method: string;
    readonly path: string;
    readonly found: RouteMatch<RestTarget> | undefined;
  } | undefined;
  const match = (method: string, path: string): RouteMatch<RestTarget> | undefined => {
    if (lastMatch?.path !== path || lastMatch.method !== method) {
      lastMatch = { method, path, found: table.match(method, path) };
    }
    return lastMatch.found;
  };
  const policy = {
    id: REST_ERROR_ID,
    cors,
    hosts: local ? hostsOf(cors, corsOptions.origins) : undefined,
    hasOnlyRoutes: true,
  };
  const respond = (request: BareRequest, peer: Peer): ResponseOrPromise => {
    const route = match(routeMethod(request.method, (name) => request.headers.get(name)), pathOf(request));
    const admittedRequest = checkHostAndOrigin(request, policy, { arrival: { peer }, target: route?.target });
    if ("status" in admittedRequest) return admittedRequest;
    const { path, page, headers } = admittedRequest;
    if (route === undefined) {
      return methodNotAllowedResponse(admittedRequest, table.methodsOf(path), REST_ERROR_ID);
    }
    const response = server.respond(requestWithCookieToken(request, page), { peer, match: route, headers });
    return reconnectStreams || alwaysReconnects(route.target)
      ? withRetryForEventSource(response, request, route.target)
      : response;
  };
  const isForMethods = (head: RequestHead): boolean =>
    head.header(ROUTES_ONLY_HEADER) === null && !asksForSocket(head);
  const fetch: Protocol["fetch"] = async (request, peer) => responseOf(await respond(request, peer));
  return {
    name: "rest",
    matches: (head) =>
      isForMethods(head) &&
      match(routeMethod(head.method, (name) => head.header(name)), withoutQuery(head.path)) !== undefined,
    fetch,
    answer: respond,
    drain: (signal) => server.drain(signal),
    otherMethods: {
      name: "rest",
      matches: (head) => isForMethods(head) && table.methodsOf(withoutQuery(head.path)).length > 0,
      fetch,
      answer: respond,
    },
  };
}

/**
 * Returns the host names that the entry point accepts. It has no setting for them, so the hosts of the allowed origins
 * count as its names.
 */
function hostsOf(cors: Cors, origins: readonly string[]): EntryPointPolicy["hosts"] {
  if (origins.includes("*")) return undefined;
  const originHosts = new Cors({
    origins: [],
    hosts: origins.flatMap((origin): string | string[] => URL.parse(origin)?.hostname || []),
  });
  return {
    setting: "--server_cors https://NAME",
    has: (host) => cors.isOwnHost(host) || originHosts.isOwnHost(host),
  };
}
