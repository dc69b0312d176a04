/**
 * The checks of a request from outside, at a public port, the edge, a gateway and a sidecar: is its `Host` ours, and whose
 * page has sent it?
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import { type Cors, type Page, pageHeaders } from "../system/cors.ts";
import type { BareAnswer, BareRequest, Peer, ProxyAnswer } from "../system/host.ts";
import { pathOfUrl, withoutQuery } from "../system/request_path.ts";
import { refuse, type RestTarget } from "./rest_server.ts";

/** The rules of a door. */
export interface DoorPolicy {
  /** Id of the door's own errors. */
  readonly id: string;
  /** Knows the door's names, and the pages that may call. */
  readonly cors: Cors;
  /** Which hosts are served, and the setting that adds a name. @default {requests for every host are served} */
  readonly hosts?: { readonly setting: string; has(host: string): boolean } | undefined;
  /** Whether foreign pages may not even embed a response. @default {false} */
  readonly refusesEmbedding?: boolean | undefined;
  /** Whether nothing but routes is served, so that only a route passes a preflight. @default {false} */
  readonly hasOnlyRoutes?: boolean;
}

/** What the code in front of a door knows about a request. */
export interface Arrival {
  /** Who has sent the request. */
  readonly peer: Peer;
  /** Decides about a page that the door's policy does not allow. @default {such a page is foreign} */
  readonly cors?: Cors | undefined;
}

/** A request whose host and page are admitted. */
export interface Visit<A extends Arrival = Arrival> {
  /** The request. */
  readonly request: BareRequest;
  /** What the code in front knows about the request. */
  readonly arrival: A;
  /** Its path, without the query. */
  readonly path: string;
  /** Whose page has sent it. */
  readonly page: Page;
  /** The headers of CORS for its response. */
  readonly headers: Readonly<Record<string, string>> | undefined;
}

/** A response, without a promise if nothing has to be awaited. */
export type Answer = ProxyAnswer | Promise<ProxyAnswer>;

/** Returns the response to a request for a foreign name, as after DNS rebinding; `undefined` if the name is ours. */
export function refuseHost(request: BareRequest, { hosts, id }: DoorPolicy): BareAnswer | undefined {
  if (hosts === undefined) return undefined;
  const host = pageHeaders(request).get("host");
  if (host === null || hosts.has(host)) return undefined;
  const detail = `this server has another name than ${
    JSON.stringify(host.slice(0, 200))
  }: allow it with ${hosts.setting}`;
  return refuse(request, new MuonError("permission_denied", detail, { id, notProcessed: true }));
}

/**
 * Checks the host and the origin of a request.
 *
 * @param known `target`: the method whose route the request matches.
 * @returns The request as a visit, or the response if it is refused or only a preflight.
 */
export function checkHostAndOrigin<A extends Arrival>(
  request: BareRequest,
  policy: DoorPolicy,
  { arrival, target }: { readonly arrival: A; readonly target?: RestTarget | undefined },
): Visit<A> | BareAnswer {
  const refusal = refuseHost(request, policy);
  if (refusal !== undefined) return refusal;
  const sent = pageHeaders(request);
  const origin = sent.get("origin");
  let { cors } = policy;
  let page = cors.pageOf(request.method, sent, origin);
  if (page === "foreign" && arrival.cors !== undefined) {
    cors = arrival.cors;
    page = cors.pageOf(request.method, sent, origin);
  }
  const isRefused = page === "foreign" || page === "embedding" && policy.refusesEmbedding;
  if (isRefused && !target?.crossSite) {
    return refuse(request, cors.refusal(sent, policy.id), { headers: { vary: "origin" } });
  }
  let headers = cors.headers(origin, sent, page);
  if (target?.crossSite) headers = { ...headers, "cross-origin-resource-policy": "cross-origin" };
  if (request.method === "OPTIONS" && (target !== undefined || !policy.hasOnlyRoutes)) {
    return { status: 204, headers: { ...headers, ...cors.preflight(sent) }, body: null };
  }
  return { request, arrival, path: pathOf(request), page, headers };
}

/** Returns the HTTP method of the route that a request is for. */
export function routeMethod(method: string, header: (name: string) => string | null): string {
  // Before a page sends a request to another origin, the browser asks with OPTIONS whether it may.
  const meant = method === "OPTIONS" ? header("access-control-request-method") ?? method : method;
  return meant === "HEAD" ? "GET" : meant;
}

/** The steps of one request ask for its path one after the other. */
let last = { url: "/", path: "/" };

/** Returns the path of a request, without its query. */
export function pathOf(request: Pick<BareRequest, "url" | "path">): string {
  if (request.path !== undefined) return withoutQuery(request.path);
  const { url } = request;
  if (url !== last.url) last = { url, path: withoutQuery(pathOfUrl(url)) };
  return last.path;
}

/** Returns the response to a request whose path has routes only for other HTTP methods. */
export function wrongMethod(
  { request, path, headers }: Visit,
  methods: readonly string[],
  id: string,
): BareAnswer {
  const allow = methods.flatMap((method) => method === "GET" ? [method, "HEAD"] : method).join(", ");
  const error = new MuonError(
    "unimplemented",
    `${path.slice(0, 200)} takes ${allow}, not ${request.method}`,
    { id, code: 405 },
  );
  return refuse(request, error, { status: 405, headers: { ...headers, allow } });
}
