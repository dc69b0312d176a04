/**
 * Go Micro's handlers `http`, `proxy` and `web`: requests go on to the routes of a service's own, as pages and uploads need.
 *
 * @module
 */

import { type Logger, MuonError } from "../../mod.ts";
import { isWebServer } from "../../os/nodes/places.ts";
import type { Node, ServiceRecord } from "../../plugin.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { refuseBodyOfGet } from "../../runtime/rest/body.ts";
import { ROUTES_ONLY } from "../../runtime/rest/rest_server.ts";
import { importApart } from "../../runtime/system/async_context.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import type { Exposure } from "../routing/exposure.ts";
import { isReady, preferReady } from "../../runtime/model/record/readiness.ts";
import { repeatCheck } from "../../runtime/server/rechecks.ts";
import { notAvailable } from "../routing/absences.ts";
import { type GatewayHandler, type Passed, TUNNELING, type Unrouted } from "../routing/handler.ts";
import { seedService } from "./seed_paths.ts";
import { headersOf } from "./seed_request.ts";

/** Options of {@link proxy}. */
export interface ProxyOptions {
  /** Which services get requests. */
  readonly exposure: Exposure;
  /** Begins the services' names. @default {""} */
  readonly namespace?: string | undefined;
  /** Whether the service gets the path without its own name, as with `web`. @default {false} */
  readonly strip?: boolean;
  /** Authorities that sign the services' certificates, in PEM. @default {the system's} */
  readonly ca?: string | undefined;
  /** Log for the reason why a service cannot be reached. @default {none} */
  readonly log?: Logger;
}

/** What is asked about a service as a whole. */
const WHOLE = { name: "", request: null, response: null, metadata: {} };
/** Nodes that a request without a body tries, if they cannot be reached. */
const ATTEMPTS = 3;

/**
 * Passes `/shop/cart` on to the service `shop`: to its public port (the option `publicAddress`), or to a plain web server
 * in the registry, such as one of Go Micro's package `web`. It never uses a port that speaks the protocols of the mesh.
 */
export function proxy(
  options: ProxyOptions,
): GatewayHandler {
  warnOfNames(options, { names: ["exposure", "namespace", "strip", "ca", "log"], of: "proxy" });
  const { exposure, namespace = "", strip = false, ca, log } = options;
  let turn = 0;
  const handler: GatewayHandler = async ({ request, path, upgrade, catalog, absences, admit, clock }) => {
    const service = seedService(path, namespace);
    const nodes = webNodesOf(catalog.recordsOf(service));
    const isAway = nodes.length === 0 && webNodesOf(absences?.recordsOf(service) ?? []).length > 0;
    if ((nodes.length === 0 && !isAway) || !exposure.allows({ name: service }, WHOLE)) return undefined;
    const passed = await admit(service);
    const headers = headersFor({ request, upgrade }, passed);
    if (isAway) throw notAvailable(service);
    refuseBodyOfGet(request);
    const base = strip ? /^(?:\/+v\d+)?\/+[^/]+/.exec(path)![0] : "";
    if (strip) headers.set("x-micro-web-base-path", base.replace(/\/+/g, "/"));
    // A URL reads `\` as `/`, so `..\` would leave the service's path.
    const rest = (request.path ?? pathOfUrl(request.url)).slice(base.length).replaceAll("\\", "%5C");
    const left = new AbortController();
    if (request.signal.aborted) left.abort();
    request.signal.addEventListener("abort", () => left.abort(), { once: true });
    const { method } = request;
    const onlyReads = method === "GET" || method === "HEAD";
    const body = onlyReads ? null : request.body;
    if (body === null) headers.delete("content-length");
    const { sendUpstream } = await importApart(() => import("./upstream.ts"));
    const urls = inOrder(nodes, turn++).map(urlOf);
    // The gateway does not know the format of what it passes on, so it can only close the connection.
    const checks = passed.recheck && repeatCheck(clock, passed.recheck, (error) => left.abort(error));
    let cause: unknown;
    for (let attempt = 0; attempt < Math.min(urls.length, onlyReads ? ATTEMPTS : 1); attempt++) {
      const url = `${urls[attempt]}${rest.startsWith("/") ? rest : `/${rest}`}`;
      try {
        return await sendUpstream(new URL(url), {
          method,
          headers,
          body,
          ca,
          signal: left.signal,
          ended: checks?.cancel,
        });
      } catch (error) {
        cause = error;
      }
    }
    checks?.cancel();
    if (left.signal.reason instanceof MuonError) throw left.signal.reason;
    if (!left.signal.aborted) log?.warn("a request from outside failed", { service, error: cause });
    throw notAvailable(service, cause);
  };
  TUNNELING.add(handler);
  return handler;
}

/** The headers for the service. `Host` stays, as in Go Micro: servers compare it with `Origin`. */
function headersFor(
  { request, upgrade }: Pick<Unrouted, "request" | "upgrade">,
  { without, added, address }: Passed,
): Headers {
  const trustsProxy = !without.includes("x-forwarded-for");
  // CGI and WSGI read `muon_account` as `muon-account`.
  const isSafe = (name: string) => !name.includes("_") && (trustsProxy || !name.startsWith("x-forwarded-"));
  const headers = new Headers(headersOf(request, ["expect", ...without]).filter(([name]) => isSafe(name)));
  for (const [name, value] of Object.entries(added)) headers.set(name, value);
  headers.set(ROUTES_ONLY, "true");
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

/** Returns the nodes in the order in which a request tries them. Ready nodes take turns at being the first. */
function inOrder(nodes: readonly Node[], turn: number): readonly Node[] {
  const preferred = preferReady(nodes);
  const others = preferred.length < nodes.length ? nodes.filter((node) => !isReady(node)) : [];
  const first = turn % preferred.length;
  return [...preferred.slice(first), ...preferred.slice(0, first), ...others];
}

function urlOf(node: Node): string | undefined {
  const { address, metadata } = node;
  if (metadata.public !== undefined || !isWebServer(node)) return metadata.public;
  return `${metadata.secure === "true" ? "https" : "http"}://${address}`;
}
