/** What `once` and `cached` share: their options, whose call it is, and what they add to a service. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { elapse } from "../../tests/support/elapse.ts";
import { AuthWorld, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { cached, once } from "../mod.ts";
import { testGateway } from "../../tests/support/gateway.ts";

const K = { idempotencyKey: "k" };
const YEAR = 365 * 86_400_000;
const count = (_input, _ctx, run) => run;

for (const [name, create] of Object.entries({ once, cached })) {
  const start = (options, handler = count) =>
    twoNodes({ interceptors: [create({ ttl: 60_000, by: () => "everyone", ...options })] }, handler, {
      nodes: 1,
    });

  test(`${name} takes options up to their limits, and names one that is beyond`, () => {
    for (const ttl of [1, YEAR]) create({ ttl, maxBytes: 1 });
    for (const ttl of [0.5, YEAR + 1, NaN, "1"]) {
      assert.throws(() => create({ ttl }), new RegExp(`^RangeError: ${name}: ttl`));
    }
    for (const maxBytes of [0, -1, 1.5, Infinity]) {
      assert.throws(() => create({ ttl: 1, maxBytes }), new RegExp(`^RangeError: ${name}: maxBytes`));
    }
    assert.throws(() => create({ ttl: 1, by: "user" }), new RegExp(`^TypeError: ${name}: by`));
    assert.throws(() => create({ ttl: 1, size: 1 }), new RegExp(`^TypeError: .*${name}`));
  });

  test(`${name} runs no handler if by returns something other than a text`, async () => {
    for (const owner of [null, 7, {}]) {
      await using w = await start({ by: () => Promise.resolve(owner) });
      assert.deepEqual([await statusOf(w.shop.run(1, K)), w.runs], ["internal", []]);
      assert.equal(w.world.logged(/by must return a text/).length, 1);
    }
  });

  test(`${name} keeps the callers that by names apart`, async () => {
    await using w = await start({ by: (ctx) => ctx.metadata.get("user") });
    const as = (user) => w.shop.run(1, { ...K, metadata: { user } });
    assert.deepEqual([await as("ada"), await as("bob"), await as("ada")], [1, 2, 1]);
  });

  test(`${name} compares nothing else about the caller`, async () => {
    await using w = await start({}, (_, ctx) => ctx.metadata.get("region"));
    const from = (region) => w.shop.run(1, { ...K, metadata: { region } });
    assert.deepEqual([await from("east"), await from("west")], ["east", "east"]);
  });

  test(`${name} fails the start unless it says who the caller is, and names the line to add`, async () => {
    await using world = new AuthWorld();
    const shop = shopWith({ interceptors: [create({ ttl: 1 })] });
    await assert.rejects(world.serve((service) => service.handle(shop, { run() {} })), {
      name: "TypeError",
      message: new RegExp(`"shop": member "run": ${name}\\(\\) must say who .* (by|compare): \\(ctx\\) => `),
    });
  });

  test(`${name} repeats the HTTP status that a handler chose, with its headers`, async () => {
    const options = { http: "POST /orders", interceptors: [create({ ttl: 60_000, by: () => "all" })] };
    await using w = await twoNodes(options, ({ status }, ctx, run) => {
      ctx.setHttpStatus(status);
      ctx.setHeader({ location: `/orders/${run}` });
    }, { nodes: 1, members: ["run"] });
    await using gateway = await testGateway({ mesh: w.mesh, clock: w.clock });
    for (const [status, run] of [[201, 1], [201, 1], [303, 2], [303, 2]]) {
      const headers = { "content-type": "application/json", "idempotency-key": String(status) };
      const init = { method: "POST", headers, body: JSON.stringify({ status }) };
      const response = await gateway.fetch(new Request("http://127.0.0.1/orders", init));
      assert.deepEqual([response.status, response.headers.get("location")], [status, `/orders/${run}`]);
    }
  });

  test(`${name} refuses an input that it cannot compare`, async () => {
    const inputs = { symbol: Symbol("a"), stream: (async function* () {})() };
    const replace = (next) => (call) => next(Object.assign(call, { input: inputs[call.input] }));
    await using w = await twoNodes({ interceptors: [replace, create({ ttl: 1, by: () => "all" })] }, count, {
      nodes: 1,
    });
    assert.equal(await statusOf(w.shop.run("symbol", K)), "internal");
    assert.equal(await statusOf(w.shop.run("stream", K)), "unimplemented");
    assert.deepEqual(w.runs, []);
  });
}

test("only quotes around a whole idempotency key are removed, and an empty key is refused", async () => {
  await using w = await twoNodes({ interceptors: [once({ compare: () => "anyone" })] }, count, {
    forward: ["x-tenant"],
  });
  const results = [];
  for (const idempotencyKey of ["ab", '"ab"', 'a"b"', '"a"b']) {
    results.push(await w.shop.run(1, { idempotencyKey }));
  }
  assert.deepEqual(results, [1, 1, 2, 3]);
  await assert.rejects(w.shop.run(1, { idempotencyKey: '""' }), {
    status: "invalid_argument",
    id: "muon.once",
  });
});

test("a service with once cannot forward the idempotency key among other metadata", async () => {
  await using world = new AuthWorld();
  const shop = shopWith({ interceptors: [once({ compare: () => "anyone" })] }, {
    forward: ["x-tenant", "idempotency-key"],
  });
  await assert.rejects(world.serve((service) => service.handle(shop, { run() {} })), /in forward/);
});

test("a service keeps its own metadata, subscriptions and resources beside those of once and cached", async () => {
  await using world = new AuthWorld();
  const method = (member, interceptor) =>
    shopWith({ interceptors: [interceptor], metadata: { team: "a" } }, { members: [member] }).endpoints[0];
  const shop = shopWith({}, {
    endpoints: [
      method("buy", once({ by: () => "all" })),
      method("list", cached({ ttl: 1_000, by: () => "everyone" })),
      method(
        "price",
        cached({
          ttl: 1_000,
          by: () => "everyone",
          in: "store",
          invalidatedBy: ["changed", { name: "changed" }],
        }),
      ),
    ],
    subscriptions: [{ topic: "sold", member: "sold", everyNode: true }],
    uses: [{ name: "till", open() {} }],
  });
  const sold = [];
  const methods = { buy() {}, list() {}, price() {}, sold: (event) => void sold.push(event) };
  const service = await world.serve((one) => one.handle(shop, methods));
  const { uses, subscriptions } = await service.call("shop", "Debug.Describe");
  assert.deepEqual(uses, ["till", "idempotency keys", "cache of Shop.List", "cache of Shop.Price"]);
  assert.deepEqual(subscriptions.map(({ topic }) => topic), ["sold", "changed"]);
  const [{ endpoints }] = await service.registry.getService("shop");
  const { metadata } = endpoints.find(({ name }) => name === "Shop.Buy");
  assert.deepEqual([metadata.team, metadata["idempotency-key"]], ["a", "true"]);
  await service.publish("sold", "tea");
  await elapse(world.clock, 1);
  assert.deepEqual(sold, ["tea"]);
});

test("an event drops the responses of only those methods that name its topic", async () => {
  const endpoints = ["run", "other"].flatMap((member) =>
    shopWith({ interceptors: [cached({ ttl: 60_000, by: () => "everyone", invalidatedBy: [member] })] }, {
      members: [member],
    })
      .endpoints
  );
  await using w = await twoNodes({}, count, { nodes: 1, endpoints });
  const both = async () => [await w.shop.run(), await w.shop.other()];
  assert.deepEqual(await both(), [1, 2]);
  await w.mesh.publish("run", {});
  await elapse(w.clock, 1);
  assert.deepEqual(await both(), [3, 2]);
});
