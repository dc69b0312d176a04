/**
 * Serves the static assets of a Cloudflare Worker.
 *
 * @module
 */

import { applyConditionalHeaders } from "../../rest/conditional.ts";
import { applyRangeHeader } from "../../rest/ranges.ts";
import { refusal } from "../../rest/errors.ts";
import type { BareAnswer, BareRequest } from "../../../runtime/base/http/host.ts";
import type { FileSource } from "./folder.ts";

/** The Worker's binding for its static assets. */
interface AssetsBinding {
  fetch(url: string, init: RequestInit): Promise<Response>;
}

/**
 * Cloudflare's `Cache-Control` for a file without a rule in `_headers`. muon removes it, because a file behind a
 * middleware's guard is not public.
 */
const DEFAULT_CACHE_CONTROL = "public, max-age=0, must-revalidate";
/** Matches the suffix that Cloudflare's `html_handling` adds to the path of a page, or removes from it. */
const PAGE_SUFFIX = /(?:\/index)?(?:\.html|\/)?$/;

/** Whether Vite has built this Worker for development. The binding then leads to Vite's server. */
export function isUnderVite(): boolean {
  return globalThis.navigator?.userAgent === "Cloudflare-Workers" &&
    (import.meta as { readonly env?: { readonly DEV?: unknown } }).env?.DEV === true;
}

/**
 * Returns the folder behind an assets binding. muon chooses the file for a path, so the binding must not choose another
 * file. A rule in `_redirects` applies to the path of the request, and not to the other files that muon tries for that
 * path.
 */
export function assetsFolder(binding: string): FileSource {
  const advice =
    `staticFiles needs assets with binding: "${binding}", run_worker_first: true and html_handling: "none"`;
  return async (names, { request, environment, path }) => {
    const assets = environment?.[binding] as AssetsBinding | undefined;
    if (assets === undefined) throw refusal("internal", advice);
    const file = withSingleSlashes(`/${names.join("/")}`);
    const requestedPath = withSingleSlashes(path);
    const isRequestedFile = file === decodePath(requestedPath).replace(/\/$/, "/index.html");
    // Check for a redirect rule separately only if the path is spelled differently from its file. Most paths are not,
    // and so need only one request to the binding.
    const mayHideRule = isRequestedFile &&
      requestedPath !== file.split("/").map(encodeURIComponent).join("/");
    const redirect = mayHideRule ? await redirectOf(assets, requestedPath, request) : undefined;
    if (redirect !== undefined) return redirect;

    const response = await fetchAsset(assets, names.filter((name) => name !== ""), request);
    if (response.status === 404) return await response.body?.cancel() ?? undefined;
    if (response.headers.has("location")) {
      await response.body?.cancel();
      if (isRequestedFile && !mayHideRule) return withoutBody(response);
      const target = builtInTarget(response);
      if (target?.replace(PAGE_SUFFIX, "") !== file.replace(PAGE_SUFFIX, "")) return undefined;
      throw refusal("internal", advice);
    }
    const { status } = response;
    const headers: Record<string, string> = {
      "accept-ranges": "bytes",
      ...Object.fromEntries(response.headers),
    };
    if (headers["cache-control"] === DEFAULT_CACHE_CONTROL) delete headers["cache-control"];
    // Read the whole body for a range or a `HEAD`, because the binding does not report the size. An asset has at most
    // 25 MiB.
    const needsSize = request.headers.get("range") !== null || request.method === "HEAD";
    const body = needsSize ? new Uint8Array(await response.arrayBuffer()) : response.body;
    const fileResponse = status === 200
      ? applyConditionalHeaders(request, { status, headers, body })
      : { status, headers, body };
    return fileResponse.status === 200 ? applyRangeHeader(request, fileResponse) : fileResponse;
  };
}

/** Returns the redirect that a rule in `_redirects` defines for a path. */
async function redirectOf(
  assets: AssetsBinding,
  path: string,
  request: BareRequest,
): Promise<BareAnswer | undefined> {
  const url = new URL(request.url);
  url.pathname = path;
  const response = await assets.fetch(url.href, { method: "HEAD", redirect: "manual" });
  await response.body?.cancel();
  // A redirect to the same decoded path is not a rule: Cloudflare also redirects to its own spelling of a file's name.
  const isRule = response.headers.has("location") && builtInTarget(response) !== decodePath(path);
  return isRule ? withoutBody(response) : undefined;
}

/** Returns the decoded target path of a redirect that Cloudflare may have made by itself, without a rule. */
function builtInTarget({ status, headers }: Response): string | undefined {
  return status === 307 ? decodePath(headers.get("location")!.split("?", 1)[0]!) : undefined;
}

function withoutBody({ status, headers }: Response): BareAnswer {
  return { status, headers: Object.fromEntries(headers), body: null };
}

function withSingleSlashes(path: string): string {
  return path.replaceAll(/\/+/g, "/");
}

function decodePath(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}

async function fetchAsset(
  assets: AssetsBinding,
  names: readonly string[],
  request: BareRequest,
): Promise<Response> {
  const url = new URL(request.url);
  if (isUnderVite()) {
    // Use `encodeURI`, because Vite decodes neither `%40` nor `%24`. Forward the two headers by which Vite tells a
    // style sheet from its module.
    url.pathname = names.map(encodeURI).join("/");
    const headers = ["accept", "sec-fetch-dest"].map((
      name,
    ): [string, string] => [name, request.headers.get(name) ?? ""]);
    const response = await assets.fetch(url.href, { headers, redirect: "manual" });
    // After a redirect, try again with Cloudflare's spelling, because a development build may also be deployed to
    // Cloudflare.
    if (!response.headers.has("location")) return response;
  }
  url.pathname = names.map(encodeURIComponent).join("/");
  // Send none of the client's headers, because with the headers of a navigation the binding could choose another file.
  return await assets.fetch(url.href, { redirect: "manual" });
}
