/**
 * The files of a folder on disk, or of a folder that Bun has embedded in a binary. It imports none of Node's modules, so that
 * a site with files can be bundled for the edge.
 *
 * @module
 */

import { getMimeType, mimes } from "hono/utils/mime";
import type { Stats } from "node:fs";
import { withConditions } from "../../runtime/rest/conditional.ts";
import { type ByteRange, withRange } from "../../runtime/rest/ranges.ts";
import { UNDER_DEV } from "../../runtime/system/under_dev.ts";
import { concat } from "../../runtime/util/bytes.ts";
import { SENT_WHOLE } from "../routing/handler.ts";
import { type Folder, FORBIDDEN_NAME } from "./folder.ts";
import { needsOneSpelling, redirectTo, spellingOf } from "./spelling.ts";

/** A file that may be served. */
interface Entry {
  readonly path: string;
  readonly stats: Stats;
  /** Whether the file system has another path for it, because of a link or of another spelling. */
  readonly isAlias: boolean;
}

/** Bytes that are read at once. */
const CHUNK = 262_144;
/**
 * The largest body that is sent as bytes on Bun, whose server drops the `Content-Length` of a stream. `Bun.file` would keep that
 * header, but would not fail if the file changes while it is sent.
 */
const LARGEST_WHOLE = 1_048_576;
/** The largest file whose ETag is made from all its bytes. */
const LARGEST_HASHED = 16_777_216;
/** Most ETags that a folder remembers. */
const MOST_TAGS = 10_000;
const NO_FILE: readonly unknown[] = ["ENOENT", "ENOTDIR", "ENAMETOOLONG", "ELOOP"];
/** Where a Bun binary has its embedded files. They have no links, and cannot be opened. */
const EMBEDDED = /^(?:\/\$bunfs\/|B:[\\/]~BUN[\\/])/;

