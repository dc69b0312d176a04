/**
 * Responds to a request that matches no route of a method: with a handler, or with an error that says what is served.
 *
 * @module
 */

import { MuonError } from "../../runtime/model/errors.ts";
import { headAnswer } from "../../runtime/rest/empty_answer.ts";
import { type Visit, wrongMethod } from "../../runtime/rest/front_door.ts";
import { refuse } from "../../runtime/rest/rest_server.ts";
import type { ProxyAnswer } from "../../runtime/system/host.ts";
import { joinVary } from "../../runtime/transport/http/vary.ts";
import { refuseAstray } from "../calls/typed_call.ts";
import { browserCalls } from "../deprecated/browser_calls.ts";
import { methodsWithoutRoutes } from "../handlers/exposed_methods.ts";
import { notAvailable } from "../routing/absences.ts";
import { isFromTypedClient, isTagged } from "../routing/by_name.ts";
import { type GatewayHandler, SENT_WHOLE, type Unrouted } from "../routing/handler.ts";
import { collectingLastResorts, type LastResort, lastResortFor } from "../routing/last_resort.ts";
import { withoutPrefix } from "../routing/prefix.ts";
import type { ApiArrival, DispatchSettings } from "./settings.ts";

/** Responds to a request without a route, which the handlers get as `unrouted`. It never rejects. */
export async function serveUnrouted(
  visit: Visit<ApiArrival>,
  unrouted: Unrouted,
  settings: DispatchSettings,
): Promise<ProxyAnswer> {
  const { request, path, headers } = visit;
  const { router, log } = settings;
  // A typed call that has missed its method must not reach a handler that serves any path.
  if (router.isAstray(request)) return refuseAstray(visit, router);
  const failed = (error: unknown): ProxyAnswer => {
    if (!(error instanceof MuonError)) log?.error("a handler failed", { path, error });
    return refuse(request, error, visit);
  };
  const offered: LastResort[] = [];
  const answer = await askHandlers(visit, collectingLastResorts(unrouted, offered), settings)
    .then((served) => served ?? unserved(visit, settings)).catch(failed);
  return await lastResortFor(answer, offered)
    .then((found) => found ? { ...found, headers: { ...headers, ...found.headers } } : answer, failed);
}

async function askHandlers(
  { request, path, headers, arrival }: Visit<ApiArrival>,
  unrouted: Unrouted,
  { handlers, router }: DispatchSettings,
): Promise<ProxyAnswer | undefined> {
  // Files and proxies ignore an empty part of a path, but `//admin/a` has not passed a middleware for `/admin/*`.
  if (arrival.hasPassed !== undefined && path.includes("//")) return undefined;
  // The path of a page may look like the name of a method, and a reload must still show the page.
  const wantsPage = request.method === "GET" &&
    request.headers.get("accept")?.includes("text/html") === true;
  const isLast = (handler: GatewayHandler): number =>
    Number(wantsPage && handler === methodsWithoutRoutes && !router.namedAt(path)?.download);
  let answer: ProxyAnswer | undefined;
  for (const handler of handlers.toSorted((a, b) => isLast(a) - isLast(b))) {
    answer = await handler(unrouted) ?? answer;
    if (answer !== undefined && !(wantsPage && answer.status === 405 && answer.error !== undefined)) break;
  }
  if (answer === undefined) return undefined;
  if (request.method === "HEAD") answer = { ...answer, ...headAnswer(answer) };
  const readWhole = SENT_WHOLE.get(answer.body as object);
  if (readWhole) answer = { ...answer, body: await readWhole() };
  // A mix of two policies could allow what neither does, or what browsers refuse.
  const own = answer.headers["access-control-allow-origin"] !== undefined;
  const vary = headers && { vary: joinVary(answer.headers.vary, "origin") };
  return { ...answer, headers: { ...!own && headers, ...answer.headers, ...vary } };
}

function unserved(visit: Visit<ApiArrival>, settings: DispatchSettings): ProxyAnswer {
  const { backend: { routes, absences }, router, isWeb, id } = settings;
  const { request, path } = visit;
  const tagged = isTagged(request);
  const below = withoutPrefix(router.prefix, path);
  // Any path may be a route of an expected service, except for a call by name of another service.
  if (
    below !== undefined && (tagged ? absences?.awaited.has(below.split("/")[1]!) : absences?.awaited.size)
  ) {
    throw notAvailable("a service");
  }
  const methods = tagged || below === undefined ? [] : routes.methodsOf(below);
  if (methods.length > 0) return wrongMethod(visit, methods, id);
  if (!tagged) visit.arrival.unserved?.();
  const forWeb = isFromTypedClient(request) ? `; ${hintForTypedClient(visit, settings)}` : "";
  const hint = isWeb ? forWeb : "; /openapi.json has what is";
  const detail = `nothing is served at ${request.method} ${path.slice(0, 200)}${hint}`;
  throw new MuonError("not_found", detail, { id });
}

function hintForTypedClient({ request, path }: Visit, { handlers, router }: DispatchSettings): string {
  const byName = isTagged(request) && handlers.includes(browserCalls);
  if (!byName && !router.servesTypedCalls) {
    const forNames = isTagged(request) ? "browserCalls, or for a client that knows the routes " : "";
    return `web needs the handler ${forNames}typedCalls`;
  }
  if (withoutPrefix(router.prefix, path) === undefined) {
    return `the client's url must end with ${router.prefix}, and nothing in front may remove that prefix`;
  }
  return byName || router.namedAt(path) === undefined
    ? "its service has not started, or the method has neither a route nor an entry in expose"
    : "the method has a route, so give createClient a contract or the option routes: true";
}
