/** A workflow that does not state `perAccount` is closed at every entry point, and the option is never lost silently. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Hono } from "hono";
import { z } from "zod";
import { cloudflare } from "../../edge/cloudflare/mod.ts";
import {
  contract,
  createService,
  definitionOf,
  fetchHandler,
  jsonLogger,
  Method,
  MuonError,
  Service,
  SILENT,
  system,
} from "../../mod.ts";
import { allow, allowPublic, Workflow, workflows } from "../../os/mod.ts";
import { inMemory } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { MeshTools } from "../../toolkit/mcp/tools.ts";
import { createClient } from "../../web/client/mod.ts";
import { Catalog } from "../../web/gateway/catalog.ts";
import { meshExposureOf } from "../../web/gateway/mesh_exposure.ts";
import { rpc } from "../../web/handlers/rpc.ts";
import { defineWeb, openApiDocument, typedCalls } from "../../web/site/mod.ts";
import { apiDoor, commandDoor, fetchDoor, publicDoor } from "../support/entry_points.ts";
import { testGateway } from "../support/gateway.ts";
import { shopWith } from "../support/worlds/workflow_world.ts";

@Service("shop")
class Shop {
  @Workflow()
  refund() {}

  @Workflow({ perAccount: false, expose: ["watch"] })
  order() {}

  @Method()
  hello() {}
}

const OPERATIONS = ["Start", "Cancel", "Resume", "Status", "Result", "Watch"];
const JSON_TYPE = { "content-type": "application/json" };

const siteWith = (expose) => defineWeb({ expose, handlers: [typedCalls, openApiDocument, rpc] });
const post = async (door, path, input = { id: "1" }) =>
  (await door.send(`POST ${path}`, { headers: JSON_TYPE, body: JSON.stringify(input) })).status;
const membersAt = (gateway) => gateway.routes.methods.map(({ member }) => member).sort();

function opensSocket({ address }, path) {
  const socket = new WebSocket(`ws://${address}${path}`);
  return new Promise((resolve) => {
    socket.onerror = () => resolve(false);
    socket.onopen = () => {
      socket.onclose = () => resolve(true);
      socket.close();
    };
  });
}

function logged() {
  const lines = [];
  return { lines, log: jsonLogger((line) => void lines.push(line), { level: "warn" }) };
}

describe("a workflow without perAccount", () => {
  for (const expose of ["shop", "*", "shop.refund*,shop.order*,shop.hello"]) {
    test(`is closed at sites and gateways with expose: "${expose}"`, async () => {
      const web = siteWith(expose);
      await using site = await publicDoor([Shop], { web });
      await using gateway = await testGateway({ mesh: site.service, web });
      await using inCode = await fetchDoor((request, peer) => gateway.fetch(request, { peer }));
      await using api = await apiDoor(web, "--api_auth none");
      await using service = createService({ ...inMemory({ isolated: true }), log: SILENT, web }).handle(Shop);
      const handle = fetchHandler(service);
      await service.start();
      await using handler = await fetchDoor((request) => handle(request));

      for (const door of [site, inCode, api, handler]) {
        for (const operation of OPERATIONS) assert.equal(await post(door, `/shop/refund${operation}`), 404);
        assert.equal(await post(door, "/shop/orderStart"), 204);

        const byRpc = (method) => post(door, "/rpc", { service: "shop", method, request: { id: "1" } });
        assert.deepEqual([await byRpc("Shop.RefundStart"), await byRpc("Shop.OrderStart")], [404, 204]);

        const client = createClient("shop", { url: `http://${door.address}` });
        await assert.rejects(client.refundStart({ id: "1" }), { status: "not_found", detail: /perAccount/ });
        await client.orderStart({ id: "1" });

        const { paths } = JSON.parse((await door.send("GET /openapi.json")).text);
        assert.deepEqual(Object.keys(paths).sort(), ["/shop/hello", "/shop/orderStart", "/shop/orderWatch"]);
      }
      for (const door of [site, api]) {
        assert.equal(await opensSocket(door, "/shop/refundWatch?id=1"), false);
        assert.equal(await opensSocket(door, "/shop/orderWatch?id=1"), true);
      }
      const run = workflows(site.service, "shop").refund(crypto.randomUUID());
      await run.start();
      await run.result();
    });
  }

  test("is closed on the edge", async () => {
    const worker = cloudflare(Shop, { log: SILENT, web: siteWith("shop") });
    const send = (path, init) =>
      worker.fetch(new Request(`http://localhost${path}`, init), { MUON: { idFromName() {}, get() {} } }, {
        waitUntil() {},
      });
    const start = await send("/shop/refundStart", { method: "POST", headers: JSON_TYPE, body: '{"id":"1"}' });
    assert.equal(start.status, 404);
    const { paths } = await (await send("/openapi.json")).json();
    assert.deepEqual(Object.keys(paths).sort(), ["/shop/hello", "/shop/orderStart", "/shop/orderWatch"]);
  });

  test("is no tool of an assistant", async () => {
    await using mesh = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Shop);
    await mesh.start();
    const { clock } = await system();
    await using catalog = await Catalog.open({ mesh, clock });
    const exposure = meshExposureOf("shop,shop.refundStart", { log: SILENT });
    const tools = await new MeshTools({ catalog, mesh, clock, exposure, allowChanges: true }).list();
    assert.deepEqual(tools.map(({ name }) => name).filter((name) => name.endsWith("Start")), [
      "shop_orderStart",
    ]);
  });

  test("stays open to the program beside a sidecar, which is one of your services", async () => {
    await using _site = await publicDoor([Shop]);
    await using sidecar = await commandDoor("sidecar", "--expose shop");
    assert.ok(await post(sidecar, "/shop/refundStart") < 300);
  });

  test("needs no guard beside methods that have one", async () => {
    @Service("shop")
    class Guarded {
      @Method({ interceptors: [allow("*")] })
      list() {}
      @Method({ interceptors: [allowPublic] })
      login() {}
      @Workflow()
      refund() {}
    }
    await using site = await publicDoor([Guarded], { web: siteWith("shop") });
    assert.equal(await post(site, "/shop/refundStart"), 404);
  });

  test("fails the start of a site that names its start, unless the site also excludes it", async () => {
    for (const name of ["shop.refundStart", "shop.Shop.RefundStart"]) {
      await assert.rejects(
        publicDoor([Shop], { web: siteWith(name) }),
        new RegExp(`expose names ${name}, .* write perAccount: true, or perAccount: false`),
      );
    }
    for (const expose of ["shop.refundStart,!shop.refund*", "shop.orderStart,shop.orderCancel"]) {
      await using _site = await publicDoor([Shop], { web: siteWith(expose) });
    }
  });

  test("is closed at a gateway that names its start, which logs the cure once", async () => {
    await using mesh = createService({ ...inMemory({ isolated: true }), log: SILENT }).handle(Shop);
    await mesh.start();
    const { lines, log } = logged();
    await using gateway = await testGateway({ mesh, log, expose: "shop.refundStart,shop.hello" });
    assert.deepEqual(membersAt(gateway), ["hello"]);
    assert.equal(lines.filter((line) => /write perAccount: true.*shop\.refundStart/.test(line)).length, 1);
  });
});

describe("perAccount is not lost", () => {
  test("at a gateway, whose call may reach a version that lacks it", async () => {
    const options = { ...inMemory({ isolated: true }), log: SILENT };
    const nodeWith = (version, workflow) =>
      createService(options).handle(shopWith(() => {}, workflow, { version }));
    await using mesh = nodeWith("2.0.0", { perAccount: true, http: { cancel: "DELETE /orders/:id" } });
    await mesh.start();
    const { lines, log } = logged();
    await using gateway = await testGateway({ mesh, log, expose: "shop" });
    const open = ["orderCancel", "orderStart"];
    assert.deepEqual(membersAt(gateway), open);
    for (const version of ["1.0.0", "3.0.0"]) {
      await using other = nodeWith(version, {});
      await other.start();
      await until(() => gateway.catalog.recordsOf("shop").length === 2);
      assert.deepEqual(membersAt(gateway), []);
      await other.stop();
      await until(() => gateway.catalog.recordsOf("shop").length === 1);
      assert.deepEqual(membersAt(gateway), open);
    }
    assert.match(lines.join(), /does not state perAccount: stop that version/);

    await using withoutRoute = nodeWith("1.0.0", { perAccount: true });
    await withoutRoute.start();
    await until(() => gateway.catalog.recordsOf("shop").length === 2);
    assert.deepEqual(membersAt(gateway), open);
  });

  test("in a subclass that decorates the workflow again", () => {
    function subclassWith(ofBase, own) {
      class Base {
        @Workflow(ofBase)
        order() {}
      }
      class Middle extends Base {
        override order() {}
      }
      @Service("shop")
      class Sub extends Middle {
        @Workflow(own)
        override order() {}
      }
      return definitionOf(Sub).jobs[0].workflow.perAccount;
    }
    for (const perAccount of [true, false]) {
      assert.throws(
        () => subclassWith({ perAccount }, { version: 2 }),
        new RegExp(
          `"order" of class Sub overrides a workflow with perAccount: ${perAccount}, .* write perAccount`,
        ),
      );
      assert.equal(subclassWith({ perAccount }, { perAccount: !perAccount }), !perAccount);
      assert.equal(subclassWith({}, { perAccount }), perAccount);
    }
  });

  test("in options that inherit it", () => {
    @Service("shop")
    class Inheriting {
      @Workflow(Object.create({ perAccount: true, http: "PUT /orders/:id" }))
      order() {}
    }
    assert.equal(definitionOf(Inheriting).jobs[0].workflow.perAccount, true);
  });

  test("in a contract, which refuses it, and leaves the choice to its class", () => {
    assert.throws(() => contract("shop", {}, { workflows: { order: { perAccount: true } } }), /perAccount/);
    function startOf(declared, own) {
      const Contract = contract("shop", {}, { workflows: { order: declared } });
      @Service(Contract)
      class Implementation {
        @Workflow({ ...Contract.workflows.order, ...own })
        order() {}
      }
      const definition = definitionOf(Implementation);
      return siteWith("shop").exposes(
        definition,
        definition.endpoints.find(({ member }) => member === "orderStart"),
      );
    }
    assert.deepEqual([startOf({}, {}), startOf({}, { perAccount: true })], [false, true]);
    for (const declared of [{ http: "PUT /orders/:id" }, { expose: ["start"] }]) {
      assert.throws(() => startOf(declared, {}), /Write perAccount: true/);
    }
  });
});

test("no caller of a site or a gateway can name a parent", async () => {
  const expose = ["start", "cancel", "result"];
  const http = {
    start: "POST /trips/:id",
    cancel: "POST /trips/:id/cancel",
    result: "POST /trips/:id/result",
  };
  @Service("shop")
  class Open {
    @Workflow({ perAccount: false, expose })
    order(_, flow) {
      return flow.sleep("a day", 86_400_000);
    }

    @Workflow({ perAccount: false, http })
    trip(input, flow) {
      return flow.id === "child" ? flow.sleep("a day", 86_400_000) : input;
    }
  }
  const web = siteWith("shop");
  await using site = await publicDoor([Open], { web });
  await using gateway = await testGateway({ mesh: site.service, web });
  await using inCode = await fetchDoor((request, peer) => gateway.fetch(request, { peer }));
  await using api = await apiDoor(web, "--api_auth none");
  const parent = { service: "shop", workflow: "order", id: "parent", call: "0".repeat(32), attempt: 0 };
  const metadata = { "muon-parent": "true" };
  // A service may send the same field and header, so only the entry point can stop them below.
  for (const endpoint of ["Shop.OrderStart", "Shop.TripStart"]) {
    await site.service.call("shop", endpoint, { id: "child", parent }, { metadata });
  }
  const { order, trip } = workflows(site.service, "shop");

  for (const door of [site, inCode, api]) {
    const send = (path, body) =>
      door.send(`POST ${path}`, { headers: { ...JSON_TYPE, ...metadata }, body: JSON.stringify(body) });
    for (const [operation, id] of [["Start", "new"], ["Cancel", "child"], ["Result", "child"]]) {
      const route = http[operation.toLowerCase()].slice("POST ".length).replace(":id", id);
      const responses = [
        await send(`/shop/order${operation}`, { id, parent }),
        await send("/rpc", { service: "shop", method: `Shop.Order${operation}`, request: { id, parent } }),
        ...operation === "Start" ? [] : [await send(route, { parent })],
      ];
      for (const { status, text } of responses) {
        assert.match(`${status} ${text}`, /^400 .*Only flow.call can name/);
      }
      const inQuery = await send(`${route}?parent=${encodeURIComponent(JSON.stringify(parent))}`, {});
      assert.equal(inQuery.status, 400);
    }
    // At the route of a start, the body is the input.
    assert.equal((await send("/trips/plain", { parent })).status, 204);
    assert.deepEqual(await trip("plain").result(), { parent });

    const { text } = await door.send("GET /openapi.json");
    assert.match(text, /orderCancel/);
    assert.doesNotMatch(text, /parent/i);
  }
  for (const run of [order, trip]) {
    await assert.rejects(run("new").status(), { status: "not_found" });
    assert.equal((await run("child").status()).state, "waiting");
  }
});

test("an ask returns the view only to a caller whom the site or gateway lets call status", async () => {
  const signals = { bid: z.number() };
  async function auction(flow) {
    for (let n = 0;; n++) flow.show({ best: (await flow.wait(`${n}`, "bid")).data });
  }
  @Service("shop")
  class Auctions {
    @Workflow({
      perAccount: false,
      signals,
      http: { ask: "POST /open/:id/:signal", status: "GET /open/:id" },
    })
    open(_, flow) {
      return auction(flow);
    }

    @Workflow({ perAccount: false, signals, http: { ask: "POST /sealed/:id/:signal" } })
    sealed(_, flow) {
      return auction(flow);
    }

    @Workflow({
      perAccount: false,
      signals,
      http: { ask: "POST /left/:id/:signal", status: "GET /left/:id" },
    })
    left(_, flow) {
      return auction(flow);
    }

    @Workflow({
      perAccount: false,
      signals,
      http: { ask: "POST /watched/:id/:signal", status: "GET /admin/:id" },
    })
    watched(_, flow) {
      return auction(flow);
    }

    @Workflow({ perAccount: false, signals, expose: ["send", "status"] })
    plain(_, flow) {
      return auction(flow);
    }
  }
  const authorize = ({ header, method }) =>
    method === "openStatus" && header("x-role") !== "admin"
      ? assert.fail(new MuonError("permission_denied", "no"))
      : { name: "ada" };
  const app = new Hono().use((_, next) => next()).use(
    "/admin/*",
    (c, next) => c.req.header("x-key") ? next() : c.body(null, 401),
  );
  const web = defineWeb({ app, expose: "shop,!shop.leftStatus" });
  await using site = await publicDoor([Auctions], { web });
  await using gateway = await testGateway({ mesh: site.service, web, authorize, expect: ["shop"] });
  await using inCode = await fetchDoor((request, peer) => gateway.fetch(request, { peer }));
  const auctions = workflows(site.service, "shop");
  for (const name of ["open", "sealed", "left", "watched", "plain"]) await auctions[name]("1").start();
  for (const door of [site, inCode]) {
    const post = async (path, body, role = "admin") => {
      const headers = { ...JSON_TYPE, "x-role": role, "muon-may-read-view": "true" };
      const { status, text } = await door.send(`POST ${path}`, { headers, body: JSON.stringify(body) });
      return status < 300 ? text : status;
    };
    assert.equal(await post("/open/1/bid", 5), '{"best":5}');
    assert.deepEqual(
      [await post("/open/1/bid", 6, "guest"), await post("/sealed/1/bid", 7), await post("/left/1/bid", 8)],
      [door === site ? '{"best":6}' : "", "", ""],
    );
    assert.equal(await post("/watched/1/bid", 9), "");
    assert.equal(await post("/shop/plainAsk", { id: "1", signal: "bid", data: 9 }), 404);
    assert.deepEqual((await auctions.sealed("1").status()).view, { best: 7 });
  }
  assert.deepEqual(await auctions.sealed("1").ask("bid", 10), { best: 10 });
});
