/**
 * Lets statistics and tracing observe each request of a server, including the requests that it refuses.
 *
 * @module
 */

import type { BareRequest, Protocol } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";

/** Names the route of a request, such as `GET /orders/:id`; `undefined` if it has none. */
export type RouteNamer = (method: string, path: string) => string | undefined;

/** A request that has arrived. */
export interface ObservedRequest {
  /** The request. */
  readonly request: BareRequest;
  /** Its path, without the query. */
  readonly path: string;
  /** Name of its route, if it has one. */
  readonly route: string | undefined;
}

/** Wraps the handling of a request, until the headers of its response are ready. */
export type RequestObserver = <A extends { readonly status: number }>(
  observedRequest: ObservedRequest,
  respond: () => A | Promise<A>,
) => Promise<A>;

/** Wraps a protocol so that each of its requests is handled inside the observer. */
export function withRequestObserver(
  protocol: Protocol,
  observer: RequestObserver,
  routeOf: RouteNamer,
): Protocol {
  const withObserver = <Q extends BareRequest, R extends unknown[], A extends { readonly status: number }>(
    respond: (request: Q, ...rest: R) => A | Promise<A>,
  ) =>
  (request: Q, ...rest: R): Promise<A> => {
    const path = (request.path ?? pathOfUrl(request.url)).split("?", 1)[0]!;
    const observedRequest = { request, path, route: routeOf(request.method, path) };
    return observer(observedRequest, () => respond.call(protocol, request, ...rest));
  };
  const { fetch, answer, upgrade } = protocol;
  return {
    ...protocol,
    ...(fetch && { fetch: withObserver(fetch) }),
    ...(answer && { answer: withObserver(answer) }),
    ...(upgrade && { upgrade: withObserver(upgrade) }),
  };
}
