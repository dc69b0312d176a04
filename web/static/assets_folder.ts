/**
 * The files of a Worker's static assets.
 *
 * @module
 */

import { withConditions } from "../../runtime/rest/conditional.ts";
import { withRange } from "../../runtime/rest/ranges.ts";
import { refusal } from "../../runtime/rest/errors.ts";
import type { BareAnswer, BareRequest } from "../../runtime/system/host.ts";
import type { Folder } from "./folder.ts";

/** The binding of assets. */
interface Assets {
  fetch(url: string, init: RequestInit): Promise<Response>;
}

/** Cloudflare's header for a file without a rule in `_headers`. A file behind a middleware's guard is not public. */
const DEFAULT_CACHING = "public, max-age=0, must-revalidate";
/** What `html_handling` adds to the path of a page, or removes. */
const PAGE_ENDING = /(?:\/index)?(?:\.html|\/)?$/;

/** Whether Vite has built this Worker for development. The binding then leads to Vite's server. */
export function isUnderVite(): boolean {
  return globalThis.navigator?.userAgent === "Cloudflare-Workers" &&
    (import.meta as { readonly env?: { readonly DEV?: unknown } }).env?.DEV === true;
}

/**
 * Returns the folder behind a binding. muon chooses the file of a path, so the binding must not choose another. A rule in
 * `_redirects` applies to the path of the request, and not to the other files that muon tries for that path.
 */
export function assetsFolder(binding: string): Folder {
  const advice =
    `staticFiles needs assets with binding: "${binding}", run_worker_first: true and html_handling: "none"`;
  return async (names, { request, environment, path }) => {
    const assets = environment?.[binding] as Assets | undefined;
    if (assets === undefined) throw refusal("internal", advice);
    const file = withSingleSlashes(`/${names.join("/")}`);
    const asked = withSingleSlashes(path);
    const isAsked = file === decoded(asked).replace(/\/$/, "/index.html");
    // Most paths are spelled as their file, and need only one request to the binding.
    const mayHideRule = isAsked && asked !== file.split("/").map(encodeURIComponent).join("/");
    const redirect = mayHideRule ? await redirectOf(assets, asked, request) : undefined;
    if (redirect !== undefined) return redirect;

    const response = await fetchAsset(assets, names.filter((name) => name !== ""), request);
    if (response.status === 404) return await response.body?.cancel() ?? undefined;
    if (response.headers.has("location")) {
      await response.body?.cancel();
      if (isAsked && !mayHideRule) return withoutBody(response);
      const target = builtInTarget(response);
      if (target?.replace(PAGE_ENDING, "") !== file.replace(PAGE_ENDING, "")) return undefined;
      throw refusal("internal", advice);
    }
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

/** Returns the redirect that a rule in `_redirects` has for a path. */
async function redirectOf(
  assets: Assets,
  path: string,
  request: BareRequest,
): Promise<BareAnswer | undefined> {
  const url = new URL(request.url);
  url.pathname = path;
  const response = await assets.fetch(url.href, { method: "HEAD", redirect: "manual" });
  await response.body?.cancel();
  // Cloudflare also redirects to its own spelling of a file's name.
  const isRule = response.headers.has("location") && builtInTarget(response) !== decoded(path);
  return isRule ? withoutBody(response) : undefined;
}

/** Returns the decoded path of a redirect that Cloudflare may have made without a rule. */
function builtInTarget({ status, headers }: Response): string | undefined {
  return status === 307 ? decoded(headers.get("location")!.split("?", 1)[0]!) : undefined;
}

function withoutBody({ status, headers }: Response): BareAnswer {
  return { status, headers: Object.fromEntries(headers), body: null };
}

function withSingleSlashes(path: string): string {
  return path.replaceAll(/\/+/g, "/");
}

function decoded(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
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
