/** The handler `staticFiles`. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { seeded } from "../../runtime/base/system/random.ts";
import type { Unrouted } from "../routing/handler.ts";
import { defineWeb, openApiDocument } from "../site/mod.ts";
import { staticFiles } from "./static_files.ts";
import { imitate, NEEDS_POSIX } from "../../tests/support/systems.ts";
import { apiDoor } from "../../tests/support/entry_points.ts";

const parent = mkdtempSync(join(tmpdir(), "muon-static-"));
after(() => rmSync(parent, { recursive: true }));
const folder = join(parent, "public");
const LARGE = "0123456789".repeat(60_000);
const FILES = {
  "index.html": "home",
  "help/index.html": "help",
  "grüß e.js": "script",
  "empty.txt": "",
  "about.html": "about",
  "song.wav": "a",
  "copy.wav": "a",
  "other.wav": "b",
  "large": LARGE,
  ".well-known/a.txt": "known",
  ".env": "secret",
  ".hidden.html": "secret",
  "../public2/key": "secret",
  "../public2/page.html": "secret",
};
for (const [name, text] of Object.entries(FILES)) {
  mkdirSync(dirname(join(folder, name)), { recursive: true });
  writeFileSync(join(folder, name), text);
}
symlinkSync(join(parent, "public2"), join(folder, "link"), "junction");

/** Asks the handler itself, as `fetch` would normalize the path. */
function answerTo(path: string, headers = {}) {
  return staticFiles(folder)(
    { path, request: { method: "GET", path, headers: new Headers(headers) } } as unknown as Unrouted,
  );
}

test("muon api serves a folder, with 304, ranges and a fallback for pages", async () => {
  const handlers = [openApiDocument, staticFiles(folder, { fallback: "index.html" })];
  await using api = await apiDoor(defineWeb({ handlers }));
  const url = `http://${api.address}`;
  const get = async (path: string, init: RequestInit = {}) => {
    const response = await fetch(url + path, { redirect: "manual", ...init });
    return {
      status: response.status,
      text: await response.text(),
      headers: Object.fromEntries(response.headers),
    };
  };
  const served = {
    "/": "home",
    "/help/": "help",
    "/about.html": "about",
    "/empty.txt": "",
    "/large": LARGE,
    "/.well-known/a.txt": "known",
  };
  for (const [path, text] of Object.entries(served)) assert.equal((await get(path)).text, text, path);
  const { headers } = await get("/grüß e.js");
  assert.equal(headers["content-type"], "text/javascript; charset=utf-8");
  const known = { headers: { "if-none-match": headers.etag! } };
  assert.equal((await get("/grüß e.js", known)).status, 304);
  writeFileSync(join(folder, "grüß e.js"), "new script");
  assert.equal((await get("/grüß e.js", known)).text, "new script");
  assert.equal((await get("/large", { headers: { range: "bytes=300001-300003" } })).text, "123");
  assert.equal((await get("/large", { method: "HEAD" })).headers["content-length"], "600000");
  assert.equal((await get("/about?a=1")).text, "about");
  assert.equal((await get("/help?a=1")).headers.location, "./help/?a=1");
  assert.equal((await get("/")).headers["content-security-policy"], "frame-ancestors 'self'");
  assert.equal((await get("/", { method: "POST" })).status, 404);
  for (
    const path of ["/cart/7", "/.env", "/.hidden", "/link/page", "/link/key", "/.well-known/", "/large/a"]
  ) {
    assert.equal((await get(path)).status, 404, path);
  }
  const asPage = { headers: { accept: "text/html" } };
  for (const path of ["/cart/7", "/at/12:30", "/files/a%2Fb", "/tags/.net", "/.env"]) {
    const { text, headers } = await get(path, asPage);
    assert.deepEqual([text, headers.vary], ["home", "accept"], path);
  }
  const song = (await get("/song.wav", { method: "HEAD" })).headers;
  assert.deepEqual([song["content-type"], song["accept-ranges"]], ["audio/wav", "bytes"]);
  assert.equal((await get("/copy.wav")).headers.etag, song.etag);
  assert.notEqual((await get("/other.wav")).headers.etag, song.etag);
  assert.match((await get("/openapi.json", asPage)).text, /"openapi"/);
});

test("no path reaches a hidden file or leaves the folder", async () => {
  const random = seeded(48);
  const pick = (...all: string[]) => all[Math.floor(random.next() * all.length)]!;
  const step = () =>
    pick("", ".", "..", "%2e%2e", "help", "link", "%00", "%", "a".repeat(300)) + pick("/", "/", "%2f", "\\");
  for (let round = 0; round < 500; round++) {
    const path = `/${step()}${pick("", step())}${pick(".env", "%2eenv", "key", "public2/key")}`;
    assert.equal(await answerTo(path), undefined, path);
  }
});

test("a file that changes while it is sent fails the response", async () => {
  writeFileSync(join(folder, "changing"), LARGE);
  const reader = ((await answerTo("/changing"))!.body as ReadableStream).getReader();
  await reader.read();
  writeFileSync(join(folder, "changing"), "short");
  await assert.rejects(reader.read(), /was changed while it was sent/);
});

test("a missing folder or fallback is refused at the start", () => {
  assert.throws(() => staticFiles(`${folder}/none`), /no such folder/);
  assert.throws(() => staticFiles(folder, { fallback: "help" }), /must be a file/);
});

test("on Windows, the short name of a hidden file is hidden, too", { skip: NEEDS_POSIX }, async () => {
  symlinkSync(".env", join(folder, "ENV~1"));
  using _ = imitate("win32");
  assert.equal(await answerTo("/ENV~1"), undefined);
  assert.equal((await answerTo("/.well-known/a.txt")).status, 200);
});

test("a range begins at its first byte", { skip: NEEDS_POSIX }, async () => {
  // The file has no blocks. Reading up to its end would take far longer than a test may.
  writeFileSync(join(folder, "film.mp4"), "");
  truncateSync(join(folder, "film.mp4"), 2 ** 40);
  const { status, body } = await answerTo("/film.mp4", { range: "bytes=-100" });
  assert.deepEqual([status, (await new Response(body).bytes()).length], [206, 100]);
});
