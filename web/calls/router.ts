/**
 * Finds the method that a request is for: by its route, by its name, or as a typed call declares it.
 *
 * @module
 */

import { pathOf, routeMethod } from "../rest/entry_checks.ts";
import type { RouteMatch } from "../rest/route_table.ts";
import type { BareRequest } from "../../runtime/base/http/host.ts";
import { ROUTES_PATH } from "../client/route_protocol.ts";
import { TIMEOUT_PATH } from "../client/silence.ts";
import { isTaggedCallByName } from "../routing/by_name.ts";
import { withoutPrefix } from "../routing/prefix.ts";
import type { ExposedMethod, Routes } from "../routing/routes.ts";
import type { Backend } from "./backend.ts";
import { wantsSocket } from "./sockets.ts";
import { isHeaderForMethod, parseTypedCallHeader } from "./typed_call.ts";
import type { ParsedCallHeader } from "./typed_input.ts";

/** Finds the method whose route matches the HTTP method and the path of a request. */
export type RouteFinder = (method: string, path: string) => RouteMatch<ExposedMethod> | undefined;

/** Finds the method for a request among the current routes of a backend. */
export class MethodRouter {
  readonly backend: Backend;
  /** The path below which methods are served, or `""`. */
  readonly prefix: string;
  /** Whether the handler `typedCalls` is in use. */
  readonly servesTypedCalls: boolean;

  constructor(backend: Backend, rules: Pick<MethodRouter, "prefix" | "servesTypedCalls">) {
    this.backend = backend;
    this.prefix = rules.prefix;
    this.servesTypedCalls = rules.servesTypedCalls;
  }

  /** Finds the method that serves a request directly. Without a match, the request goes to the handlers. */
  match(request: BareRequest, routeAt: RouteFinder = this.routeAt): RouteMatch<ExposedMethod> | undefined {
    const method = routeMethod(request.method, (name) => request.headers.get(name));
    const path = pathOf(request);
    // Never match a tagged request to a route. The browser client sends it to a method's name, and `/orders/cancel`
    // must not be mistaken for the route `/orders/:id`.
    if (isTaggedCallByName(request)) return undefined;
    const callHeader = this.typedCallHeaderOf(request);
    if (callHeader !== undefined) {
      const match = callHeader.http === "" ? undefined : routeAt(method, path);
      return isHeaderForMethod(callHeader, match?.target) ? match : undefined;
    }
    return wantsSocket(request) && this.streamAt(path) || routeAt(method, path);
  }

  /** Finds the method whose route matches the HTTP method and the path of a request. */
  readonly routeAt: RouteFinder = (method, path) => {
    const relativePath = withoutPrefix(this.prefix, path);
    if (relativePath === undefined) return undefined;
    const match = this.backend.routes.match(method, relativePath);
    // A route with parameters, such as `/:owner/:repository/:file`, must not capture the paths at which the typed
    // client fetches routes and timeouts.
    const isReserved = this.servesTypedCalls && method === "GET" &&
      (relativePath === ROUTES_PATH || relativePath === TIMEOUT_PATH);
    return isReserved && match?.target.route?.path !== relativePath ? undefined : match;
  };

  /**
   * Returns a caching `routeAt` for one request. It searches only once, unless the request's path or the routes change
   * while the request is handled.
   */
  routeFinder(): RouteFinder {
    let lastLookup:
      | { method: string; path: string; routes: Routes; match: ReturnType<RouteFinder> }
      | undefined;
    return (method, path) => {
      const { routes } = this.backend;
      if (lastLookup?.path !== path || lastLookup.method !== method || lastLookup.routes !== routes) {
        lastLookup = { method, path, routes, match: this.routeAt(method, path) };
      }
      return lastLookup.match;
    };
  }

  /** Finds the method that a path names, as in `/SERVICE/METHOD`. */
  namedAt(path: string): ExposedMethod | undefined {
    const relativePath = withoutPrefix(this.prefix, path);
    return relativePath === undefined ? undefined : this.backend.routes.named(relativePath);
  }

  /**
   * Finds the streaming method at a path. Its route may have any HTTP method, because a WebSocket always begins with
   * `GET`.
   */
  streamAt(fullPath: string): RouteMatch<ExposedMethod> | undefined {
    const path = withoutPrefix(this.prefix, fullPath);
    if (path === undefined) return undefined;
    const { routes } = this.backend;
    const target = routes.named(path);
    const isServedByName = target !== undefined && target.route === undefined;
    const candidates = [
      ...routes.methodsOf(path).map((method) => routes.match(method, path)!),
      ...isServedByName ? [{ target, parameters: {} }] : [],
    ];
    return candidates.find((match) => match.target.method.metadata.stream === "true");
  }

  /** Returns the parsed `muon-call` header of a request, if the request counts as a typed call. */
  typedCallHeaderOf(request: BareRequest): ParsedCallHeader | undefined {
    return this.servesTypedCalls ? parseTypedCallHeader(request, this.prefix) : undefined;
  }

  /**
   * Whether a request that matches no route is a typed call whose path does not lead to the method that its header
   * names.
   */
  isMisrouted(request: BareRequest): boolean {
    const callHeader = this.typedCallHeaderOf(request);
    return callHeader !== undefined &&
      (callHeader.http !== "" || request.method !== "POST" ||
        !isHeaderForMethod(callHeader, this.namedAt(pathOf(request))));
  }
}
