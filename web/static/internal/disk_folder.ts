/**
 * Serves the files of a folder on disk, or of a folder that Bun has embedded in a binary. The module imports none of
 * Node's modules, so that a site with files can be bundled for the edge.
 *
 * @module
 */

import { getMimeType, mimes } from "hono/utils/mime";
import type { Stats } from "node:fs";
import { applyConditionalHeaders } from "../../rest/conditional.ts";
import { applyRangeHeader, type ByteRange } from "../../rest/ranges.ts";
import { UNDER_DEV } from "../../../runtime/base/system/under_dev.ts";
import type { HandlerBody } from "../../routing/handler.ts";
import { type FileSource, FORBIDDEN_NAME } from "./folder.ts";
import { canonicalPathOf, redirectTo } from "../canonical_path.ts";

/** A file that may be served. */
interface FileEntry {
  readonly path: string;
  readonly stats: Stats;
  /** Whether the file's real path differs from the requested path, because of a symbolic link or another spelling. */
  readonly isAlias: boolean;
}

/** The number of bytes that are read from a file at once. */
const CHUNK_SIZE = 262_144;
/**
 * The largest body, in bytes, that is sent as bytes instead of a stream on Bun, whose server drops the `Content-Length`
 * of a stream. `Bun.file` would keep that header, but would not fail if the file changes while it is sent.
 */
const MAX_BUFFERED_SIZE = 1_048_576;
/** The size of the largest file whose ETag is a hash of all its bytes. */
const MAX_FULLY_HASHED_SIZE = 16_777_216;
/** The maximum number of ETags that are cached for a folder. */
const MAX_CACHED_ETAGS = 10_000;
const NOT_FOUND_CODES: readonly unknown[] = ["ENOENT", "ENOTDIR", "ENAMETOOLONG", "ELOOP"];
/**
 * Matches the paths of the files that are embedded in a Bun binary. These files have no symbolic links, and cannot be
 * opened with `open`.
 */
const EMBEDDED_PATH = /^(?:\/\$bunfs\/|B:[\\/]~BUN[\\/])/;

/** The content types by file extension. They extend Hono's table, which lacks most types of audio and video. */
const CONTENT_TYPES: Readonly<Record<string, string>> = {
  ...mimes,
  cjs: "text/javascript; charset=utf-8",
  flac: "audio/flac",
  m3u8: "application/vnd.apple.mpegurl",
  m4a: "audio/mp4",
  m4v: "video/mp4",
  md: "text/markdown; charset=utf-8",
  mov: "video/quicktime",
  mpd: "application/dash+xml",
  ogg: "audio/ogg",
  vtt: "text/vtt; charset=utf-8",
  wav: "audio/wav",
};

const { process, Bun: bun } = globalThis as unknown as {
  readonly process: NodeJS.Process;
  readonly Bun: { file(path: string): Blob };
};

/** Returns the file stats of a path; `undefined` if it does not exist. */
export function fileStatsOf(...parts: readonly string[]): Stats | undefined {
  const path = process.getBuiltinModule("node:path").join(...parts);
  return process.getBuiltinModule("node:fs").statSync(path, { throwIfNoEntry: false });
}

/**
 * Whether a path is missing while `muon dev` runs. That is tolerated, because in development a bundler usually serves
 * the page.
 */
export function isMissingUnderDev(...parts: readonly string[]): boolean {
  return fileStatsOf(...parts) === undefined && process.env[UNDER_DEV] !== undefined;
}

/** @throws {TypeError} If a folder does not exist. */
export function checkFolder(folder: string): void {
  if (folder !== "" && fileStatsOf(folder)?.isDirectory()) return;
  const hint = EMBEDDED_PATH.test(folder)
    ? ". Build the binary with --asset. That keeps only the last name of a folder, so call staticFiles in a file right beside that folder"
    : "";
  throw new TypeError(`Cannot serve the files of ${JSON.stringify(folder)}: there is no such folder${hint}`);
}

/** Opens a folder on disk. Symbolic links that lead out of the folder are not served. */
export function diskFolder(folder: string): FileSource {
  const root = process.getBuiltinModule("node:path").resolve(folder);
  const etags = new Map<string, Promise<string>>();
  const cachedEtagOf = (file: FileEntry): Promise<string> => {
    // Key the cache by `ctime`, because reproducible builds give every version of a file the same `mtime`.
    const key = `${file.stats.size} ${file.stats.ctimeMs} ${file.path}`;
    const cachedEtag = etags.get(key);
    if (cachedEtag !== undefined) return cachedEtag;
    if (etags.size >= MAX_CACHED_ETAGS) etags.delete(etags.keys().next().value!);
    const etag = etagOf(file);
    etags.set(key, etag);
    etag.catch(() => etags.delete(key));
    return etag;
  };
  return async (names, unrouted) => {
    const { request } = unrouted;
    const file = await findFile(root, names);
    if (!file?.stats.isFile()) return undefined;
    if (file.isAlias && !unrouted.anySpelling) {
      const requestedNames = names.filter((name) => name !== "");
      const namesOnDisk = await listedNames(root, requestedNames);
      if (namesOnDisk === undefined) return undefined;
      if (namesOnDisk.some((name, at) => name !== requestedNames[at])) {
        return redirectTo(canonicalPathOf(`/${namesOnDisk.map(encodeURIComponent).join("/")}`), unrouted);
      }
    }
    const { size } = file.stats;
    const headers = {
      "content-type": getMimeType(file.path, CONTENT_TYPES) ?? "application/octet-stream",
      "content-length": String(size),
      etag: await cachedEtagOf(file),
    };
    const response = applyConditionalHeaders(request, {
      status: 200,
      headers,
      body: contentOf(file, { start: 0, end: size }),
    });
    if (response.status !== 200) return response;
    // Read one byte now, so that a file that cannot be opened fails with a status. Once the headers are sent, a failure
    // could only close the connection.
    if (size > 0) await readRange(file, { start: 0, end: 1 });
    return applyRangeHeader(request, response, (range) => contentOf(file, range));
  };
}

