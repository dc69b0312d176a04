/**
 * The files of a Worker's static assets.
 *
 * @module
 */

import { withConditions } from "../../runtime/rest/conditional.ts";
import { withRange } from "../../runtime/rest/ranges.ts";
import { refusal } from "../../runtime/rest/errors.ts";
import type { Folder } from "./folder.ts";

/** The binding of assets. */
interface Assets {
  fetch(url: string, init: RequestInit): Promise<Response>;
}

/** Cloudflare's header for a file without a rule in `_headers`. A file behind a middleware's guard is not public. */
const DEFAULT_CACHING = "public, max-age=0, must-revalidate";

/** Returns the folder behind a binding. muon chooses the file of a path, so the binding must not choose another. */
export function assetsFolder(binding: string): Folder {
  const advice =
    `staticFiles needs assets with binding: "${binding}", run_worker_first: true and html_handling: "none"`;
  return async (names, { request, environment }) => {
    const assets = environment?.[binding] as Assets | undefined;
    const path = names.filter((name) => name !== "").map(encodeURIComponent).join("/");
    const response = await assets?.fetch(`https://assets.invalid/${path}`, { redirect: "manual" });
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
