/** `--api_static`. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { seeded } from "../../runtime/system/random.ts";
import { connect, createService, Method, MuonError, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { runMuon, startMuon } from "../../tests/support/command.ts";
import type { Unrouted } from "../routing/handler.ts";
import { defineWeb } from "../site/mod.ts";
import { staticFiles } from "./static_files.ts";
import { imitate, NEEDS_POSIX } from "../../tests/support/systems.ts";
import { testGateway } from "../../tests/support/gateway.ts";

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

test("only web serves a page without its extension, so that other doors pass no guard of its path", async () => {
  await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
  const handlers = [staticFiles(folder, { fallback: "index.html" })];
  for (const [options, expected] of [[{ handlers }, "home"], [{ web: defineWeb({ handlers }) }, "about"]]) {
    await using gateway = await testGateway({ mesh, ...options });
    const request = new Request("http://localhost/about", { headers: { accept: "text/html" } });
    assert.equal(await (await gateway.fetch(request)).text(), expected);
  }
});

test("without web, a page's path without .html leads to the one path that its guard knows", async () => {
  await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
  const files = staticFiles(folder);
  const guard = ({ path }) => path === "/about.html" ? { status: 403, headers: {}, body: null } : undefined;
  const below = (asked) => files({ ...asked, path: asked.path.replace(/^\/site\//, "/") });
  await using gateway = await testGateway({ mesh, handlers: [guard, below] });
  const get = (path, init) => gateway.fetch(new Request(`http://localhost${path}`, init));
  const targets = {
    "/about": "/about.html",
    "/about?a=1&to=//other.test/": "/about.html?a=1&to=//other.test/",
    "/site/about?a=1": "/site/about.html?a=1",
    "/site/help?a=1": "/site/help/?a=1",
    "/help/index": "/help/index.html",
    "//about": "//about.html",
  };
  for (const [path, target] of Object.entries(targets)) {
    for (const init of [{}, { method: "HEAD" }, { headers: { "if-none-match": "*", range: "bytes=9-" } }]) {
      const response = await get(path, init);
      assert.deepEqual([response.status, await response.text()], [302, ""], path);
      // A proxy in front has added a prefix.
      const { href } = new URL(response.headers.get("location"), `http://localhost/shop${path}`);
      assert.equal(href, `http://localhost/shop${target}`);
    }
  }
  assert.equal((await get("/about")).headers.get("etag"), null);
  assert.equal((await get("/about.html")).status, 403);
  for (const path of ["/missing", "/about/", "/about%2F", "/.hidden", "/link/page"]) {
    assert.equal((await get(path)).status, 404, path);
  }
  assert.equal((await get("/about", { method: "POST" })).status, 404);
});

test("a path for which a wrapper has chosen another name is not redirected to that name", async () => {
  await using mesh = await connect({ ...inMemory({ isolated: true }), log: SILENT });
  const files = staticFiles(folder);
  await using gateway = await testGateway({
    mesh,
    handlers: [(asked) => files({ ...asked, path: "/about" })],
  });
  assert.equal((await gateway.fetch(new Request("http://localhost/en/start"))).status, 404);
});

test("the redirect to a page replaces only a response that says that nothing is there", async () => {
  const code = { ...inMemory({ isolated: true }), log: SILENT };
  await using mesh = await connect(code);
  const statusWith = async (later, options) => {
    await using gateway = await testGateway({
      mesh,
      handlers: [staticFiles(folder), ...later],
      ...options,
    });
    return (await gateway.fetch(new Request("http://localhost/about"))).status;
  };
  const responds = (status) => () => ({ status, headers: {}, body: "later" });
  const fails = (status) => () => Promise.reject(new MuonError(status, "later"));
  for (const status of [200, 401, 500]) assert.equal(await statusWith([responds(status)]), status);
  assert.equal(await statusWith([fails("permission_denied")]), 403);
  assert.equal(await statusWith([responds(404)]), 302);
  assert.equal(await statusWith([fails("not_found")]), 302);
  // The path may be a route of the service that is still missing.
  assert.equal(await statusWith([], { expect: ["forms"] }), 503);

  @Service("forms")
  class Forms {
    @Method({ http: "POST /about" })
    send() {}
  }
  await using service = createService(code).handle(Forms);
  await service.start();
  assert.equal(await statusWith([]), 302);
});

test("muon api serves a folder, with 304, ranges and a fallback for pages", async () => {
  await using api = startMuon(
    `api --api_address 127.0.0.1:0 --api_static ${folder} --api_static_fallback index.html`,
    {
      code: inMemory({ isolated: true }),
    },
  );
  const url = await api.printed(/muon api on (http:\S+)/);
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
  assert.equal((await get("/about?a=1")).headers.location, "./about.html?a=1");
  assert.equal((await get("/help?a=1")).headers.location, "./help/?a=1");
  assert.equal((await get("/")).headers["content-security-policy"], "frame-ancestors 'self'");
  assert.equal((await get("/", { method: "POST" })).status, 404);
  for (const path of ["/cart/7", "/.env", "/link/key", "/.well-known/", "/large/a"]) {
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

test("a missing folder or fallback is refused at the start", async () => {
  const start = (flags: string) =>
    runMuon(`api --api_address 127.0.0.1:0 ${flags}`, { code: inMemory({ isolated: true }) });
  assert.match(await start(`--api_static ${folder}/none`), /no such folder[^]*exit 2/);
  assert.match(await start(`--api_static ${folder} --api_static_fallback help`), /must be a file[^]*exit 2/);
  assert.match(await start("--api_static_fallback index.html"), /needs the folder[^]*exit 2/);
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
