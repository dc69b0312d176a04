/**
 * Go Micro's handlers `http`, `proxy` and `web`: requests go on to the routes of a service's own, as pages and uploads need.
 *
 * @module
 */

import { MuonError } from "../../../mod.ts";
import type { Node } from "../../../plugin.ts";
import { pathOfUrl, type ProxyAnswer } from "../../../rest.ts";
import type { Exposure } from "../../exposure.ts";
import type { GatewayHandler } from "../handler.ts";
import { seedService } from "./seed_paths.ts";
import { headersOf } from "./seed_request.ts";
import type { Upstream } from "./tunnel.ts";

/** Options of {@link proxy}. */
export interface ProxyOptions {
  /** Which services get requests. */
  readonly exposure: Exposure;
  /** Begins the services' names. @default {""} */
  readonly namespace?: string | undefined;
  /** Whether the service gets the path without its own name, as with `web`. @default {false} */
  readonly strip?: boolean;
  /** Sends the requests. @default {the runtime's fetch} */
  readonly fetch?: typeof globalThis.fetch;
}

/** Headers of a response that belong to its connection. `fetch` has decompressed the body. */
const DROPPED = new Set([
  "connection",
  "content-encoding",
  "content-length",
  "keep-alive",
  "transfer-encoding",
]);
/** What is asked about a service as a whole. */
const WHOLE = { name: "", request: null, response: null, metadata: {} };
/** Nodes that a request without a body tries, if they cannot be reached. */
const ATTEMPTS = 3;
/** Metadata that marks a node of muon or Go Micro whose port serves calls. */
const RPC_LABELS = ["muon", "protocol", "server", "transport"];

/**
 * Passes `/shop/cart` on to the service `shop`: to its public port (the option `publicAddress`), or to a plain web server
 * in the registry, such as one of Go Micro's package `web`. It never uses a port that speaks the protocols of the mesh.
 */
export function proxy(
  { exposure, namespace = "", strip = false, fetch = globalThis.fetch }: ProxyOptions,
): GatewayHandler {
  let turn = 0;
  return async ({ request, path, upgrade, catalog, admit }) => {
    const service = seedService(path, namespace);
    const records = catalog.recordsOf(service);
    const urls = records.flatMap(({ nodes }) => nodes.flatMap((node) => urlOf(node) ?? []));
    if (urls.length === 0 || !exposure.allows({ name: service }, WHOLE)) return undefined;
    const { without, added, address } = await admit(service);
    const whole = request.path ?? pathOfUrl(request.url);
    const base = path.split("/").slice(0, /^\/v\d+\//.test(path) ? 3 : 2).join("/");
    const rest = strip ? whole.slice(base.length) : whole;
    const headers = new Headers(
      headersOf(request, ["host", "content-length", "accept-encoding", ...without]),
    );
    for (const [name, value] of Object.entries(added)) headers.set(name, value);
    headers.set("accept-encoding", "identity");
    if (address !== "") headers.set("x-forwarded-for", address.replace(/^\[|\]$/g, ""));
    const host = request.headers.get("host");
    if (host !== null) headers.set("x-forwarded-host", host);
    if (strip) headers.set("x-micro-web-base-path", base);
    const hasBody = request.method !== "GET" && request.method !== "HEAD";
    const left = new AbortController();
    if (request.signal.aborted) left.abort();
    request.signal.addEventListener("abort", () => left.abort(), { once: true });
    const init = {
      signal: left.signal,
      method: request.method,
      headers,
      body: hasBody ? request.body : null,
      redirect: "manual",
      duplex: "half",
    } as const;
    const isSocket = upgrade && request.headers.get("upgrade")?.toLowerCase() === "websocket";
    if (upgrade && (hasBody || !isSocket)) {
      throw new MuonError("invalid_argument", "only a GET can upgrade, and only to a WebSocket", {
        id: "muon.api",
      });
    }
    const send = isSocket ? (await import("./tunnel.ts")).openTunnel : fetch;
    const first = turn++;
    let cause: unknown;
    for (let attempt = 0; attempt < Math.min(urls.length, hasBody ? 1 : ATTEMPTS); attempt++) {
      const url = `${urls[(first + attempt) % urls.length]}${rest.startsWith("/") ? rest : `/${rest}`}`;
      try {
        return answerOf(await send(url, init));
      } catch (error) {
        cause = error;
      }
    }
    throw new MuonError("unavailable", `${service} is not available now`, { id: "muon.api", cause });
  };
}

function urlOf({ address, metadata }: Node): string | undefined {
  if (metadata.public !== undefined || RPC_LABELS.some((label) => label in metadata)) return metadata.public;
  return `${metadata.secure === "true" ? "https" : "http"}://${address}`;
}

function answerOf({ status, headers, body, tunnel }: Upstream): ProxyAnswer {
  const single = [...headers].filter(([name]) => !DROPPED.has(name) && name !== "set-cookie");
  return {
    status,
    headers: Object.fromEntries(single),
    cookies: headers.getSetCookie(),
    body,
    ...(tunnel && { tunnel }),
  };
}
