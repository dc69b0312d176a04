/**
 * The files of a Worker's static assets.
 *
 * @module
 */

import { withConditions } from "../../runtime/rest/conditional.ts";
import { withRange } from "../../runtime/rest/ranges.ts";
import { refusal } from "../../runtime/rest/errors.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import type { Folder } from "./folder.ts";

/** The binding of assets. */
interface Assets {
  fetch(url: string, init: RequestInit): Promise<Response>;
}

/** Cloudflare's header for a file without a rule in `_headers`. A file behind a middleware's guard is not public. */
const DEFAULT_CACHING = "public, max-age=0, must-revalidate";

/** Whether Vite has built this Worker for development. The binding then leads to Vite's server. */
export function isUnderVite(): boolean {
  return globalThis.navigator?.userAgent === "Cloudflare-Workers" &&
    (import.meta as { readonly env?: { readonly DEV?: unknown } }).env?.DEV === true;
}

/** Returns the folder behind a binding. muon chooses the file of a path, so the binding must not choose another. */
export function assetsFolder(binding: string): Folder {
  const advice =
    `staticFiles needs assets with binding: "${binding}", run_worker_first: true and html_handling: "none"`;
  return async (names, { request, environment }) => {
    const assets = environment?.[binding] as Assets | undefined;
    const response = assets && await fetchAsset(assets, names.filter((name) => name !== ""), request);
    if (response?.status === 404) return await response.body?.cancel() ?? undefined;
    if (response === undefined || response.headers.has("location")) throw refusal("internal", advice);
    const { status } = response;
    const headers: Record<string, string> = {
      "accept-ranges": "bytes",
      ...Object.fromEntries(response.headers),
    };
    if (headers["cache-control"] === DEFAULT_CACHING) delete headers["cache-control"];
    // The binding does not tell the size, which a range needs. An asset has at most 25 MiB.
    const needsSize = request.headers.get("range") !== null || request.method === "HEAD";
    const body = needsSize ? new Uint8Array(await response.arrayBuffer()) : response.body;
    const answer = status === 200
      ? withConditions(request, { status, headers, body })
      : { status, headers, body };
    return answer.status === 200 ? withRange(request, answer) : answer;
  };
}

async function fetchAsset(assets: Assets, names: readonly string[], request: BareRequest): Promise<Response> {
  const url = new URL(request.url);
  if (isUnderVite()) {
    // Vite decodes neither `%40` nor `%24`, and tells a style sheet from its module by these headers.
    url.pathname = names.map(encodeURI).join("/");
    const headers = ["accept", "sec-fetch-dest"].map((
      name,
    ): [string, string] => [name, request.headers.get(name) ?? ""]);
    const response = await assets.fetch(url.href, { headers, redirect: "manual" });
    // A build for development may also be deployed, and Cloudflare redirects to its own spelling.
    if (!response.headers.has("location")) return response;
  }
  url.pathname = names.map(encodeURIComponent).join("/");
  // With the headers of a navigation, the binding could choose another file.
  return await assets.fetch(url.href, { redirect: "manual" });
}
