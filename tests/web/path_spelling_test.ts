/** A guard and the door read a path in the same way. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { after, test } from "node:test";
import { Hono } from "hono";
import { routePath } from "hono/route";
import { WebSocket } from "ws";
import { z } from "zod";
import { edge } from "../../edge/mod.ts";
import { Method, Service, SILENT } from "../../mod.ts";
import { message } from "../../interop/protobuf/mod.ts";
import { seeded } from "../../runtime/base/system/random.ts";
import { createClient } from "../../web/client/mod.ts";
import { defineWeb, staticFiles, typedCalls } from "../../web/site/mod.ts";
import { FieldsSchema } from "../fixtures/proto/fields_pb.ts";
import { siteDoors } from "../support/entry_points.ts";
import { NEEDS_POSIX } from "../support/systems.ts";

const folder = mkdtempSync(join(tmpdir(), "muon-paths-"));
after(() => rmSync(folder, { recursive: true }));
const NAMES = ["@team", "a+b=c", "x,y;z&$", "grüß e", "100%", "why?", "no#1", "(it's)", "plain"];
for (const name of NAMES) {
  const file = join(folder, name, "f.txt");
  // Windows has no such name.
  if (name === "why?" && process.platform === "win32") continue;
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, `/${name}/f.txt`);
}

/** Each method responds with the path that its input stands for. */
function shopOf() {
  const taking = (kind, id) => ({ input: z.object({ id }), output: z.string(), http: `GET /${kind}/:id` });
  const fields = (kind, name) => ({
    input: message(FieldsSchema),
    output: z.string(),
    http: `GET /${kind}/:${name}`,
  });
  @Service("shop")
  class Shop {
    @Method(taking("int", z.int()))
    int({ id }) {
      return `/int/${id}`;
    }
    @Method(taking("coerced", z.coerce.number()))
    coerced({ id }) {
      return `/coerced/${id}`;
    }
    @Method(taking("big", z.bigint()))
    big({ id }) {
      return `/big/${id}`;
    }
    @Method(taking("flag", z.boolean()))
    flag({ id }) {
      return `/flag/${id}`;
    }
    @Method(taking("either", z.union([z.string(), z.number()])))
    either({ id }) {
      return `/either/${id}`;
    }
    @Method(taking("text", z.string()))
    text({ id }) {
      return `/text/${id}`;
    }
    @Method({ output: z.string(), http: "GET /text/me" })
    me() {
      return "/text/me, the fixed route";
    }
    @Method(fields("long", "one_int64"))
    long({ oneInt64 }) {
      return `/long/${oneInt64}`;
    }
    @Method(fields("level", "oneLevel"))
    level({ oneLevel }) {
      return `/level/${oneLevel === 1 ? "LEVEL_HIGH" : "other"}`;
    }
    @Method({ ...taking("live", z.int()), kind: "bidi" })
    async *live(inputs) {
      for await (const { id } of inputs) yield `/live/${id}`;
    }
  }
  return Shop;
}

const Shop = shopOf();

function siteOf(service, app) {
  const web = defineWeb({ app, handlers: [typedCalls, staticFiles(folder)] });
  const { fetch } = edge(service, { web, log: SILENT });
  return { fetch, get: (path) => fetch(new Request(new URL(path, "http://localhost"))) };
}

