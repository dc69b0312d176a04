/**
 * Responds to a request that matches no route of a method: with a handler, or with an error that says what is served.
 *
 * @module
 */

import { concat } from "../../runtime/base/util/bytes.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { responseToHead } from "../rest/empty_response.ts";
import { type AdmittedRequest, methodNotAllowedResponse } from "../rest/entry_checks.ts";
import { refuseRestRequest } from "../rest/rest_server.ts";
import type { ProxyAnswer } from "../../runtime/base/http/host.ts";
import { joinVary } from "../../runtime/transport/http_calls.ts";
import { refuseMisroutedCall } from "../calls/typed_call.ts";
import { methodsWithoutRoutes } from "../handlers/methods_by_name.ts";
import { serviceUnavailableError } from "../routing/missing_services.ts";
import { isFromTypedClient, isTaggedCallByName } from "../routing/by_name.ts";
import type { GatewayHandler, HandlerBody, Unrouted } from "../routing/handler.ts";
import { withoutPrefix } from "../routing/prefix.ts";
import type { DispatchContext, DispatchSettings } from "./settings.ts";

/**
 * Responds to a request that matches no route. `unrouted` is the view of the request that the handlers get. It never
 * rejects.
 */
export async function serveUnrouted(
  admitted: AdmittedRequest<DispatchContext>,
  unrouted: Unrouted,
  settings: DispatchSettings,
): Promise<ProxyAnswer> {
  const { request, path } = admitted;
  const { router, log } = settings;
  // A typed call that has missed its method must not reach a handler that serves any path.
  if (router.isMisrouted(request)) return refuseMisroutedCall(admitted, router);
  const errorResponse = (error: unknown): ProxyAnswer => {
    if (!(error instanceof MuonError)) log?.error("a handler failed", { path, error });
    return refuseRestRequest(request, error, admitted);
  };
  return await tryHandlers(admitted, unrouted, settings)
    .then((served) => served ?? respondToUnserved(admitted, settings)).catch(errorResponse);
}

async function tryHandlers(
  { request, path, headers, requestContext: context }: AdmittedRequest<DispatchContext>,
  unrouted: Unrouted,
  { handlers, router }: DispatchSettings,
): Promise<ProxyAnswer | undefined> {
  // Serve no path with `//` behind middleware. Files and proxies ignore an empty segment, but `//admin/a` has not
  // passed through a middleware for `/admin/*`.
  if (context.hasPassedMiddlewareOf !== undefined && path.includes("//")) return undefined;
  // If a browser requests a page, try the handler that calls methods by name last. The path of a page may look like the
  // name of a method, and a reload must still show the page.
  const wantsPage = request.method === "GET" &&
    request.headers.get("accept")?.includes("text/html") === true;
  const isLast = (handler: GatewayHandler): number =>
    Number(wantsPage && handler === methodsWithoutRoutes && !router.namedAt(path)?.download);
  let response: ProxyAnswer | undefined;
  for (const handler of handlers.toSorted((a, b) => isLast(a) - isLast(b))) {
    response = await handler(unrouted) ?? response;
    if (response !== undefined && !(wantsPage && response.status === 405 && response.error !== undefined)) {
      break;
    }
  }
  if (response === undefined) return undefined;
  if (request.method === "HEAD") response = { ...response, ...responseToHead(response) };
  const body = response.body as HandlerBody | null;
  if (body?.isSentWhole) response = { ...response, body: concat(await Array.fromAsync(body)) };
  // If the handler has set CORS headers itself, do not add ours. A mix of two policies could allow what neither allows,
  // or give headers that browsers refuse.
  const hasOwnCors = response.headers["access-control-allow-origin"] !== undefined;
  const varyHeader = headers && { vary: joinVary(response.headers.vary, "origin") };
  return { ...response, headers: { ...!hasOwnCors && headers, ...response.headers, ...varyHeader } };
}

function respondToUnserved(
  admitted: AdmittedRequest<DispatchContext>,
  settings: DispatchSettings,
): ProxyAnswer {
  const { backend: { routes, absences }, router, id } = settings;
  const { request, path } = admitted;
  const isTagged = isTaggedCallByName(request);
  const relativePath = withoutPrefix(router.prefix, path);
  // Any path may be a route of an expected service, except for a call by name of another service.
  if (
    relativePath !== undefined &&
    (isTagged ? absences?.awaited.has(relativePath.split("/")[1]!) : absences?.awaited.size)
  ) {
    throw serviceUnavailableError("a service");
  }
  const allowedHttpMethods = isTagged || relativePath === undefined ? [] : routes.methodsOf(relativePath);
  const unserved = isTagged ? undefined : admitted.requestContext.unserved;
  unserved?.();
  // Keep the body from the refusal, which would discard it, because the site's application may still serve the request.
  const refused = unserved === undefined ? request : { method: request.method, body: null };
  if (allowedHttpMethods.length > 0) {
    return methodNotAllowedResponse({ ...admitted, request: refused }, allowedHttpMethods, id);
  }
  const hint = isFromTypedClient(request) ? `; ${hintForTypedClient(admitted, settings)}` : "";
  const detail = `nothing is served at ${request.method} ${path.slice(0, 200)}${hint}`;
  return refuseRestRequest(refused, new MuonError("not_found", detail, { id }), admitted);
}

function hintForTypedClient(
  { path }: AdmittedRequest,
  { router }: DispatchSettings,
): string {
  if (!router.servesTypedCalls) return "web needs the handler typedCalls";
  if (withoutPrefix(router.prefix, path) === undefined) {
    return `the client's url must end with ${router.prefix}, and nothing in front may remove that prefix`;
  }
  return router.namedAt(path) === undefined
    ? "its service has not started, or the method has neither a route nor an entry in expose, or it belongs to a " +
      "workflow that does not state perAccount"
    : "the method has a route, so give createClient a contract or the option routes: true";
}
