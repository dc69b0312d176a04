/**
 * Checks a request from outside at an entry point: a public port, the edge, a gateway or a sidecar. The checks find out
 * whether `Host` names this server, and which web page sent the request.
 *
 * @module
 */

import { errorReason, MuonError, withReason } from "../../runtime/base/model/errors.ts";
import { type Cors, type Page, pageHeaders } from "../../runtime/base/http/cors.ts";
import type { BareAnswer, BareRequest, ProxyAnswer } from "../../runtime/base/http/host.ts";
import { pathOfUrl, withoutQuery } from "../../runtime/base/http/request_path.ts";
import { isGetOrHead } from "./body.ts";
import { refuseRestRequest, type RestTarget } from "./rest_server.ts";
import type { Arrival } from "../../runtime/service/web.ts";

/** The rules by which an entry point checks the host and the origin of requests. */
export interface EntryPointPolicy {
  /** The `id` of the errors that the entry point itself creates. */
  readonly id: string;
  /** The CORS policy: the entry point's host names, and the origins whose pages may call it. */
  readonly cors: Cors;
  /**
   * Which host names are served, and the name of the setting with which a user allows another.
   * @default {requests for every host are served}
   */
  readonly hosts?: { readonly setting: string; has(host: string): boolean } | undefined;
}

/** A request that has passed the checks of its host and its origin. */
export interface AdmittedRequest<A extends Arrival = Arrival> {
  /** The request. */
  readonly request: BareRequest;
  /** The request context, which the code in front of the entry point provides. */
  readonly requestContext: A;
  /** The path of the request, without the query. */
  readonly path: string;
  /** Which kind of web page caused the request. */
  readonly page: Page;
  /** The CORS headers for the response. */
  readonly headers: Readonly<Record<string, string>> | undefined;
}

/** A response, or a promise of it if something has to be awaited. */
export type ResponseOrPromise = ProxyAnswer | Promise<ProxyAnswer>;

/**
 * Returns an error response if a request's `Host` is not a name of this server, as in DNS rebinding. Otherwise returns
 * `undefined`.
 */
export function refuseHost(request: BareRequest, { hosts, id }: EntryPointPolicy): BareAnswer | undefined {
  if (hosts === undefined) return undefined;
  const host = pageHeaders(request).get("host");
  if (host === null || hosts.has(host)) return undefined;
  const detail = `this server has another name than ${
    JSON.stringify(host.slice(0, 200))
  }: allow it with ${hosts.setting}`;
  return refuseRestRequest(request, new MuonError("permission_denied", detail, { id, notProcessed: true }));
}

/** What an entry point knows about a request when it checks the origin. */
export interface OriginCheckOptions<A extends Arrival> {
  /** The request context. */
  readonly arrival: A;
  /** The method whose route the request matches. */
  readonly target?: RestTarget | undefined;
  /** What `openRoute` declares, if the request is for a site's own application. */
  readonly ownRoute?: Pick<RestTarget, "crossSite"> | undefined;
}

/** Returns the admitted request, or the response if its host or its origin is refused, or it is a CORS preflight. */
export function checkHostAndOrigin<A extends Arrival>(
  request: BareRequest,
  policy: EntryPointPolicy,
  options: OriginCheckOptions<A>,
): AdmittedRequest<A> | BareAnswer {
  const checked = refuseHost(request, policy) ?? checkOrigin(request, policy, options);
  if ("status" in checked || request.method !== "OPTIONS") return checked;
  const headers = { ...checked.headers, ...policy.cors.preflight(request.headers) };
  return { status: 204, headers, body: null };
}

/** Returns the admitted request, or the response if the page that has caused it may not send it. */
export function checkOrigin<A extends Arrival>(
  request: BareRequest,
  policy: EntryPointPolicy,
  { arrival, target, ownRoute }: OriginCheckOptions<A>,
): AdmittedRequest<A> | BareAnswer {
  const requestHeaders = pageHeaders(request);
  const origin = requestHeaders.get("origin");
  let { cors } = policy;
  let page = cors.pageOf(request.method, requestHeaders, origin);
  if (page === "foreign") {
    cors = arrival.corsFor?.(origin) ?? cors;
    page = cors.pageOf(request.method, requestHeaders, origin);
  }
  // Another site may show a file or a page as an image or a frame, because it cannot read the response.
  const isForged = page === "foreign" ||
    page === "embedding" && (target !== undefined || !isGetOrHead(request));
  if (isForged && !(target ?? ownRoute)?.crossSite) {
    const error = policy.cors.refusal(requestHeaders, policy.id);
    // Never advise `crossSite` for the origin `null`, which is mostly the site's own page under a strict policy.
    const hasHint = ownRoute !== undefined && origin !== "null";
    return refuseRestRequest(request, hasHint ? withOpenRouteHint(error, "crossSite: true") : error, {
      headers: { vary: "origin" },
    });
  }
  let headers = cors.headers(origin, requestHeaders, page);
  if (target?.crossSite) headers = { ...headers, "cross-origin-resource-policy": "cross-origin" };
  return { request, requestContext: arrival, path: pathOf(request), page, headers };
}

/** Adds to a refusal the option of `openRoute` that lifts it. */
export function withOpenRouteHint(error: MuonError, option: string): MuonError {
  const { status, id, notProcessed } = error;
  const detail = `${error.detail}. To open this route, give it openRoute({ ${option} })`;
  return withReason(new MuonError(status, detail, { id, notProcessed }), errorReason(error));
}

/** Returns the HTTP method of the route that a request is for. */
export function routeMethod(method: string, header: (name: string) => string | null): string {
  // For a CORS preflight, use the HTTP method of the request that the browser asks permission to send.
  const intendedMethod = method === "OPTIONS" ? header("access-control-request-method") ?? method : method;
  return intendedMethod === "HEAD" ? "GET" : intendedMethod;
}

/** Caches the path of the last URL, because the steps that handle one request ask for its path one after another. */
let lastParsed = { url: "/", path: "/" };

/** Returns the path of a request, without its query. */
export function pathOf(request: Pick<BareRequest, "url" | "path">): string {
  if (request.path !== undefined) return withoutQuery(request.path);
  const { url } = request;
  if (url !== lastParsed.url) lastParsed = { url, path: withoutQuery(pathOfUrl(url)) };
  return lastParsed.path;
}

/** Returns the 405 response to a request whose path has routes only for other HTTP methods. */
export function methodNotAllowedResponse(
  { request, path, headers }: Pick<AdmittedRequest, "path" | "headers"> & {
    readonly request: Pick<BareRequest, "method" | "body">;
  },
  methods: readonly string[],
  id: string,
): BareAnswer {
  const allowHeader = methods.flatMap((method) => method === "GET" ? [method, "HEAD"] : method).join(", ");
  const error = new MuonError(
    "unimplemented",
    `${path.slice(0, 200)} takes ${allowHeader}, not ${request.method}`,
    { id, code: 405 },
  );
  return refuseRestRequest(request, error, { status: 405, headers: { ...headers, allow: allowHeader } });
}
