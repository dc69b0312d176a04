/**
 * Go Micro's handlers `http`, `proxy` and `web`: requests go on to the routes of a service's own, as pages and uploads need.
 *
 * @module
 */

import { MuonError } from "../../../mod.ts";
import { pathOfUrl } from "../../../rest.ts";
import type { Exposure } from "../../exposure.ts";
import type { GatewayHandler, HandlerAnswer } from "../handler.ts";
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

/**
 * Passes `/shop/cart` on to the service `shop`. It sends requests only to public ports (the option `publicAddress`): at its
 * other port a service also speaks the protocols of the mesh.
 */
export function proxy(
  { exposure, namespace = "", strip = false, fetch = globalThis.fetch }: ProxyOptions,
): GatewayHandler {
  let turn = 0;
  return async ({ request, path, catalog, admit }) => {
    const service = seedService(path, namespace);
    const records = catalog.recordsOf(service);
    const urls = records.flatMap(({ nodes }) => nodes.flatMap(({ metadata }) => metadata.public ?? []));
    if (urls.length === 0 || !exposure.allows({ name: service }, WHOLE)) return undefined;
    const { without, added } = await admit(service);
    const whole = request.path ?? pathOfUrl(request.url);
    const base = path.split("/").slice(0, /^\/v\d+\//.test(path) ? 3 : 2).join("/");
    const rest = strip ? whole.slice(base.length) : whole;
    const headers = new Headers(
      headersOf(request, ["host", "content-length", "accept-encoding", ...without]),
    );
    for (const [name, value] of Object.entries(added)) headers.set(name, value);
    headers.set("accept-encoding", "identity");
    const host = request.headers.get("host");
    if (host !== null) headers.set("x-forwarded-host", host);
    if (strip) headers.set("x-micro-web-base-path", base);
    const hasBody = request.method !== "GET" && request.method !== "HEAD";
    const init: RequestInit & { duplex: "half" } = {
      method: request.method,
      headers,
      body: hasBody ? request.body : null,
      redirect: "manual",
      duplex: "half",
    };
    const url = `${urls[turn++ % urls.length]}${rest.startsWith("/") ? rest : `/${rest}`}`;
    const response = await fetch(url, init).catch((cause) => {
      throw new MuonError("unavailable", `${service} is not available now`, { id: "muon.api", cause });
    });
    return answerOf(response);
  };
}

function answerOf({ status, headers, body }: Response): HandlerAnswer {
  const single = [...headers].filter(([name]) => !DROPPED.has(name) && name !== "set-cookie");
  return { status, headers: Object.fromEntries(single), cookies: headers.getSetCookie(), body };
}
