/**
 * Go Micro's handlers `http`, `proxy` and `web`. They forward requests to a service's own HTTP routes, which pages and
 * uploads need.
 *
 * @module
 */

import { type Logger, MuonError } from "../../mod.ts";
import { isWebServer } from "../../os/shared/registered_nodes.ts";
import type { Node, ServiceRecord } from "../../plugin.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { refuseBodyOfGet } from "../rest/body.ts";
import { ROUTES_ONLY_HEADER } from "../rest/rest_server.ts";
import { importApart } from "../../runtime/base/system/async_context.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import type { Exposure } from "../routing/exposure.ts";
import { isReady, preferReady } from "../../runtime/base/model/record/readiness.ts";
import { repeatCheck } from "../../runtime/server/guard.ts";
import { serviceUnavailableError } from "../routing/missing_services.ts";
import type { GatewayHandler, Passed, Unrouted } from "../routing/handler.ts";
import { goMicroServiceOf } from "./go_micro_paths.ts";
import { forwardableHeadersOf } from "./go_micro_request.ts";

/** Options of {@link proxy}. */
export interface ProxyOptions {
  /** Which services get requests. */
  readonly exposure: Exposure;
  /** A prefix for the names of the services. @default {""} */
  readonly namespace?: string | undefined;
  /** Whether the service's name is removed from the path, as Go Micro's handler `web` does. @default {false} */
  readonly strip?: boolean;
  /** The certificate authorities that sign the services' certificates, in PEM. @default {the system's} */
  readonly ca?: string | undefined;
  /** Log for the reason why a service cannot be reached. @default {none} */
  readonly log?: Logger;
}

/** A placeholder method, for checking whether a service as a whole is exposed. */
const WHOLE_SERVICE = { name: "", request: null, response: null, metadata: {} };
/** The maximum number of nodes that a `GET` or `HEAD` tries if nodes cannot be reached. */
const MAX_ATTEMPTS = 3;

/**
 * Passes `/shop/cart` on to the service `shop`: to its public port (the option `publicAddress`), or to a plain web server
 * in the registry, such as one of Go Micro's package `web`. It never uses a port that speaks the protocols of the mesh.
 */
export function proxy(
  options: ProxyOptions,
): GatewayHandler {
  checkOptionNames(options, { names: ["exposure", "namespace", "strip", "ca", "log"], of: "proxy" });
  const { exposure, namespace = "", strip = false, ca, log } = options;
  let rotation = 0;
  const handler: GatewayHandler = async ({ request, path, upgrade, catalog, absences, admit, clock }) => {
    const service = goMicroServiceOf(path, namespace);
    const nodes = webNodesOf(catalog.recordsOf(service));
    const hasLeftRegistry = nodes.length === 0 && webNodesOf(absences?.recordsOf(service) ?? []).length > 0;
    if ((nodes.length === 0 && !hasLeftRegistry) || !exposure.allows({ name: service }, WHOLE_SERVICE)) {
      return undefined;
    }
    const admissionResult = await admit(service);
    const headers = headersFor({ request, upgrade }, admissionResult);
    if (hasLeftRegistry) throw serviceUnavailableError(service);
    refuseBodyOfGet(request);
    const basePath = strip ? /^(?:\/+v\d+)?\/+[^/]+/.exec(path)![0] : "";
    if (strip) headers.set("x-micro-web-base-path", basePath.replace(/\/+/g, "/"));
    // Escape backslashes. A URL reads `\` as `/`, so `..\` would leave the service's path.
    const upstreamPath = (request.path ?? pathOfUrl(request.url)).slice(basePath.length).replaceAll(
      "\\",
      "%5C",
    );
    const upstreamAbort = new AbortController();
    if (request.signal.aborted) upstreamAbort.abort();
    request.signal.addEventListener("abort", () => upstreamAbort.abort(), { once: true });
    const { method } = request;
    const isGetOrHead = method === "GET" || method === "HEAD";
    const body = isGetOrHead ? null : request.body;
    if (body === null) headers.delete("content-length");
    const { sendUpstream } = await importApart(() => import("./upstream.ts"));
    const urls = nodesInAttemptOrder(nodes, rotation++).map(urlOf);
    // If a repeated check fails, close the connection. The gateway cannot send an error, because it does not know the
    // format of the proxied data.
    const repeatedCheck = admissionResult.recheck &&
      repeatCheck(clock, admissionResult.recheck, (error) => upstreamAbort.abort(error));
    let cause: unknown;
    for (let attempt = 0; attempt < Math.min(urls.length, isGetOrHead ? MAX_ATTEMPTS : 1); attempt++) {
      const url = `${urls[attempt]}${upstreamPath.startsWith("/") ? upstreamPath : `/${upstreamPath}`}`;
      try {
        return await sendUpstream(new URL(url), {
          method,
          headers,
          body,
          ca,
          signal: upstreamAbort.signal,
          onEnd: repeatedCheck?.cancel,
        });
      } catch (error) {
        cause = error;
      }
    }
    repeatedCheck?.cancel();
    if (upstreamAbort.signal.reason instanceof MuonError) throw upstreamAbort.signal.reason;
    if (!upstreamAbort.signal.aborted) log?.warn("a request from outside failed", { service, error: cause });
    throw serviceUnavailableError(service, cause);
  };
  return Object.assign(handler, { tunnels: true });
}

/** Returns the headers to send to the service. `Host` is kept, as in Go Micro, because servers compare it with `Origin`. */
function headersFor(
  { request, upgrade }: Pick<Unrouted, "request" | "upgrade">,
  { without, added, address }: Passed,
): Headers {
  const trustsProxy = !without.includes("x-forwarded-for");
  // Drop names with an underscore, because CGI and WSGI read `muon_account` as `muon-account`.
  const isSafe = (name: string) => !name.includes("_") && (trustsProxy || !name.startsWith("x-forwarded-"));
  const headers = new Headers(
    forwardableHeadersOf(request, ["expect", ...without]).filter(([name]) => isSafe(name)),
  );
  for (const [name, value] of Object.entries(added)) headers.set(name, value);
  headers.set(ROUTES_ONLY_HEADER, "true");
  if (address !== "") headers.set("x-forwarded-for", address.replace(/^\[|\]$/g, ""));
  const host = headers.get("host") ?? new URL(request.url).host;
  headers.set("host", host);
  headers.set("x-forwarded-host", host);
  if (request.url.startsWith("https:")) headers.set("x-forwarded-proto", "https");
  if (upgrade) {
    headers.set("connection", "Upgrade");
    headers.set("upgrade", "websocket");
  }
  return headers;
}

function webNodesOf(records: readonly ServiceRecord[]): readonly Node[] {
  return records.flatMap(({ nodes }) => nodes.filter((node) => urlOf(node) !== undefined));
}

/** Returns the nodes in the order in which a request tries them. The first position rotates among the ready nodes. */
function nodesInAttemptOrder(nodes: readonly Node[], rotation: number): readonly Node[] {
  const preferredNodes = preferReady(nodes);
  const unreadyNodes = preferredNodes.length < nodes.length ? nodes.filter((node) => !isReady(node)) : [];
  const firstIndex = rotation % preferredNodes.length;
  return [...preferredNodes.slice(firstIndex), ...preferredNodes.slice(0, firstIndex), ...unreadyNodes];
}

function urlOf(node: Node): string | undefined {
  const { address, metadata } = node;
  if (metadata.public !== undefined || !isWebServer(node)) return metadata.public;
  return `${metadata.secure === "true" ? "https" : "http"}://${address}`;
}
