import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { connect, createService, definitionOf, Method, Service, SILENT } from "../../mod.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { inMemory } from "../../testing.ts";
import { shopWith, WorkflowWorld } from "../../tests/support/worlds/workflow_world.ts";
import { once, Workflow, workflows } from "../mod.ts";
import { defineWeb } from "../../web/site/mod.ts";

describe("@Workflow", () => {
  test("names the member and what is wrong with its options", () => {
    for (
      const [options, problem] of [
        [{ signal: {} }, /Unknown option "signal"/],
        [{ input: undefined }, /input must be a Standard Schema/],
        [{ output: {} }, /output must be a Standard Schema/],
        [{ errors: { A: { status: "internal" } } }, /status/],
        [{ signals: undefined }, /signals must be an object/],
        [{ signals: { go: String } }, /the signal go must be a Standard Schema/],
        [{ signals: { "a b": z.void() } }, /name of the signal "a b"/],
        [{ interceptors: [undefined] }, /interceptors\[0\] must be a function/],
        [{ http: "POST /orders/:id" }, /whose runs .* Write perAccount: true, or perAccount: false/],
        [{ expose: ["cancel"] }, /whose runs .* Write perAccount: true, or perAccount: false/],
        [{ interceptors: [(next) => next, once({ compare: () => "anyone" })] }, /neither once nor cached/],
        [{ expose: ["delete"] }, /expose must be a list/],
        [{ http: { stop: "POST /a" } }, /Unknown option "stop"/],
        [{ perAccount: false, http: "GET /orders/:id" }, /use POST/],
        [{ version: 1.5 }, /version must be a whole number/],
        [{ concurrency: 0 }, /concurrency must be/],
        [{ lease: 10 }, /lease must be/],
        [{ retention: 7 }, /retention must be/],
        [{ limit: {} }, /needs runs, rate, or both/],
        [{ limit: { runs: 0 } }, /limit.runs must be/],
        [{ limit: { rate: 0 } }, /limit.rate must be/],
        [{ limit: { by: "customer", runs: 1 } }, /limit.by must be a function/],
      ]
    ) {
      assert.throws(
        () => definitionOf(shopWith(() => {}, options)),
        new RegExp(`member "order".*${problem.source}`),
      );
    }
  });

  test("refuses a second decorator, a generator, a clash of names, and missing parentheses", () => {
    @Service("shop")
    class Shop {
      @Workflow() @Method()
      a() {}
      @Workflow()
      async *b() {}
      @Workflow()
      c() {}
      @Method()
      cStart() {}
      @Workflow
      d() {}
    }
    assert.throws(
      () => definitionOf(Shop),
      /"d": @Workflow lacks[^]*"a" has @Workflow and another[^]*"b" is a generator[^]*"c" adds "cStart"/,
    );
  });

  test("tells clients which calls they may repeat, and that a start and a signal need a key", async () => {
    await using world = new WorkflowWorld();
    const { mesh } = await world.node(() => {}, {
      input: z.string(),
      signals: { go: z.void() },
      description: "Ships.",
    });
    const { endpoints } = await mesh.call("shop", "Debug.Describe");
    const flagsOf = (endpoint) => ["idempotent", "once", "readOnly"].filter((flag) => endpoint[flag]).join();
    assert.deepEqual(
      endpoints.map((one) => `${one.name} ${one.kind} ${flagsOf(one)} (${one.input.required})`),
      [
        "Shop.OrderStart unary idempotent,once (id,input)",
        "Shop.OrderSend unary once (id,signal)",
        "Shop.OrderAsk unary once (id,signal)",
        "Shop.OrderCancel unary idempotent (id)",
        "Shop.OrderResume unary idempotent (id)",
        "Shop.OrderStatus unary idempotent,readOnly (id)",
        "Shop.OrderResult unary idempotent,readOnly (id)",
        "Shop.OrderWatch server idempotent,readOnly (id)",
      ],
    );
    for (const { description } of endpoints) assert.match(description, /^Ships\. \w.*\.$/);
    assert.equal(definitionOf(shopWith(() => {})).endpoints.length, 6);
  });

  test("describes the status and the result that it sends", async () => {
    await using world = new WorkflowWorld();
    const options = { output: z.number(), signals: { go: z.void(), other: z.void() } };
    const { mesh, run } = await world.node(
      (_, flow) => flow.wait("w", "go", { timeout: 10 }).then(() => 1),
      options,
    );
    const [status, result] = (await mesh.call("shop", "Debug.Describe")).endpoints.slice(-3, -1).map((
      { output },
    ) => z.fromJSONSchema(output));
    await run().start();
    await run().send("other");
    const waiting = status.parse(await world.status(run()));
    status.parse(await world.status(run(), 10));
    result.parse(await mesh.call("shop", "Shop.OrderResult", { id: "1" }));
    for (
      const wrong of [{ id: 1 }, { state: "x" }, { started: "1" }, { open: [{}] }, { unread: [1] }, {
        more: 1,
      }]
    ) {
      assert.throws(() => status.parse({ ...waiting, ...wrong }));
    }
    assert.throws(() => result.parse({ state: "done", output: "1" }));
  });

  test("keeps the runs of two services apart that inherit it", async () => {
    await using world = new WorkflowWorld();
    const Base = shopWith(() => "base");
    @Service("outlet")
    class Outlet extends Base {
      #name = "outlet";
      override order() {
        return this.#name;
      }
    }
    const service = await world.serve((one) => one.handle(Base).handle(Outlet));
    const runs = ["shop", "outlet"].map((name) => workflows(service, name).order("1"));
    for (const run of runs) await run.start();
    assert.deepEqual(await Promise.all(runs.map((run) => run.result())), ["base", "outlet"]);
  });

  for (
    const [can, problem] of [
      [{ ranges: false }, /cannot list ranges of keys, so it cannot keep workflows.*--kv muon.flow=URL/],
      [{ evicts: true }, /is a cache/],
      [{ steps: 99 }, /small commits/],
      [{ maxValue: 500_000 }, /small commits/],
    ]
  ) {
    test(`fails the start on a store with ${JSON.stringify(can)}`, async () => {
      await using world = new WorkflowWorld();
      await assert.rejects(world.node(() => {}, {}, { can }), problem);
    });
  }

  test("fails the start if a later release has written the runs", async () => {
    await using world = new WorkflowWorld();
    world.memory.commit([{ key: "muon.flow/!format", value: utf8("2") }]);
    await assert.rejects(world.node(() => {}, {}, { can: { durable: true } }), /workflows.*format 2/);
  });

  test("serves its routes on a public port, with the types that JSON lacks, also in recursive schemas", async () => {
    const Tree = z.object({
      at: z.date(),
      get parts() {
        return z.array(Tree).optional();
      },
    });
    const Shop = shopWith(
      async (tree, flow) => [tree.parts[0].at, (await flow.wait("w", "moved")).data.tree.at].map(Number),
      {
        input: Tree,
        output: z.array(z.number()),
        signals: { moved: z.object({ tree: Tree }), noted: z.object({ tree: z.object({ at: z.string() }) }) },
        perAccount: false,
        http: { start: "PUT /orders/:id", send: "POST /orders/:id/:signal", result: "GET /orders/:id" },
      },
    );
    await using service = createService({
      ...inMemory({ isolated: true }),
      log: SILENT,
      web: defineWeb(),
      publicAddress: "127.0.0.1:0",
    });
    await service.handle(Shop).start();
    const call = async (method, path, body) => {
      const headers = { "content-type": "application/json" };
      const response = await fetch(`http://${service.publicAddress}${path}`, {
        method,
        headers,
        body: JSON.stringify(body),
      });
      return `${response.status} ${await response.text()}`;
    };
    assert.match(await call("GET", "/orders/1"), /^404 .*There is no run/);
    assert.match(await call("PUT", "/orders/1", {}), /^400 .*input of order does not fit/);
    assert.equal(await call("PUT", "/orders/1", { at: new Date(1), parts: [{ at: new Date(2) }] }), "204 ");
    assert.match(await call("POST", "/shop.Shop/OrderCancel", { id: "1" }), /^404/);
    for (const signal of ["noted", "moved"]) {
      assert.equal(await call("POST", `/orders/1/${signal}`, { tree: { at: new Date(3) } }), "204 ");
    }
    assert.equal(await call("GET", "/orders/1"), '200 {"state":"done","output":[2,3]}');
    assert.match(await call("POST", "/orders/1/moved", { tree: { at: new Date(3) } }), /^4.*is done/);
  });

  for (const transport of ["http", "grpc", "mucp"]) {
    test(`can be called over ${transport}`, async () => {
      const options = { ...inMemory({ isolated: true }), log: SILENT, transport };
      const Shop = shopWith(async (input, flow) => [input.n, (await flow.wait("w", ["go", "stop"])).data.n], {
        input: z.object({ n: z.number() }),
        output: z.array(z.number()),
        signals: { go: z.object({ n: z.number() }), stop: z.void() },
      });
      await using service = createService({ ...options, address: "127.0.0.1:0", grpc: transport === "grpc" });
      await service.handle(Shop).start();
      await using mesh = await connect(options);
      const run = workflows(mesh, "shop").order("1");
      await run.start({ n: 1 });
      await run.send("go", { n: 2 });
      assert.deepEqual([await run.result(), (await run.status()).state], [[1, 2], "done"]);
    });
  }
});
