/**
 * Serves a folder of files, so that a page and its API share an origin.
 *
 * @module
 */

import { bodilessResponse, responseToHead } from "../rest/empty_response.ts";
import { checkOptionNames } from "../../runtime/base/util/unknown_options.ts";
import { pathOf } from "../rest/entry_checks.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import { withDefaultHeaders } from "../routing/default_headers.ts";
import {
  type FileRequest,
  type GatewayHandler,
  type Unrouted,
  withPaths,
  withPublicRequests,
} from "../routing/handler.ts";
import { assetsFolder, isUnderVite } from "./internal/assets_folder.ts";
import { checkFolder, diskFolder, fileStatsOf, isMissingUnderDev } from "./internal/disk_folder.ts";
import { type FileSource, FORBIDDEN_NAME } from "./internal/folder.ts";
import { canonicalPathOf, redirectTo } from "./canonical_path.ts";

/** Options of {@link staticFiles}. */
export interface StaticFilesOptions {
  /**
   * The page in the folder that a browser gets when it opens a path that has no file, such as `index.html`.
   * @default {none}
   */
  readonly fallback?: string | undefined;
  /** On workerd, which has no folders: the binding of the Worker's assets. @default {"ASSETS"} */
  readonly binding?: string | undefined;
}

const INDEX_FILE_NAME = "index.html";
/** The maximum number of paths of which a handler remembers that they have a file. */
const MAX_KNOWN_PATHS = 10_000;

/** Vite serves its own modules below these paths, with names such as `.vite` and `virtual:routes`. */
const VITE_PATH = /^\/(?:@(?:fs|id)|node_modules)\//;
const FORBIDDEN_UNDER_VITE = /^\.\.?$|[/\\\0]/;

/**
 * The default headers of static files. They replace the stricter policies of muon's own pages, which would block an
 * application's fonts, forms and login popups.
 */
const STATIC_FILE_HEADERS: Readonly<Record<string, string>> = {
  "cache-control": "no-cache",
  "content-security-policy": "frame-ancestors 'self'",
  "cross-origin-opener-policy": "same-origin-allow-popups",
  "referrer-policy": "strict-origin-when-cross-origin",
  "x-content-type-options": "nosniff",
};

/**
 * Creates a handler that serves the files of a folder to everybody, without calling `authorize`. It does not serve
 * hidden files, or symbolic links that lead out of the folder.
 *
 * @throws {TypeError} If the folder or the fallback does not exist, except under `muon dev`.
 *
 * @example
 * ```ts
 * defineWeb({ handlers: [typedCalls, staticFiles("public", { fallback: "index.html" })] });
 * ```
 */
export function staticFiles(
  folder: string,
  options: StaticFilesOptions = {},
): GatewayHandler {
  checkOptionNames(options, { names: ["fallback", "binding"], of: "staticFiles" });
  const { fallback, binding = "ASSETS" } = options;
  const isWorkerd = globalThis.navigator?.userAgent === "Cloudflare-Workers";
  const fallbackNames = fallback === undefined ? undefined : segmentsOf(fallback);
  const isNotBuiltYet = !isWorkerd && folder !== "" && isMissingUnderDev(folder, ...fallbackNames ?? []);
  if (!isWorkerd && !isNotBuiltYet) checkFolder(folder);
  const hasFallback = fallbackNames &&
    (isWorkerd || isNotBuiltYet || fileStatsOf(folder, ...fallbackNames)?.isFile());
  if (fallback !== undefined && !hasFallback) {
    throw new TypeError(
      `The fallback must be a file in ${folder}, as ${INDEX_FILE_NAME}: current value is ${
        JSON.stringify(fallback)
      }`,
    );
  }
  const findFile = isWorkerd ? assetsFolder(binding) : diskFolder(folder);
  const wantsFallback = ({ request }: FileRequest): boolean =>
    fallbackNames !== undefined && request.headers.get("accept")?.includes("text/html") === true;
  const handler = withPaths(
    [`GET /* (files of ${folder}${isNotBuiltYet ? ", which is not built yet" : ""})`],
    async (unrouted) => {
      const { request: { method }, upgrade } = unrouted;
      if (upgrade || (method !== "GET" && method !== "HEAD")) return undefined;
      const requestedFile = await fileOrCanonicalRedirect(findFile, unrouted);
      const takesFallback = requestedFile === undefined && wantsFallback(unrouted);
      // Accept any spelling of the fallback's name, because that name does not come from the request.
      const file = takesFallback
        ? await findFile(fallbackNames!, { ...unrouted, anySpelling: true })
        : requestedFile;
      if (file === undefined) return undefined;
      const response = withDefaultHeaders(
        takesFallback ? { ...file, headers: { ...file.headers, vary: "accept" } } : file,
        STATIC_FILE_HEADERS,
      );
      return method === "HEAD" ? responseToHead(response) : response;
    },
  );
  const hasFile = createFileCheck(findFile);
  return withPublicRequests((request) => wantsFallback(request) || hasFile(request), handler);
}

