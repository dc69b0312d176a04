/**
 * Lets statistics and tracing see each request of a server, those that it refuses too.
 *
 * @module
 */

import type { BareRequest, Protocol } from "../../runtime/system/host.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";

/** Names the route of a request, such as `GET /orders/:id`; `undefined` if it has none. */
export type RouteOf = (method: string, path: string) => string | undefined;

/** A request that has arrived. */
export interface ObservedRequest {
  /** The request. */
  readonly request: BareRequest;
  /** Its path, without the query. */
  readonly path: string;
  /** Name of its route, if it has one. */
  readonly route: string | undefined;
}

/** Runs around a request, until the headers of its response. */
export type RequestObserver = <A extends { readonly status: number }>(
  seen: ObservedRequest,
  respond: () => A | Promise<A>,
) => Promise<A>;

/** Returns a protocol that does the same within an observer. */
export function observed(protocol: Protocol, observer: RequestObserver, routeOf: RouteOf): Protocol {
  const around = <Q extends BareRequest, R extends unknown[], A extends { readonly status: number }>(
    respond: (request: Q, ...rest: R) => A | Promise<A>,
  ) =>
  (request: Q, ...rest: R): Promise<A> => {
    const path = (request.path ?? pathOfUrl(request.url)).split("?", 1)[0]!;
    const seen = { request, path, route: routeOf(request.method, path) };
    return observer(seen, () => respond.call(protocol, request, ...rest));
  };
  const { fetch, answer, upgrade } = protocol;
  return {
    ...protocol,
    ...(fetch && { fetch: around(fetch) }),
    ...(answer && { answer: around(answer) }),
    ...(upgrade && { upgrade: around(upgrade) }),
  };
}
