/**
 * A folder of files, and what `staticFiles` must make of that folder wherever the files are kept.
 *
 * @module
 */

import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";

/** Longer than one chunk, and different at each position. */
const VIDEO = Array.from({ length: 100_000 }, (_, index) => index).join();

const FILES = {
  "index.html": "<!DOCTYPE html>home",
  "about.html": "about",
  "help/index.html": "help",
  "help/größe 100%.txt": "size",
  "help/logo@2x [a+b].txt": "logo",
  "empty.txt": "",
  "video.mp4": VIDEO,
  ".env": "secret",
  ".well-known/security.txt": "contact",
};

/** Writes the files into a folder. */
export async function writeStaticSite(folder: string): Promise<void> {
  for (const [name, text] of Object.entries(FILES)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), text);
  }
}

/** Checks a server that has these files, and the fallback `index.html`. */
export async function assertStaticSite(url: string): Promise<void> {
  const get = async (path: string, sent: Record<string, string> = {}, method = "GET") => {
    const response = await fetch(url + path, { method, headers: sent, redirect: "manual" });
    return {
      status: response.status,
      text: await response.text(),
      ...Object.fromEntries(response.headers),
    } as Record<string, string | number>;
  };
  const has = (response: Record<string, unknown>, expected: object) =>
    assert.deepEqual(Object.fromEntries(Object.keys(expected).map((key) => [key, response[key]])), expected);

  const home = await get("/");
  assert.match(String(home.text), /^<!DOCTYPE html>/);
  has(home, { "content-type": "text/html; charset=utf-8", "cache-control": "no-cache" });
  has(await get("/", { "if-none-match": String(home.etag) }), { status: 304 });
  has(await get("/a/deep/link", { accept: "text/html" }), { status: 200, text: home.text });
  has(await get("/about"), { text: "about" });
  has(await get("/help?a=1"), { status: 302, location: "./help/?a=1" });
  has(await get("/help/"), { text: "help" });
  has(await get("/help/größe 100%25.txt"), { text: "size" });
  has(await get("/help/logo@2x [a+b].txt"), { text: "logo" });
  has(await get("/empty.txt"), { status: 200, text: "" });
  has(await get("/.well-known/security.txt"), { text: "contact" });
  for (const path of ["/missing.js", "/.env", "/about.html/more"]) has(await get(path), { status: 404 });

  const video = await get("/video.mp4");
  assert.ok(video.text === VIDEO, "the whole file arrives");
  assert.notEqual(video.etag, home.etag);
  has(video, { "content-type": "video/mp4", "accept-ranges": "bytes" });
  has(await get("/video.mp4", {}, "HEAD"), { text: "", "content-length": String(VIDEO.length) });
  has(await get("/video.mp4", { range: "bytes=300000-300019", "if-range": String(video.etag) }), {
    status: 206,
    text: VIDEO.slice(300_000, 300_020),
    "content-range": `bytes 300000-300019/${VIDEO.length}`,
  });
  has(await get("/video.mp4", { range: `bytes=${VIDEO.length}-` }), { status: 416 });
}