/** Hono's table lacks most types of audio and video. */
const TYPES: Readonly<Record<string, string>> = {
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

/** Returns what a path is; `undefined` if it does not exist. */
export function statsOf(...parts: readonly string[]): Stats | undefined {
  const path = process.getBuiltinModule("node:path").join(...parts);
  return process.getBuiltinModule("node:fs").statSync(path, { throwIfNoEntry: false });
}

/** Whether a path is missing under `muon dev`, where a bundler usually serves the page. */
export function mayComeLater(...parts: readonly string[]): boolean {
  return statsOf(...parts) === undefined && process.env[UNDER_DEV] !== undefined;
}

/** @throws {TypeError} If a folder does not exist. */
export function checkFolder(folder: string): void {
  if (folder !== "" && statsOf(folder)?.isDirectory()) return;
  const hint = EMBEDDED.test(folder)
    ? ". Build the binary with --asset. That keeps only the last name of a folder, so call staticFiles in a file right beside that folder"
    : "";
  throw new TypeError(`Cannot serve the files of ${JSON.stringify(folder)}: there is no such folder${hint}`);
}

/** Opens a folder. It leaves out links that lead out of the folder. */
export function diskFolder(folder: string): Folder {
  const root = process.getBuiltinModule("node:path").resolve(folder);
  const tags = new Map<string, Promise<string>>();
  const tagOf = (file: Entry): Promise<string> => {
    // By `ctime`: reproducible builds give every version of a file the same `mtime`.
    const key = `${file.stats.size} ${file.stats.ctimeMs} ${file.path}`;
    const known = tags.get(key);
    if (known !== undefined) return known;
    if (tags.size >= MOST_TAGS) tags.delete(tags.keys().next().value!);
    const tag = etagOf(file);
    tags.set(key, tag);
    tag.catch(() => tags.delete(key));
    return tag;
  };
  return async (names, asked) => {
    const { request } = asked;
    const file = await find(root, names);
    if (!file?.stats.isFile()) return undefined;
    if (file.isAlias && needsOneSpelling(asked)) {
      const given = names.filter((name) => name !== "");
      const listed = await listedNames(root, given);
      if (listed === undefined) return undefined;
      if (listed.some((name, at) => name !== given[at])) {
        return redirectTo(spellingOf(`/${listed.map(encodeURIComponent).join("/")}`), asked);
      }
    }
    const { size } = file.stats;
    const headers = {
      "content-type": getMimeType(file.path, TYPES) ?? "application/octet-stream",
      "content-length": String(size),
      etag: await tagOf(file),
    };
    const answer = withConditions(request, {
      status: 200,
      headers,
      body: contentOf(file, { start: 0, end: size }),
    });
    if (answer.status !== 200) return answer;
    // Once the headers are sent, a file that cannot be opened could only end the connection.
    if (size > 0) await read(file, { start: 0, end: 1 });
    return withRange(request, answer, (range) => contentOf(file, range));
  };
}

async function find(root: string, names: readonly string[]): Promise<Entry | undefined> {
  const { realpath, stat } = process.getBuiltinModule("node:fs/promises");
  const { join, relative, sep } = process.getBuiltinModule("node:path");
  const real = async (path: string): Promise<string> => EMBEDDED.test(root) ? path : await realpath(path);
  try {
    // The folder may be a link that a deployment points at each new release.
    const realRoot = await real(root);
    const path = join(realRoot, ...names);
    const realPath = await real(path);
    const isInside = join(realPath, sep).startsWith(join(realRoot, sep));
    // On Windows, `.env` also has a short name without the dot: `ENV~1`.
    const isHidden = process.platform === "win32" &&
      relative(realRoot, realPath).split(sep).some((name) => FORBIDDEN_NAME.test(name));
    return isInside && !isHidden ? { path, stats: await stat(path), isAlias: realPath !== path } : undefined;
  } catch (error) {
    if (NO_FILE.includes((error as NodeJS.ErrnoException).code)) return undefined;
    throw error;
  }
}

/**
 * Returns the names of a path as their folders list them; `undefined` if one is not listed, as a short name on Windows. The file
 * systems of macOS and Windows also find `admin` as `ADMIN`, which has not passed the guard of `/admin/*`.
 */
async function listedNames(root: string, names: readonly string[]): Promise<readonly string[] | undefined> {
  const { readdir, realpath } = process.getBuiltinModule("node:fs/promises");
  const { join } = process.getBuiltinModule("node:path");
  const folded = (name: string): string => name.normalize().toUpperCase();
  const listed: string[] = [];
  for (const name of names) {
    const parent = await realpath(join(root, ...listed));
    // Listing a large folder takes long, and a folder may allow to open its files, but not to list them.
    const isListed = await realpath(join(parent, name)) === join(parent, name);
    const all = isListed ? [name] : await readdir(parent).catch(() => [name]);
    const found = all.includes(name) ? name : all.find((one) => folded(one) === folded(name));
    if (found === undefined) return undefined;
    listed.push(found);
  }
  return listed;
}

/** Returns an ETag that all replicas share. Reading a whole video would delay its first range, so its ends and its date count. */
async function etagOf(file: Entry): Promise<string> {
  const { size, mtimeMs } = file.stats;
  const hash = process.getBuiltinModule("node:crypto").createHash("sha256");
  const isWhole = size <= LARGEST_HASHED || EMBEDDED.test(file.path);
  if (!isWhole) hash.update(`${size} ${mtimeMs}`);
  const ranges = isWhole
    ? [{ start: 0, end: size }]
    : [{ start: 0, end: CHUNK }, { start: size - CHUNK, end: size }];
  for (const range of ranges) for await (const chunk of contentOf(file, range)) hash.update(chunk);
  return `"${hash.digest("base64url").slice(0, 27)}"`;
}

function contentOf(file: Entry, { start, end }: ByteRange): ReadableStream<Uint8Array> {
  let position = start;
  const content = new ReadableStream<Uint8Array>({
    async pull(controller) {
      if (position === end) return controller.close();
      const chunk = await read(file, { start: position, end: Math.min(position + CHUNK, end) });
      position += chunk.length;
      controller.enqueue(chunk);
    },
  }, { highWaterMark: 0 });
  if (bun !== undefined && end - start <= LARGEST_WHOLE) {
    SENT_WHOLE.set(content, async () => concat(await Array.fromAsync(content)));
  }
  return content;
}

/** Opens the file for each chunk, so that a client that stops reading holds no descriptor. */
async function read({ path, stats }: Entry, { start, end }: ByteRange): Promise<Uint8Array> {
  if (EMBEDDED.test(path)) return await bun.file(path).slice(start, end).bytes();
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
