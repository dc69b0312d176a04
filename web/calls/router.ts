/**
 * Finds the method that a request is for: by its route, by its name, or as a typed call declares it.
 *
 * @module
 */

import { pathOf, routeMethod } from "../../runtime/rest/front_door.ts";
import type { RouteMatch } from "../../runtime/rest/route_table.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import { ROUTES_PATH } from "../client/route_form.ts";
import { TIMEOUT_PATH } from "../client/silence.ts";
import { isTagged } from "../routing/by_name.ts";
import { withoutPrefix } from "../routing/prefix.ts";
import { type ExposedMethod, namePathOf, type Routes } from "../routing/routes.ts";
import type { Backend } from "./backend.ts";
import { wantsSocket } from "./sockets.ts";
import { isFor, noteOf } from "./typed_call.ts";
import type { ReadNote } from "./typed_input.ts";

/** Finds the method whose route has the path of a request. */
export type RouteFinder = (method: string, path: string) => RouteMatch<ExposedMethod> | undefined;

/** Searches the current routes of a backend. */
export class MethodRouter {
  readonly backend: Backend;
  /** The path below which methods are served, or `""`. */
  readonly prefix: string;
  /** Whether the handler `typedCalls` is in use. */
  readonly servesTypedCalls: boolean;
  /** Whether the rules of `web` apply, and not those of a plain gateway. */
  readonly isWeb: boolean;

  constructor(backend: Backend, rules: Pick<MethodRouter, "prefix" | "servesTypedCalls" | "isWeb">) {
    this.backend = backend;
    this.prefix = rules.prefix;
    this.servesTypedCalls = rules.servesTypedCalls;
    this.isWeb = rules.isWeb;
  }

  /** Finds the method that gets a request before any handler. */
  match(request: BareRequest, routeAt: RouteFinder = this.routeAt): RouteMatch<ExposedMethod> | undefined {
    const method = routeMethod(request.method, (name) => request.headers.get(name));
    const path = pathOf(request);
    // The browser's client calls by name, and `/orders/cancel` must not be taken for the route `/orders/:id`.
    if (isTagged(request)) return undefined;
    const note = this.noteOf(request);
    if (note !== undefined) {
      const match = note.http === "" ? undefined : routeAt(method, path);
      return isFor(note, match?.target) ? match : undefined;
    }
    return this.isWeb && wantsSocket(request) && this.streamAt(path) || routeAt(method, path);
  }

  /** Finds the method whose route has the path of a request. */
  readonly routeAt: RouteFinder = (method, path) => {
    const below = withoutPrefix(this.prefix, path);
    if (below === undefined) return undefined;
    const match = this.backend.routes.match(method, below);
    // A route such as `/:owner/:repository/:file` must not take the requests that the typed client makes by itself.
    const isReserved = this.servesTypedCalls && method === "GET" &&
      (below === ROUTES_PATH || below === TIMEOUT_PATH);
    return isReserved && match?.target.route?.path !== below ? undefined : match;
  };

  /** Returns `routeAt` for one request. It searches once, unless the request's path or the routes change on its way. */
  routeFinder(): RouteFinder {
    let last: { method: string; path: string; routes: Routes; match: ReturnType<RouteFinder> } | undefined;
    return (method, path) => {
      const { routes } = this.backend;
      if (last?.path !== path || last.method !== method || last.routes !== routes) {
        last = { method, path, routes, match: this.routeAt(method, path) };
      }
      return last.match;
    };
  }

  /** Finds the method whose name is the path of a request. */
  namedAt(path: string): ExposedMethod | undefined {
    const below = withoutPrefix(this.prefix, path);
    return below === undefined ? undefined : this.backend.routes.named(below);
  }

  /** Finds the method that streams at a path. Its route may have any HTTP method: a WebSocket always begins with GET. */
  streamAt(whole: string): RouteMatch<ExposedMethod> | undefined {
    const path = withoutPrefix(this.prefix, whole);
    if (path === undefined) return undefined;
    const { backend: { routes }, isWeb } = this;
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

  /** Returns what a request says about itself, if it counts as a typed call. */
  noteOf(request: BareRequest): ReadNote | undefined {
    return this.servesTypedCalls ? noteOf(request, this.prefix) : undefined;
  }

  /** Whether a request without a match is a typed call that does not lead to the method that it names. */
  isAstray(request: BareRequest): boolean {
    const note = this.noteOf(request);
    return note !== undefined &&
      (note.http !== "" || request.method !== "POST" || !isFor(note, this.namedAt(pathOf(request))));
  }
}