/** Returns functions that choose a value, and write a text with random escapes. */
function chance(seed) {
  const random = seeded(seed);
  const pick = (...all) => all[Math.floor(random.next() * all.length)];
  const escaped = (character) =>
    Array.from(new TextEncoder().encode(character), (byte) => `%${byte.toString(16).padStart(2, "0")}`).join(
      "",
    );
  const spell = (text) =>
    Array.from(text, (one) => {
      const usual = /[?#%/]/.test(one) ? encodeURIComponent(one) : one;
      return random.next() < 0.85 ? usual : pick(escaped(one), escaped(one).toUpperCase());
    }).join("");
  const slash = () =>
    random.next() < 0.85 ? "/" : pick("//", "/./", "/x/../", "/x/%2E%2e/", "%2F", "%2f", "\\", "#/");
  return { pick, spell, slash };
}

test("each file is served only at the path that its guard knows", async () => {
  let seen;
  const { get } = siteOf(Shop, new Hono().use((c, next) => (seen = c.req.path, next())));
  const { pick, spell, slash } = chance(1);
  const served = new Set();
  for (let round = 0; round < 300; round++) {
    const url = `http://localhost/${spell(pick(...NAMES))}${slash()}${spell("f.txt")}?v=1`;
    let response = await get(url);
    if (response.status === 302) {
      const next = new URL(response.headers.get("location"), url);
      assert.equal(next.search, "?v=1");
      response = await get(next);
      assert.equal(response.status, 200, url);
    }
    const text = await response.text();
    if (response.status === 404) continue;
    assert.equal(seen, text.replace(/[%?#]/g, encodeURIComponent), url);
    served.add(text);
  }
  assert.ok(served.size >= NAMES.length - 1);
});

test("a wrapper and the application's own request still reach a file with escapes", async () => {
  const files = staticFiles(folder);
  const below = (asked) => files({ ...asked, path: asked.path.replace("/static", "") });
  const app = new Hono().use("/@team/*", (c, _) => c.text("no", 403));
  app.get("/show/:name", (c) => app.request(`/${encodeURIComponent(c.req.param("name"))}/f.txt`, {}, c.env));
  const { fetch } = edge(Shop, { web: defineWeb({ app, handlers: [below] }), log: SILENT });
  const get = (path) => fetch(new Request(`http://localhost${path}`));
  assert.equal(
    (await get("/static/a%2Bb=c/f.txt?v=1")).headers.get("location"),
    "../../static/a+b=c/f.txt?v=1",
  );
  assert.equal(await (await get("/show/a+b=c")).text(), "/a+b=c/f.txt");
  assert.equal((await get("/show/@team")).status, 302);
});

test("a method gets exactly the route and the value that its guard has seen", async () => {
  let seen;
  const app = new Hono().use("/text/me", (c, next) => (c.set("route", ", the fixed route"), next()))
    .use("/:kind/:id", async (c, next) => {
      seen = `/${c.req.param("kind")}/${c.req.param("id")}${c.get("route") ?? ""}`;
      await next();
      if (c.res.ok) assert.equal(routePath(c, -1).endsWith("/me"), c.get("route") !== undefined);
    });
  const { get } = siteOf(Shop, app);
  const { pick, spell, slash } = chance(2);
  const served = new Set();
  const values = [
    "1",
    "0",
    "-1",
    "1.5",
    "9007199254740993",
    "true",
    "false",
    "LEVEL_HIGH",
    "me",
    "a/b",
    "a%40",
  ];
  const others = ["01", "0x1", "1e0", "1.0", "+1", "1.", " 1", " ", "-0", "0b1", "1.50", "TRUE", "on", "off"];
  for (let round = 0; round < 1_000; round++) {
    const kind = pick("int", "coerced", "big", "flag", "either", "text", "long", "level");
    const path = `/${pick(kind, kind, spell(kind))}${slash()}${spell(pick(...values, ...others))}`;
    seen = undefined;
    const response = await get(`http://localhost${path}`);
    const text = await response.text();
    assert.ok([200, 400, 403, 404].includes(response.status), `${path}: ${text}`);
    // A double cannot hold that number.
    if (response.status !== 200 || text.includes("9007199254740992")) continue;
    assert.equal(JSON.parse(text), seen, path);
    served.add(kind);
  }
  assert.equal(served.size, 8);
  for (const path of ["/text/%6De", "/text/m%65", "/text/%6D%65", "/text/%6d%65"]) {
    assert.equal((await get(path)).status, 403);
  }
});

test("every door asks for the one spelling, also of a typed call and a WebSocket", async () => {
  await using site = await siteDoors(
    [Shop],
    defineWeb({ app: new Hono(), handlers: [typedCalls] }),
  );
  await site.each(async ({ send, address }) => {
    assert.match((await send("GET /int/01")).text, /"code":400.*id is a part of the path: write it as 1/);
    for (const path of ["/flag/1", "/long/01", "/big/-0", "/level/1"]) {
      assert.equal((await send(`GET ${path}`)).status, 400, path);
    }
    for (const path of ["/int/-1", "/long/9007199254740993", "/text/01", "/either/0x", "/level/LEVEL_HIGH"]) {
      assert.equal((await send(`GET ${path}`)).text, `"${path}"`);
    }
    const typed = createClient("shop", { url: `http://${address}`, routes: true });
    assert.equal(await typed.coerced({ id: 1 }), "/coerced/1");
    assert.equal(await typed.big({ id: -1n }), "/big/-1");
    assert.equal(await typed.flag({ id: true }), "/flag/true");
    assert.equal(await typed.long({ oneInt64: 1n }), "/long/1");
    for (const id of ["01", true, new Date(1)]) {
      await assert.rejects(typed.coerced({ id }), { detail: /^id is a part of the path/ }, String(id));
    }
    await assert.rejects(typed.flag({ id: 1 }), { detail: /^id is a part of the path/ });
    await assert.rejects(typed.long({ oneInt64: "01" }), { detail: /^one_int64 is a part of the path/ });
  });
  const socket = new WebSocket(`ws://${site.doors.public.address}/live/01`, "json");
  await once(socket, "open");
  socket.send("{}");
  assert.match(String(await once(socket, "message")), /write it as 1/);
  await once(socket, "close");
});

test("a file system that ignores case leads to the listed name", { skip: NEEDS_POSIX }, async () => {
  // Links make the other spellings, which such a file system does not list.
  for (const name of ["PLAIN", "PLAIN~1", "linked"]) {
    try {
      symlinkSync("plain", join(folder, name));
    } catch (error) {
      if (error.code !== "EEXIST") throw error;
    }
  }
  const { getBuiltinModule } = process;
  const files = getBuiltinModule("node:fs/promises");
  const readdir = async (path) => (await files.readdir(path)).filter((name) => !name.startsWith("PLAIN"));
  process.getBuiltinModule = (name) =>
    name === "node:fs/promises" ? { ...files, readdir } : getBuiltinModule(name);
  try {
    const { get } = siteOf(Shop, new Hono());
    assert.equal((await get("/PLAIN/f.txt")).headers.get("location"), "../plain/f.txt");
    assert.equal((await get("/PLAIN~1/f.txt")).status, 404);
    assert.equal(await (await get("/linked/f.txt")).text(), "/plain/f.txt");
  } finally {
    process.getBuiltinModule = getBuiltinModule;
  }
});