/**
 * Returns a function that tells whether a path has a file. It remembers such paths, so that a file is not looked up
 * twice for each request. A file that was deleted since only delays the check of the caller.
 */
function createFileCheck(files: FileSource): (request: FileRequest) => Promise<boolean> {
  const knownPaths = new Set<string>();
  return async (request) => {
    if (knownPaths.has(request.path)) return true;
    // Leave an error to the handler, which meets it again.
    const file = await fileAt(files, request).catch(() => undefined);
    if (file === undefined) return false;
    if (file.body instanceof ReadableStream) await file.body.cancel();
    if (knownPaths.size >= MAX_KNOWN_PATHS) knownPaths.clear();
    knownPaths.add(request.path);
    return true;
  };
}

async function fileOrCanonicalRedirect(
  files: FileSource,
  unrouted: Unrouted,
): Promise<BareAnswer | undefined> {
  const file = await fileAt(files, unrouted);
  // Check the request's own path, because that is the path that the guards have seen, even if a wrapper has changed
  // `path`.
  const path = pathOf(unrouted.request);
  const canonicalPath = canonicalPathOf(path);
  if (file === undefined || unrouted.anySpelling || canonicalPath === path) return file;
  if (file.body instanceof ReadableStream) await file.body.cancel();
  return redirectTo(canonicalPath, { request: unrouted.request, path });
}

/** For `/about`, tries `about`, `about/index.html` and `about.html`. */
async function fileAt(files: FileSource, unrouted: FileRequest): Promise<BareAnswer | undefined> {
  const { path } = unrouted;
  const names = segmentsOf(path);
  if (names === undefined) return undefined;
  if (path.endsWith("/")) return await files([...names, INDEX_FILE_NAME], unrouted);
  const file = await files(names, unrouted);
  if (file !== undefined) return file;
  const index = await files([...names, INDEX_FILE_NAME], unrouted);
  // Redirect to the path with a final slash, which the relative links of an index page need.
  if (index !== undefined) {
    return { ...bodilessResponse(index, 302), headers: { location: locationWithSlash(unrouted) } };
  }
  return await files(names.with(-1, `${names.at(-1)}.html`), unrouted);
}

/** Returns the decoded segments of a URL's path; `undefined` if a segment is malformed or forbidden. */
function segmentsOf(path: string): readonly string[] | undefined {
  try {
    const names = path.split("/").map(decodeURIComponent);
    const forbiddenPattern = isUnderVite() && VITE_PATH.test(path) ? FORBIDDEN_UNDER_VITE : FORBIDDEN_NAME;
    return names.some((name) => forbiddenPattern.test(name)) ? undefined : names;
  } catch {
    return undefined;
  }
}

/**
 * Returns the redirect location for the request's path with a final slash. The location is relative, so that it also works
 * behind a proxy with a prefix.
 */
function locationWithSlash({ request, path }: FileRequest): string {
  const query = (request.path ?? pathOfUrl(request.url)).slice(pathOf(request).length);
  return `./${path.split("/").at(-1)}/${query}`;
}
