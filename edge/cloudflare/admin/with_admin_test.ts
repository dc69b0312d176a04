// test: heavy
/** Who may reach a Worker, and what the command and scripts can do there. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import * as z from "zod";
import { connect, Method, Service, Subscribe, topic } from "../../../mod.ts";
import { definePlugin } from "../../../plugin.ts";
import { createMemoryRegistry } from "../../../runtime/registry/memory/memory.ts";
import { adminProofFor } from "./proof.ts";
import { EdgeKey } from "../../../runtime/base/system/edge_key.ts";
import { runMuon } from "../../../tests/support/command.ts";
import { OPERATOR_TOKEN } from "../../../tests/support/fakes/played_cloudflare.ts";
import { adminWorld, SECRET, WORKER } from "../../../tests/support/worlds/admin_world.ts";
import { allow, event, kv, rewrite, table } from "../../../os/mod.ts";
import { decodeCbor, encodeCbor } from "../internal/object_client.ts";
import { withAdmin } from "../mod.ts";

const users = table("users", z.object({ email: z.string() }), { unique: ["email"] });
const likes = kv("likes", z.number());
const liked = topic("liked", z.string());

@Service("shop", { uses: [users, likes] })
class Shop {
  heard = [];

  @Method({ input: z.string() })
  likes(key, ctx) {
    return ctx.use(likes).get(key);
  }

  @Method()
  metadata(_, ctx) {
    return JSON.stringify([...ctx.metadata]);
  }

  @Method({ http: "GET /hello", output: z.string(), interceptors: [] })
  hello() {
    return "hello";
  }

  @Subscribe(liked, { queue: "shop" })
  hear(text) {
    this.heard.push(text);
  }
}

const ENDPOINTS = ["settings", "records", "publish", "cancel", "store?operation=dump", "other"];
const proofOf = (secret, clock, subject = "admin") => new EdgeKey(secret, clock).proofFor(subject);
const proofFor = (path, body, clock, secret = SECRET) =>
  adminProofFor(new EdgeKey(secret, clock), { method: "POST", url: WORKER + path }, body);

function post({ played }, path, { headers = {}, entry = played.app, body = encodeCbor("") } = {}) {
  return entry.fetch(new Request(WORKER + path, { method: "POST", headers, body }), played.environment);
}

async function asOwner(world, endpoint, body = encodeCbor("")) {
  const headers = {
    "muon-admin-token": await proofFor(`/.muon/admin/${endpoint}`, body, world.played.clock),
  };
  return decodeCbor(await (await post(world, `/.muon/admin/${endpoint}`, { headers, body })).arrayBuffer());
}

test("without the secret each endpoint refuses, also at internal, and with every older token", async () => {
  const edgeSecret = "the secret of the edge";
  using world = await adminWorld(Shop, { MUON_EDGE_SECRET: edgeSecret });
  const { app, clock, calls } = world.played;
  const wrong = [
    "",
    SECRET,
    await proofOf(SECRET, clock),
    await proofFor("/.muon/admin/settings", encodeCbor(""), clock, OPERATOR_TOKEN),
    await proofFor("/.muon/admin/settings", encodeCbor(""), clock, edgeSecret),
    await proofFor("/.muon/admin/settings", encodeCbor("another body"), clock),
    await proofFor("/.muon/admin/store?operation=get", encodeCbor(""), clock),
    await proofOf(SECRET, clock, "shop.example:443"),
    await proofFor("/.muon/admin/settings", encodeCbor(""), { wall: () => clock.wall() - 301_000 }),
  ].map((proof) => ({ "muon-admin-token": proof }));
  const older = [{}, { authorization: `Bearer ${OPERATOR_TOKEN}` }, {
    "muon-edge-proof": await proofOf(edgeSecret, clock, "shop.example:443"),
  }];
  for (const entry of [app, app.internal]) {
    for (const headers of [...wrong, ...older]) {
      const paths = ENDPOINTS.map((name) => `/.muon/admin/${name}`);
      for (const path of wrong.includes(headers) ? [...paths, "/shop.Shop/Metadata"] : paths) {
        const response = await post(world, path, { headers, entry });
        assert.deepEqual([response.status, (await response.json()).code], [403, "permission_denied"]);
      }
    }
  }
  assert.deepEqual(calls, []);
});

test("a body beyond the limit is refused, and no cache may keep the response", async () => {
  using world = await adminWorld(Shop);
  const path = "/.muon/admin/settings";
  const headers = { "muon-admin-token": await proofFor(path, "", world.played.clock) };
  const response = await post(world, path, { headers, body: new Uint8Array(16_000_001) });
  assert.deepEqual([response.status, ...response.headers.values()], [500, "no-store", "1"]);
  assert.equal(decodeCbor(await response.arrayBuffer()).status, "resource_exhausted");
});

test("other requests get what they got without withAdmin", async () => {
  using world = await adminWorld(Shop);
  assert.equal(await (await world.played.fetch("/hello")).json(), "hello");
  assert.equal(
    (await world.played.fetch("/shop.Shop/Metadata", { method: "POST", asStranger: true })).status,
    403,
  );
  const call = {
    headers: { "content-type": "application/json" },
    body: "null",
    entry: world.played.app.internal,
  };
  assert.equal((await post(world, "/shop.Shop/Metadata", call)).status, 200);
  assert.throws(() => withAdmin({ fetch() {} }), /result of cloudflare/);
});

test("a Worker needs both withAdmin and a good secret", async () => {
  for (const secret of [undefined, "", "short", `${SECRET},`, "another secret of an owner"]) {
    using world = await adminWorld(Shop, { MUON_ADMIN_SECRET: secret });
    assert.match(await world.muon("list"), /refuses.*same MUON_ADMIN_SECRET[^]*exit 1/);
  }
  using plain = await adminWorld(Shop, {}, (app) => app);
  assert.match(await plain.muon("list"), /HTTP 40\d: .*withAdmin[^]*exit 1/);
  const headers = {
    "muon-admin-token": await proofFor("/shop.Shop/Metadata", "null", plain.played.clock),
    "content-type": "application/json",
  };
  assert.equal((await post(plain, "/shop.Shop/Metadata", { headers, body: "null" })).status, 403);

  using half = await adminWorld(Shop, {}, (app) => ({ ...withAdmin(app), MuonObject: app.MuonObject }));
  assert.match(await half.muon("store backup ~/file"), /must export the MuonObject of withAdmin/);
});

test("the secret may be in Secrets Store, and may be one of two", async () => {
  const stored = { get: () => Promise.resolve(`the next secret of the owner,${SECRET}`) };
  using world = await adminWorld(Shop, { MUON_ADMIN_SECRET: stored });
  assert.match(await world.muon("list"), /shop/);
});

test("get, health and call work, and neither requests nor handlers see the secret", async () => {
  using world = await adminWorld(Shop);
  assert.match(await world.muon("get shop"), /likes/);
  assert.match(await world.muon("health"), /shop .*shop.example:443 +ok/);
  const metadata = await world.muon("call shop metadata --metadata colour=red");
  assert.match(metadata, /colour/);
  assert.doesNotMatch(metadata, /admin/i);
  assert.ok(!JSON.stringify(world.requests.map(({ url, headers }) => [url, ...headers])).includes(SECRET));
});

test("the guards of methods still apply", async () => {
  @Service("shop")
  class Guarded {
    @Method({ interceptors: [allow("admin")] })
    close() {}
  }
  using world = await adminWorld(Guarded);
  await using mesh = await world.connect();
  await assert.rejects(async () => await mesh.client("shop").close(), { status: "unauthenticated" });
});

test("a wrong command line sends nothing", async () => {
  using world = await adminWorld(Shop);
  const urls = [
    "",
    "shop.example",
    "http://shop.example",
    "ftp://localhost",
    `${WORKER}/a`,
    "https://a:hush@shop.example",
  ];
  for (const url of urls) {
    const output = await world.muon(`store backup ~/file --worker=${url}`);
    assert.match(output, /(URL of a Worker must|--worker)[^]*exit 2/);
    assert.doesNotMatch(output, /hush/);
    await assert.rejects(world.connect({ worker: url }), /URL of a Worker must/);
  }
  for (const secret of ["", "hush"]) {
    assert.match(await world.muon("list", secret), /Set the variable MUON_ADMIN_SECRET/);
  }
  for (const flag of ["kv", "registry", "proxy_address"]) {
    assert.match(await world.muon(`list --${flag} memory`), new RegExp(`--worker and --${flag} name`));
  }
  assert.match(await world.muon("events"), /--worker[^]*only list, get, health, call, store[^]*exit 2/);
  assert.deepEqual(world.requests, []);
});

test("a plugin's own flag --worker wins", async () => {
  const got = [];
  const registry = definePlugin({
    kind: "registry",
    name: "own",
    flags: { worker: { type: "number", help: "Its number" } },
    create: ({ options, system }) => (got.push(options.worker), createMemoryRegistry({ system })),
  })();
  assert.doesNotMatch(await runMuon("list --worker 3", { code: { registry } }), /exit/);
  assert.deepEqual(got, [3]);
});

test("the proof follows no redirect", async () => {
  const paths = [];
  const server = createServer((request, response) => {
    paths.push(request.url);
    response.writeHead(303, { location: "/elsewhere", connection: "close" }).end();
  }).listen(0, "127.0.0.1");
  using _closing = { [Symbol.dispose]: () => server.close() };
  await once(server, "listening");
  const worker = `http://127.0.0.1:${server.address().port}`;
  await assert.rejects(connect({ worker, settings: { admin_secret: SECRET } }), /HTTP 303/);
  assert.deepEqual(paths, ["/.muon/admin/settings"]);
});

test("a call to another address, or without TLS, has no proof", async () => {
  using world = await adminWorld(Shop);
  await using mesh = await world.connect();
  for (const address of ["https://127.0.0.1:1", "http://127.0.0.1:2"]) {
    await using near = await world.connect({ worker: "https://127.0.0.1:2" });
    world.requests.length = 0;
    await assert.rejects(async () => await near.call("shop", "Shop.Metadata", null, { address }));
    assert.deepEqual([...new Set(world.requests.map(({ headers }) => headers.has("muon-admin-token")))], [
      false,
    ]);
  }
  assert.equal(await mesh.client("shop").hello(), "hello");
});

test("a script has the namespace and the objects of the Worker", async () => {
  const MUON_KV = "cloudflare:,likes=cloudflare:MUON/likes,far=etcd://ada:hush@etcd.invalid";
  using world = await adminWorld(Shop, {
    MUON_NAMESPACE: "shop",
    MUON_KV,
    MUON_DB: "cloudflare:MUON/tables",
  });
  await using mesh = await world.connect();
  await mesh.use(likes).set("dune", 3);
  await mesh.use(users).set("ada", { email: "a" });
  assert.equal(await mesh.client("shop").likes("dune"), 3);
  await assert.rejects(mesh.use(kv("far", z.number())).set("a", 1), /outside of Durable Objects/);
  assert.doesNotMatch(JSON.stringify(await asOwner(world, "settings")), /hush/);
  await assert.rejects(
    world.connect({ namespace: "test" }),
    /has the namespace "shop", but this process has "test"/,
  );
  assert.match(await world.muon("store backup ~/file"), /several stores/);
  assert.match(await world.muon("store backup cloudflare:MUON/tables"), /the file comes first/);
  assert.match(await world.muon("store backup ~/file cloudflare:MUON/tables --namespace shop"), /^1 entry/);
});

test("a project's namespace does not keep it from a Worker that has none", async () => {
  using world = await adminWorld(Shop);
  await using mesh = await world.connect({ namespace: "shop" });
  await mesh.use(likes).set("dune", 3);
  assert.equal(await mesh.client("shop").likes("dune"), 3);
  assert.match(await world.muon("list --namespace shop"), /has no namespace, but this process has "shop"/);
});

test("a Worker without a default store does not leave a script with a local file", async () => {
  using world = await adminWorld(Shop, { MUON_KV: "likes=cloudflare:" });
  await using mesh = await world.connect();
  await assert.rejects(mesh.use(kv("other", z.number())).set("a", 1), /outside of Durable Objects/);
});

test("the owner reaches only stores, and of other bindings only those that the Worker uses", async () => {
  using world = await adminWorld(Shop, {
    MUON_KV: "cloudflare:,likes=cloudflare:SHARED",
    MUON_DB: "cloudflare:SHARED/db",
  });
  world.played.environment.SHARED = world.played.environment.MUON;
  for (
    const [query, status] of Object.entries({
      "dump&address=SHARED": undefined,
      "dump&address=SHARED/db": undefined,
      "dump&address=MUON/old&namespace=old": undefined,
      "dump&address=SHARED/other": "permission_denied",
      "dump&address=SHARED&namespace=other": "permission_denied",
      "dump&namespace=a/b": "invalid_argument",
      "a/../../wake": "invalid_argument",
      "wake": "unimplemented",
      "constructor": "unimplemented",
    })
  ) assert.equal((await asOwner(world, `store?operation=${query}`)).status, status, query);
  const inherited = encodeCbor({ operation: "constructor" });
  assert.equal((await asOwner(world, "store?operation=ifWhole", inherited)).status, "unimplemented");
  assert.equal((await asOwner(world, "other")).status, "unimplemented");
  assert.equal((await asOwner(world, "settings", new Uint8Array(16_000_001))).status, "resource_exhausted");
  world.played.failure = new Error("overloaded");
  assert.equal((await asOwner(world, "store?operation=dump")).status, "unavailable");
});

test("writes share requests, and fail alone", async () => {
  using world = await adminWorld(Shop);
  await using mesh = await world.connect();
  const rows = mesh.use(users);
  const emails = ["e0", ...Array.from({ length: 300 }, (_, at) => `e${at}`)];
  const results = await Promise.allSettled(emails.map((email, at) => rows.set(`u${at}`, { email })));
  assert.deepEqual(results.flatMap(({ reason }) => reason?.status ?? []), ["already_exists"]);
  const { written } = await rewrite(rows, ({ email }) => ({ email: email.toUpperCase() }));
  assert.equal(written, 300);
  assert.deepEqual(await rows.get("u300"), { email: "E299" });
  assert.ok(world.requests.length < 40, `${world.requests.length} requests`);
});

test("the events of a script reach the Worker's subscribers", async () => {
  const shop = new Shop();
  using world = await adminWorld(shop, { MUON_NAMESPACE: "shop" });
  {
    await using mesh = await world.connect();
    await mesh.publish(liked, "published");
    await mesh.publish(liked, "later", { delay: 60_000 });
    await mesh.publish(liked, "canceled", { delay: 60_000, id: "c" });
    assert.equal(await mesh.cancelEvent(liked, "c"), true);
    await mesh.use(likes).set("a", 1, { publish: event(liked, "written") });
    await mesh.use(likes).set("b", 1, { publish: event(liked, "written for later", { delay: 90_000 }) });
  }
  await world.played.clock.advance(30_000);
  assert.deepEqual(shop.heard, ["published", "written"]);
  await world.played.clock.advance(90_000);
  assert.deepEqual(shop.heard.slice(2), ["later", "written for later"]);
});
