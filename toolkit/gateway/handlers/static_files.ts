/**
 * Serves a folder of files, so that a page and its API share an origin.
 *
 * @module
 */

import { getMimeType } from "hono/utils/mime";
import { type Stats, statSync } from "node:fs";
import { open, realpath, stat } from "node:fs/promises";
import { join, relative, resolve, sep } from "node:path";
import process from "node:process";
import { withConditions } from "../../../runtime/rest/conditional.ts";
import { withRange } from "../../../runtime/rest/ranges.ts";
import { type BareAnswer, type BareRequest, pathOfUrl } from "../../serving/rest.ts";
import type { GatewayHandler } from "../handler.ts";

/** Options of {@link staticFiles}. */
export interface StaticFilesOptions {
  /** The page in the folder that a browser gets when it opens a path without a file, as `index.html`. @default {none} */
  readonly fallback?: string | undefined;
}

/** A file or a folder that may be served. */
interface Entry {
  readonly path: string;
  readonly stats: Stats;
}

const INDEX = "index.html";
/** Bytes that are read at once. */
const CHUNK = 262_144;
/** Hidden files such as `.env`, `..`, and the characters with which a name could become a path. */
const FORBIDDEN_NAME = /^\.(?!well-known$)|[/\\:\0]/;
const NO_FILE: readonly unknown[] = ["ENOENT", "ENOTDIR", "ENAMETOOLONG", "ELOOP"];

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
 * @throws {TypeError} If the folder or the fallback does not exist.
 *
 * @example
 * ```ts
 * await createGateway({ mesh, handlers: [exposedMethods, staticFiles("public")] });
 * ```
 */
export function staticFiles(folder: string, { fallback }: StaticFilesOptions = {}): GatewayHandler {
  if (!statSync(folder, { throwIfNoEntry: false })?.isDirectory()) {
    throw new TypeError(`Cannot serve the files of ${JSON.stringify(folder)}: there is no such folder`);
  }
  const root = resolve(folder);
  const fallbackNames = fallback === undefined ? undefined : namesIn(fallback);
  const hasFallback = fallbackNames &&
    statSync(join(root, ...fallbackNames), { throwIfNoEntry: false })?.isFile();
  if (fallback !== undefined && !hasFallback) {
    throw new TypeError(
      `The fallback must be a file in ${folder}, as ${INDEX}: current value is ${JSON.stringify(fallback)}`,
    );
  }
  return async ({ request, path, upgrade }) => {
    if (upgrade || (request.method !== "GET" && request.method !== "HEAD")) return undefined;
    const names = namesIn(path);
    if (names === undefined) return undefined;
    const entry = await find(root, names);
    const isFolder = entry?.stats.isDirectory();
    const file = isFolder ? await find(root, [...names, INDEX]) : entry;
    if (file?.stats.isFile()) {
      return isFolder && !path.endsWith("/") ? redirectToFolder(request, path) : fileAnswer(request, file);
    }
    if (fallbackNames === undefined || !request.headers.get("accept")?.includes("text/html")) {
      return undefined;
    }
    const page = await find(root, fallbackNames);
    return page && fileAnswer(request, page);
  };
}

/** Returns the decoded names in the path of a URL; `undefined` if one of them is malformed or is not served. */
function namesIn(path: string): readonly string[] | undefined {
  try {
    const names = path.split("/").map(decodeURIComponent);
    return names.some((name) => FORBIDDEN_NAME.test(name)) ? undefined : names;
  } catch {
    return undefined;
  }
}

async function find(root: string, names: readonly string[]): Promise<Entry | undefined> {
  try {
    // The folder may be a link that a deployment points at each new release.
    const realRoot = await realpath(root);
    const path = join(realRoot, ...names);
    const realPath = await realpath(path);
    const isInside = join(realPath, sep).startsWith(join(realRoot, sep));
    // On Windows, `.env` also has a short name without the dot: `ENV~1`.
    const isHidden = process.platform === "win32" &&
      relative(realRoot, realPath).split(sep).some((name) => FORBIDDEN_NAME.test(name));
    return isInside && !isHidden ? { path, stats: await stat(path) } : undefined;
  } catch (error) {
    if (NO_FILE.includes((error as NodeJS.ErrnoException).code)) return undefined;
    throw error;
  }
}

/** The links of an index page need the final slash. A relative location also works behind a proxy with a prefix. */
function redirectToFolder(request: BareRequest, path: string): BareAnswer {
  const query = (request.path ?? pathOfUrl(request.url)).slice(path.length);
  return { status: 302, headers: { location: `./${path.split("/").at(-1)}/${query}` }, body: null };
}

async function fileAnswer(request: BareRequest, file: Entry): Promise<BareAnswer> {
  const { size, ctimeMs } = file.stats;
  const headers = {
    ...HEADERS,
    "content-type": getMimeType(file.path) ?? "application/octet-stream",
    "content-length": String(size),
    // Reproducible builds give every version of a file the same `mtime`.
    etag: `"${size}-${ctimeMs}"`,
  };
  const body = request.method === "HEAD" ? null : contentOf(file);
  const answer = withConditions(request, { status: 200, headers, body });
  if (answer.status !== 200) return answer;
  // Once the headers are sent, a file that cannot be opened could only end the connection.
  await (await open(file.path)).close();
  return withRange(request, answer);
}

/** Opens the file for each chunk, so that a client that stops reading holds no descriptor. */
function contentOf({ path, stats }: Entry): ReadableStream<Uint8Array> {
  let position = 0;
  return new ReadableStream({
    async pull(controller) {
      if (position === stats.size) return controller.close();
      const chunk = new Uint8Array(Math.min(CHUNK, stats.size - position));
      const file = await open(path);
      try {
        const { bytesRead } = await file.read(chunk, 0, chunk.length, position);
        const isChanged = bytesRead === 0 || (await file.stat()).ctimeMs !== stats.ctimeMs;
        if (isChanged) throw new Error(`${path} was changed while it was sent`);
        position += bytesRead;
        controller.enqueue(chunk.subarray(0, bytesRead));
      } finally {
        await file.close();
      }
    },
  }, { highWaterMark: 0 });
}