async function findFile(root: string, names: readonly string[]): Promise<FileEntry | undefined> {
  const { realpath, stat } = process.getBuiltinModule("node:fs/promises");
  const { join, relative, sep } = process.getBuiltinModule("node:path");
  const realPathOf = async (path: string): Promise<string> =>
    EMBEDDED_PATH.test(root) ? path : await realpath(path);
  try {
    // Resolve the folder for each request, because it may be a symbolic link that a deployment points at each new
    // release.
    const realRoot = await realPathOf(root);
    const path = join(realRoot, ...names);
    const realPath = await realPathOf(path);
    const isInside = join(realPath, sep).startsWith(join(realRoot, sep));
    // Check the real names too, because on Windows `.env` also has a short name without the dot: `ENV~1`.
    const isHidden = process.platform === "win32" &&
      relative(realRoot, realPath).split(sep).some((name) => FORBIDDEN_NAME.test(name));
    return isInside && !isHidden ? { path, stats: await stat(path), isAlias: realPath !== path } : undefined;
  } catch (error) {
    if (NOT_FOUND_CODES.includes((error as NodeJS.ErrnoException).code)) return undefined;
    throw error;
  }
}

/**
 * Returns the segments of a path, spelled as their folders list them; `undefined` if a segment is not listed, as with a
 * short name on Windows. This is needed because the file systems of macOS and Windows also find `admin` as `ADMIN`,
 * which has not passed the guard of `/admin/*`.
 */
async function listedNames(root: string, names: readonly string[]): Promise<readonly string[] | undefined> {
  const { readdir, realpath } = process.getBuiltinModule("node:fs/promises");
  const { join } = process.getBuiltinModule("node:path");
  const foldCase = (name: string): string => name.normalize().toUpperCase();
  const namesOnDisk: string[] = [];
  for (const name of names) {
    const parent = await realpath(join(root, ...namesOnDisk));
    // List the folder only if `realpath` does not confirm the name, and tolerate a failure. Listing a large folder is
    // slow, and a folder may allow opening its files but not listing them.
    const isListed = await realpath(join(parent, name)) === join(parent, name);
    const entries = isListed ? [name] : await readdir(parent).catch(() => [name]);
    const matchingName = entries.includes(name)
      ? name
      : entries.find((entry) => foldCase(entry) === foldCase(name));
    if (matchingName === undefined) return undefined;
    namesOnDisk.push(matchingName);
  }
  return namesOnDisk;
}

/**
 * Returns an ETag that is the same on all replicas. For a large file, it hashes only the size, the modification time
 * and both ends, because reading a whole video would delay its first range.
 */
async function etagOf(file: FileEntry): Promise<string> {
  const { size, mtimeMs } = file.stats;
  const hash = process.getBuiltinModule("node:crypto").createHash("sha256");
  const isWhole = size <= MAX_FULLY_HASHED_SIZE || EMBEDDED_PATH.test(file.path);
  if (!isWhole) hash.update(`${size} ${mtimeMs}`);
  const ranges = isWhole
    ? [{ start: 0, end: size }]
    : [{ start: 0, end: CHUNK_SIZE }, { start: size - CHUNK_SIZE, end: size }];
  for (const range of ranges) for await (const chunk of contentOf(file, range)) hash.update(chunk);
  return `"${hash.digest("base64url").slice(0, 27)}"`;
}

function contentOf(file: FileEntry, { start, end }: ByteRange): HandlerBody {
  let position = start;
  const content = new ReadableStream<Uint8Array>({
    async pull(controller) {
      if (position === end) return controller.close();
      const chunk = await readRange(file, { start: position, end: Math.min(position + CHUNK_SIZE, end) });
      position += chunk.length;
      controller.enqueue(chunk);
    },
  }, { highWaterMark: 0 });
  return Object.assign(content, { isSentWhole: bun !== undefined && end - start <= MAX_BUFFERED_SIZE });
}

/**
 * Reads a range of a file. The file is opened anew for each chunk, so that a client that stops reading holds no file
 * descriptor.
 */
async function readRange({ path, stats }: FileEntry, { start, end }: ByteRange): Promise<Uint8Array> {
  if (EMBEDDED_PATH.test(path)) return await bun.file(path).slice(start, end).bytes();
  const chunk = new Uint8Array(end - start);
  const file = await process.getBuiltinModule("node:fs/promises").open(path);
  try {
    const { bytesRead } = await file.read(chunk, 0, chunk.length, start);
    const isChanged = bytesRead === 0 || (await file.stat()).ctimeMs !== stats.ctimeMs;
    if (isChanged) throw new Error(`${path} was changed while it was sent`);
    return chunk.subarray(0, bytesRead);
  } finally {
    await file.close();
  }
}
