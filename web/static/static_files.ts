/**
 * Serves a folder of files, so that a page and its API share an origin.
 *
 * @module
 */

import { emptyAnswer, headAnswer } from "../../runtime/rest/empty_answer.ts";
import { warnOfNames } from "../../runtime/util/unknown_options.ts";
import { pathOf } from "../../runtime/rest/front_door.ts";
import type { BareAnswer } from "../../runtime/system/host.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import { withDefaults } from "../routing/default_headers.ts";
import { type GatewayHandler, type Unrouted, withPaths } from "../routing/handler.ts";
import { offerLastResort } from "../routing/last_resort.ts";
import { assetsFolder, isUnderVite } from "./assets_folder.ts";
import { checkFolder, diskFolder, mayComeLater, statsOf } from "./disk_folder.ts";
import { type Folder, FORBIDDEN_NAME } from "./folder.ts";
import { needsOneSpelling, redirectTo, spellingOf } from "./spelling.ts";

/** Options of {@link staticFiles}. */
export interface StaticFilesOptions {
  /** The page in the folder that a browser gets when it opens a path without a file, as `index.html`. @default {none} */
  readonly fallback?: string | undefined;
  /** On workerd, which has no folders: the binding of the Worker's assets. @default {"ASSETS"} */
  readonly binding?: string | undefined;
}

const INDEX = "index.html";

/** Vite serves its own modules below these paths, with names such as `.vite` and `virtual:routes`. */
const VITE_PATH = /^\/(?:@(?:fs|id)|node_modules)\//;
const FORBIDDEN_UNDER_VITE = /^\.\.?$|[/\\\0]/;

/** They replace the policies for muon's own pages, which would block an application's fonts, forms and login popups. */
const HEADERS: Readonly<Record<string, string>> = {
  "cache-control": "no-cache",
  "content-security-policy": "frame-ancestors 'self'",
  "cross-origin-opener-policy": "same-origin-allow-popups",
  "referrer-policy": "strict-origin-when-cross-origin",
  "x-content-type-options": "nosniff",
};

/**
 * Creates a handler that serves the files of a folder to everybody, without asking `authorize`. It leaves out hidden
 * files, and links that lead out of the folder.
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
  warnOfNames(options, { names: ["fallback", "binding"], of: "staticFiles" });
  const { fallback, binding = "ASSETS" } = options;
  const isWorkerd = globalThis.navigator?.userAgent === "Cloudflare-Workers";
  const fallbackNames = fallback === undefined ? undefined : namesIn(fallback);
  const isPending = !isWorkerd && folder !== "" && mayComeLater(folder, ...fallbackNames ?? []);
  if (!isWorkerd && !isPending) checkFolder(folder);
  const hasFallback = fallbackNames &&
    (isWorkerd || isPending || statsOf(folder, ...fallbackNames)?.isFile());
  if (fallback !== undefined && !hasFallback) {
    throw new TypeError(
      `The fallback must be a file in ${folder}, as ${INDEX}: current value is ${JSON.stringify(fallback)}`,
    );
  }
  const files = isWorkerd ? assetsFolder(binding) : diskFolder(folder);
  return withPaths(
    [`GET /* (files of ${folder}${isPending ? ", which is not built yet" : ""})`],
    async (asked) => {
      const { request: { method, headers }, upgrade } = asked;
      if (upgrade || (method !== "GET" && method !== "HEAD")) return undefined;
      const own = await fileAtOneSpelling(files, asked);
      const takesFallback = own === undefined && fallbackNames &&
        headers.get("accept")?.includes("text/html");
      // The name of the fallback is not in the request, so its spelling does not matter.
      const file = takesFallback ? await files(fallbackNames, { ...asked, anySpelling: true }) : own;
      if (file === undefined) return undefined;
      const answer = withDefaults(
        takesFallback ? { ...file, headers: { ...file.headers, vary: "accept" } } : file,
        HEADERS,
      );
      return method === "HEAD" ? headAnswer(answer) : answer;
    },
  );
}

async function fileAtOneSpelling(files: Folder, asked: Unrouted): Promise<BareAnswer | undefined> {
  const file = await fileAt(files, asked);
  // The guards have seen this path, whatever a wrapper has made of it.
  const path = pathOf(asked.request);
  const spelled = spellingOf(path);
  if (file === undefined || !needsOneSpelling(asked) || spelled === path) return file;
  if (file.body instanceof ReadableStream) await file.body.cancel();
  return redirectTo(spelled, { request: asked.request, path });
}

/** For `/about`, tries `about`, `about/index.html` and `about.html`. */
async function fileAt(files: Folder, asked: Unrouted): Promise<BareAnswer | undefined> {
  const { path } = asked;
  const names = namesIn(path);
  if (names === undefined) return undefined;
  if (path.endsWith("/")) return await files([...names, INDEX], asked);
  const file = await files(names, asked);
  if (file !== undefined) return file;
  const index = await files([...names, INDEX], asked);
  // The links of an index page need the final slash.
  if (index !== undefined) {
    return { ...emptyAnswer(index, 302), headers: { location: withEnding("/", asked) } };
  }
  const pageNames = names.with(-1, `${names.at(-1)}.html`);
  if (asked.isWeb) return await files(pageNames, asked);
  // A wrapper has chosen another file, to which no redirect of this path leads.
  if (!pathOf(asked.request).endsWith(path.slice(path.lastIndexOf("/")))) return undefined;
  // Without `web`, a handler or a proxy may guard the page by its one path, and a later handler may serve this path.
  offerLastResort(asked, async () => {
    const page = await files(pageNames, asked);
    return page &&
      { ...emptyAnswer(page, 302), headers: { ...HEADERS, location: withEnding(".html", asked) } };
  });
  return undefined;
}

/** Returns the decoded names in the path of a URL; `undefined` if one of them is malformed or is not served. */
function namesIn(path: string): readonly string[] | undefined {
  try {
    const names = path.split("/").map(decodeURIComponent);
    const forbidden = isUnderVite() && VITE_PATH.test(path) ? FORBIDDEN_UNDER_VITE : FORBIDDEN_NAME;
    return names.some((name) => forbidden.test(name)) ? undefined : names;
  } catch {
    return undefined;
  }
}

/** Returns the location of a path with an ending. A relative location also works behind a proxy with a prefix. */
function withEnding(ending: string, { request, path }: Unrouted): string {
  const query = (request.path ?? pathOfUrl(request.url)).slice(pathOf(request).length);
  return `./${path.split("/").at(-1)}${ending}${query}`;
}
