/** A service with several classes behaves as if one class had all the methods. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { createService, definitionOf, Method, MuonError, Service, SILENT, Subscribe } from "../../../mod.ts";
import { allow, allowPublic, auth, Every, limit, Workflow, workflows } from "../../../os/mod.ts";
import { inMemory } from "../../../testing.ts";
import { defineWeb, openApiDocument, typedCalls } from "../../../web/site/mod.ts";
import { createClient } from "../../../web/client/mod.ts";

function serviceOf(classes, options = {}) {
  const service = createService({ ...inMemory({ isolated: true }), log: SILENT, ...options });
  for (const one of classes) service.handle(one);
  return service;
}

async function started(classes, options) {
  const service = serviceOf(classes, options);
  await service.start();
  return service;
}

/** Returns a class of the service `shop` with one decorated member. */
function classWith(member, decorator, options) {
  @Service("shop", options)
  class Part {
    @decorator
    [member]() {}
  }
  return Part;
}

const statusOf = (call) => call.then(() => "ok", (error) => error.status);

test("the classes have one record and one description, and each keeps its guards", async () => {
  @Service("shop", { interceptors: [allow("admin")] })
  class Admin {
    @Method({ output: z.string(), http: "GET /report" })
    report() {
      return "report";
    }
    @Workflow({ perAccount: false })
    close() {}
  }
  @Service("shop", { interceptors: [allowPublic] })
  class Catalog {
    @Method({ output: z.string(), http: "GET /books" })
    books() {
      return "books";
    }
  }
  const web = defineWeb({ expose: "shop.report,shop.books", handlers: [typedCalls, openApiDocument] });
  await using service = await started([Admin, Catalog], { web, publicAddress: "127.0.0.1:0" });
  const shop = service.client("shop");
  const metadata = {
    authorization: `Bearer ${await service.use(auth).issue({ id: "ada", scopes: ["admin"] })}`,
  };
  assert.deepEqual(
    [await shop.books(), await statusOf(shop.report()), await shop.report(undefined, { metadata })],
    ["books", "unauthenticated", "report"],
  );
  assert.equal(await service.client(definitionOf(Catalog)).books(), "books");

  const [record, ...others] = await service.registry.getService("shop");
  const inRecord = Object.fromEntries(record.endpoints.map(({ name, metadata }) => [name, metadata]));
  assert.deepEqual([others, record.nodes.length], [[], 1]);
  assert.equal(inRecord["Shop.Books"].ignoresToken, "true");
  const description = await service.call("shop", "Debug.Describe");
  const { guards } = description.endpoints.find(({ name }) => name === "Shop.Report");
  assert.deepEqual(guards.map(({ scopes }) => scopes), [["admin"]]);
  assert.equal(description.workflows.length, 1);

  const url = `http://${service.publicAddress}`;
  assert.deepEqual([(await fetch(`${url}/books`)).status, (await fetch(`${url}/report`)).status], [200, 401]);
  const { paths } = await (await fetch(`${url}/openapi.json`)).json();
  assert.ok("/books" in paths && "/report" in paths);
  const page = createClient("shop", { url, routes: true, token: metadata.authorization.slice(7) });
  assert.deepEqual([await page.books(), await page.report()], ["books", "report"]);
});

test("each class keeps its forward and its passOn", async () => {
  @Service("stock")
  class Stock {
    @Method()
    count(_, ctx) {
      throw new MuonError("not_found", ctx.metadata.get("tenant") ?? "no tenant");
    }
  }
  @Service("shop", { forward: ["tenant"], passOn: ["not_found"] })
  class Passing {
    @Method()
    passes(_, ctx) {
      return ctx.client("stock").count();
    }
  }
  @Service("shop")
  class Plain {
    @Method()
    fails(_, ctx) {
      return ctx.client("stock").count();
    }
    @Method()
    detail(_, ctx) {
      return ctx.client("stock").count().catch((error) => error.detail);
    }
  }
  await using service = await started([Stock, Passing, Plain]);
  const shop = service.client("shop", { metadata: { tenant: "acme" } });
  await assert.rejects(shop.passes(), { status: "not_found", detail: "acme" });
  await assert.rejects(shop.fails(), { status: "internal" });
  assert.equal(await shop.detail(), "no tenant");
});

