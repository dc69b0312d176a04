/** `/readyz` at a public port and at a gateway: without details, without starting a check, and before the middleware. */
// test: heavy
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { Hono } from "hono";
import { createService, fetchHandler, Method, MuonError, Service, system } from "../../mod.ts";
import { VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { defineWeb, staticFiles } from "../../web/site/mod.ts";
import { commandDoor, IN_PROCESS, publicDoor, siteDoors } from "../support/entry_points.ts";

const READY = [200, '{"status":"ready"}'];
const NOT_READY = [503, '{"status":"not ready"}'];
const BALANCER = { headers: { host: "balancer" } };

const folder = mkdtempSync(join(tmpdir(), "muon-readiness-"));
writeFileSync(join(folder, "index.html"), "page");
after(() => rmSync(folder, { recursive: true }));

@Service("shop")
class Shop {
  @Method({ http: "GET /books" })
  list() {
    return "books";
  }
}

@Service("links")
class Links {
  @Method({ http: "GET /:name" })
  follow() {
    throw new MuonError("not_found", "no such link");
  }
}

async function probe(door, request?, method = "GET") {
  const { status, text } = await door.send(`${method} /readyz`, request);
  return [status, text];
}

/** Returns what a site responds at the doors that have a port of their own, and checks that these agree. */
async function atPorts(web, request?) {
  await using site = await siteDoors([Shop], defineWeb({ hosts: [], ...web }));
  const { edge: _, gateway: __, ...ports } = site.doors;
  const expected = await probe(ports.public, request);
  for (const [name, door] of Object.entries(ports)) {
    assert.deepEqual(await probe(door, request), expected, name);
  }
  return expected;
}

test("a public port responds with the last result of the checks, and starts none", async () => {
  for (const web of [defineWeb({}), defineWeb({ app: new Hono() })]) {
    const clock = new VirtualClock();
    let [runs, isUp] = [0, true];
    const checks = { "secret database": () => (runs++, isUp) };
    await using door = await publicDoor([Shop], { web, checks, system: { ...await system(), clock } });
    await clock.advance(300_000);
    isUp = false;
    const before = runs;
    assert.deepEqual(await probe(door), READY);
    assert.deepEqual(await probe(door, {}, "HEAD"), [200, ""]);
    assert.equal((await probe(door, {}, "POST"))[0], 404);
    assert.equal(runs, before);
    await clock.advance(20_000);
    assert.deepEqual(await probe(door), NOT_READY);
    assert.doesNotMatch(await door.service.metrics(), /^muon_site_responses_total\{.*\} [2-9]/m);
  }
});

test("a public port is not ready once its service begins to stop", async () => {
  let seen;
  const beforeStop = async () => void (seen = await probe(door));
  const door = await publicDoor([Shop], { beforeStop });
  await door[Symbol.asyncDispose]();
  assert.deepEqual(seen, NOT_READY);
});

test("ops: false turns it off", async () => {
  await using door = await publicDoor([Shop], { ops: false });
  assert.equal((await probe(door))[0], 404);
});

test("a site responds at its port and at a gateway, by any name, and in place of a page for 404", async () => {
  assert.deepEqual(await atPorts({}), READY);
  assert.deepEqual(await atPorts({ prefix: "/api", app: new Hono() }, BALANCER), READY);
  assert.deepEqual(await atPorts({ app: new Hono().notFound((c) => c.text("missing", 404)) }), READY);
});

test("only a route with exactly that path responds in its place", async () => {
  const own = (status = 200) => (c) => c.text("own", status);
  assert.deepEqual(await atPorts({ app: new Hono().get("/readyz", own(404)) }), [404, "own"]);
  for (
    const app of [
      new Hono().get("/:page{r.+}", own()),
      new Hono().use((c, _next) => c.redirect("/login")),
      new Hono().notFound(own()),
      new Hono().post("/readyz", own()).notFound(own()),
    ]
  ) assert.deepEqual(await atPorts({ app }), READY);
  const handlers = [staticFiles(folder, { fallback: "index.html" })];
  assert.deepEqual(await atPorts({ handlers }, { headers: { accept: "text/html" } }), READY);
  await using site = await siteDoors([Shop], defineWeb({ app: new Hono().get("/readyz", own()) }));
  await site.each(async (door, name) => {
    if (name !== "edge") assert.equal((await probe(door, BALANCER))[0], 403);
  });
});

test("the route of a method responds only if it has exactly that path, also at the default site", async () => {
  @Service("probes")
  class Probes {
    @Method({ http: "GET /readyz" })
    ready() {
      return "own";
    }
  }
  for (const [service, expected] of [[Links, READY], [Probes, [200, '"own"']]]) {
    await using door = await publicDoor([service]);
    assert.deepEqual(await probe(door), expected);
    await using api = await commandDoor("api");
    assert.deepEqual(await probe(api), expected);
    if (service === Links) assert.deepEqual(await probe(api, BALANCER), READY);
  }
});

test("the edge, createGateway and fetchHandler leave the path to the server around them", async () => {
  await using site = await siteDoors([Shop], defineWeb({}));
  for (const door of [site.doors.edge, site.doors.gateway]) assert.equal((await probe(door))[0], 404);
  const web = defineWeb({ hosts: [] });
  await using service = createService({ ...IN_PROCESS, web, publicAddress: "127.0.0.1:0" }).handle(Shop);
  const handler = fetchHandler(service);
  await service.start();
  assert.equal((await handler(new Request("http://localhost/readyz"))).status, 404);
});

test("a gateway needs no token for it, and is ready when it has seen the services that it expects", async () => {
  const keys = join(folder, "keys.txt");
  writeFileSync(keys, `ann ${"0".repeat(64)} shop.*\n`);
  for (const flags of [`--api_auth 'keys:${keys}'`, "--api_handler proxy", "--api_namespace go.micro"]) {
    await using api = await commandDoor("api", flags);
    assert.deepEqual(await probe(api), READY, flags);
  }
  await using api = await commandDoor("api", "--api_expect shop");
  assert.equal((await probe(api))[0], 503);
  assert.deepEqual(await probe(api, BALANCER), NOT_READY);
  await using _ = await publicDoor([Shop]);
  await until(async () => (await probe(api))[0] === 200);
  assert.deepEqual(await probe(api, BALANCER), READY);
});
