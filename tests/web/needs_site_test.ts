/** No entry point starts, looks healthy, and then refuses its domain. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { edge, leanEdge, withRoutes } from "../../edge/mod.ts";
import { connect, createService, fetchHandler, Method, Service, SILENT } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { createGateway } from "../../web/gateway/mod.ts";
import { defineWeb } from "../../web/site/mod.ts";
import { runMuon } from "../support/command.ts";
import { apiDoor, commandDoor, edgeDoor, IN_PROCESS, publicDoor } from "../support/entry_points.ts";

@Service("shop")
class Shop {
  @Method({ http: "GET /stock" })
  stock() {
    return 7;
  }
}

const ADD_WEB = /needs a site.* Add the option web: defineWeb\(\{ hosts: \["shop.example"\] \}\)/;
const ADD_HOSTS = /needs the host names of its site. Add to defineWeb: hosts: \["shop.example"\]/;
const BEYOND_LOOPBACK = { publicAddress: "0.0.0.0:0", insecure: true };
const AT_DOMAIN = { headers: { host: "shop.example" } };

test("a public port needs a site, and beyond loopback its host names", async () => {
  await assert.rejects(publicDoor([Shop], { web: undefined }), ADD_WEB);
  await assert.rejects(publicDoor([Shop], BEYOND_LOOPBACK), ADD_HOSTS);
  const withRoute = createService({ ...IN_PROCESS, name: "pages", publicAddress: ":0" }).app(() => {});
  await assert.rejects(withRoute.start(), /Move the public routes of service.app/);
});

test("fetchHandler needs a site, and outside of a test its host names", async () => {
  const statusWith = async (options) => {
    await using service = createService(options).handle(Shop);
    const handler = fetchHandler(service);
    await service.start();
    return (await handler(new Request("http://localhost/stock"), { clientAddress: "127.0.0.1" })).status;
  };
  await assert.rejects(statusWith(IN_PROCESS), ADD_WEB);
  await assert.rejects(statusWith(inMemory()), ADD_WEB);
  await assert.rejects(statusWith({ ...IN_PROCESS, web: defineWeb() }), ADD_HOSTS);
  assert.equal(await statusWith({ ...IN_PROCESS, web: defineWeb({ hosts: [] }) }), 200);
  assert.equal(await statusWith({ ...inMemory(), log: SILENT, web: defineWeb() }), 200);
});

test("createGateway needs a site with its host names", async () => {
  await using own = await publicDoor([Shop]);
  await using mesh = await connect(IN_PROCESS);
  await assert.rejects(createGateway({ mesh }), ADD_WEB);
  await assert.rejects(createGateway({ mesh, web: defineWeb() }), ADD_HOSTS);
  await using gateway = await createGateway({
    mesh: own.service,
    web: defineWeb({ hosts: ["shop.example"] }),
  });
  assert.equal(await (await gateway.fetch(new Request("https://shop.example/stock"))).json(), 7);
});

test("routes on the edge need a site, unless the platform routes by host name", async () => {
  assert.throws(() => edge(Shop), ADD_WEB);
  assert.throws(() => leanEdge(Shop, [withRoutes]), ADD_WEB);
  const get = (app, path, variables) => app.fetch(new Request(`https://shop.example${path}`), variables);
  const options = () => ({ log: SILENT });
  for (const app of [edge(Shop, options), leanEdge(Shop, [withRoutes], options)]) {
    await assert.rejects(get(app, "/healthz", {}), ADD_WEB);
    assert.equal(await (await get(app, "/stock", { DENO_DEPLOY: "1" })).json(), 7);
  }
  await assert.rejects(get(leanEdge(Shop, [], options), "/stock", { DENO_DEPLOY: "1" }), /add withRoutes/);
});

test("a site without host names does not look healthy under a domain", async () => {
  for (const [hosts, expected] of [[undefined, 403], [[], 200]]) {
    const web = defineWeb({ hosts });
    await using port = await publicDoor([Shop], { web });
    await using worker = await edgeDoor([Shop], { web });
    for (const [door, path] of [[port, "/healthz"], [port, "/readyz"], [worker, "/healthz"]]) {
      assert.equal((await door.send(`GET ${path}`, AT_DOMAIN)).status, expected, path);
      assert.equal((await door.send(`GET ${path}`)).status, 200, path);
    }
  }
});

test("muon api needs host names beyond loopback, and names that a request can have", async () => {
  const start = (flags, options) => runMuon(`api ${flags}`, { code: IN_PROCESS, ...options });
  assert.match(
    await start("--api_address 0.0.0.0:0 --api_auth none --insecure"),
    /without host names[^]*--api_host shop.example[^]*exit 2/,
  );
  for (const name of ["'*'", "https://shop.example", "shop.example:443"]) {
    assert.match(
      await start(`--api_address :0 --api_host ${name}`),
      /without scheme and port[^]*exit 2/,
      name,
    );
  }
});

test("the default site of muon api serves its domain, and leads a browser to its page", async () => {
  await using _own = await publicDoor([Shop]);
  await using api = await commandDoor("api", "--api_host shop.example");
  assert.equal((await api.send("GET /stock", AT_DOMAIN)).text, "7");
  const asPage = { headers: { accept: "text/html" } };
  assert.equal((await api.send("GET /", asPage)).headers.get("location"), "docs");
  assert.match(
    (await api.send("GET /docs", asPage)).headers.get("content-security-policy"),
    /script-src 'self'/,
  );
  assert.equal((await api.send("GET /")).status, 404);
  await using own = await apiDoor(defineWeb());
  assert.equal((await own.send("GET /", asPage)).status, 404);
});

test("muon api refuses the settings that only a site has", async () => {
  const start = (flags, env) => runMuon(`api --api_address :0 ${flags}`, { code: IN_PROCESS, env });
  for (const flag of ["--api_static dist", "--api_static_fallback index.html", "--api_reconnect_streams"]) {
    assert.match(await start(flag), /exit 2/, flag);
  }
  assert.match(await start("", { MUON_API_STATIC: "dist" }), /MUON_API_STATIC[^]*staticFiles[^]*exit 2/);
  assert.match(await start("", { MICRO_API_RECONNECT_STREAMS: "true" }), /no setting MICRO_API_RE[^]*exit 2/);
});