test("the shared limits of two classes have two counters, and one limit in both has one", async () => {
  const onePerHour = () => limit({ rate: "1/h", burst: 1, shared: true });
  const resultsWith = async (first, second) => {
    await using service = await started([
      classWith("a", Method(), { interceptors: [first] }),
      classWith("b", Method(), { interceptors: [second] }),
    ]);
    const shop = service.client("shop", { retries: 0 });
    return [await statusOf(shop.a()), await statusOf(shop.b()), await statusOf(shop.b())];
  };
  assert.deepEqual(await resultsWith(onePerHour(), onePerHour()), ["ok", "ok", "resource_exhausted"]);
  const both = onePerHour();
  assert.deepEqual(await resultsWith(both, both), ["ok", "resource_exhausted", "resource_exhausted"]);
});

test("a method with a shared limit needs its own queue, also beside another class", async () => {
  const interceptors = [limit({ rate: 1, shared: true })];
  await assert.rejects(
    started([
      classWith("a", Subscribe("sold", { queue: "q", interceptors })),
      classWith("b", Subscribe("sold", { queue: "q" })),
    ]),
    /needs a queue of its own/,
  );
});

test("a workflow starts a child of another class", async () => {
  @Service("shop")
  class Orders {
    @Workflow({ output: z.string() })
    async order(_, flow) {
      return await flow.call("shipping", Shipping.prototype.ship);
    }
  }
  @Service("shop")
  class Shipping {
    @Workflow({ output: z.string() })
    ship() {
      return "shipped";
    }
  }
  await using service = await started([Orders, Shipping]);
  const run = workflows(service, "shop").order("1");
  await run.start();
  assert.equal(await run.result(), "shipped");
});

test("a repeated method, job or workflow is refused, by its member and by its stored name", () => {
  const subscribe = (topic) => Subscribe(topic, { queue: "q" });
  for (
    const [first, second, name] of [
      [["get", Method()], ["get", Method()], "get"],
      [["get", Method()], ["read", Method({ name: "Get" })], "Shop.Get"],
      [["get", Method()], ["get", Method(), { handler: "Other" }], "get"],
      [["heard", subscribe("a")], ["heard", subscribe("b")], "heard"],
      [["cleanup", Every(1_000)], ["cleanup", Every(2_000)], "cleanup"],
      [["cleanup", Every(1_000)], ["cleanup", Every(2_000), { handler: "Other" }], "cleanup"],
      [["cleanup", Every(1_000)], ["tidy", Every(2_000, { name: "cleanup" })], "cleanup"],
      [["order", Workflow({ name: "v1" })], ["buy", Workflow({ name: "v1" })], "v1"],
      [["order", Workflow()], ["order", Every(1_000)], "order"],
      [["order", Workflow()], ["orderStart", Method()], "orderStart"],
    ]
  ) {
    for (const classes of [[first, second], [second, first]]) {
      assert.throws(
        () => serviceOf(classes.map((parts) => classWith(...parts))),
        { message: `Cannot serve "shop": two of its classes have "${name}". Rename one of them` },
      );
    }
  }
  assert.throws(
    () => serviceOf([classWith("a", Method(), { version: "1" }), classWith("b", Method())]),
    /have the versions 1 and .* Give them the same version/,
  );
});

test("beside a class with a guard, each method says who may call it", async () => {
  const Guarded = classWith("refund", Method(), { interceptors: [allow("admin")] });
  await assert.rejects(started([Guarded, classWith("moved", Method())]), /Anyone could call shop.moved/);
  const WithGuardedMethod = classWith("refund", Method({ interceptors: [allow("admin")] }));
  await assert.rejects(
    started([WithGuardedMethod, classWith("routed", Method({ http: "POST /routed" }))]),
    /Anyone could call shop.routed/,
  );
  for (
    const classes of [
      [Guarded, classWith("open", Method({ interceptors: [allowPublic] }))],
      [Guarded, classWith("cleanup", Every(1_000))],
      [WithGuardedMethod, classWith("inner", Method())],
      [classWith("open", Method(), { interceptors: [allowPublic] }), classWith("inner", Method())],
    ]
  ) {
    await (await started(classes)).stop();
  }
});
