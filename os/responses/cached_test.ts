import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { MuonError, SILENT, topic } from "../../mod.ts";
import { createMemoryBroker } from "../../runtime/broker/memory/memory.ts";
import { createVirtualSystem } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { AuthWorld, bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { shopWith, storeWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { accountOf, allow, auth, cached } from "../mod.ts";

const changed = topic("price.changed", z.string());
const count = (_input, _ctx, run) => run;
const WEAK = { steps: 1, evicts: true, list: false, watch: false, conditional: false };

for (
  const [name, place, process] of [["memory", "memory"], ["a store", "store"], [
    "a weak store",
    "store",
    storeWith(WEAK),
  ]]
) {
  describe(`in ${name}`, () => {
    const start = (handler, { options = {}, before = [], nodes = 1 } = {}) => {
      const cache = cached({
        ttl: 60_000,
        by: () => "everyone",
        in: place,
        invalidatedBy: [changed],
        ...options,
      });
      return twoNodes({ interceptors: [...before, cache] }, handler, { nodes, process });
    };

    test("keeps a response for each method and input, until its ttl", async () => {
      await using w = await start(count);
      const all = async () => [await w.shop.run(1), await w.shop.run("1"), await w.shop.other(1)];
      assert.deepEqual(await all(), [1, 2, 3]);
      await w.clock.advance(59_999);
      assert.deepEqual(await all(), [1, 2, 3]);
      await w.clock.advance(1);
      assert.deepEqual(await all(), [4, 5, 6]);
    });

    test("a change of a response does not reach the cache, and types and headers stay", async () => {
      const make = () => ({ at: new Date(1), id: 1n, bytes: new Uint8Array(10_000), list: [] });
      const changing = (next) => async (call) => {
        const output = await next(call);
        assert.deepEqual({ ...output, bytes: new Uint8Array(output.bytes) }, make());
        output.bytes[0]++;
        output.list.push(1);
        return output;
      };
      await using w = await start((_, ctx) => (ctx.setHeader({ etag: "a" }), make()), { before: [changing] });
      await Promise.all([w.shop.run(), w.shop.run(), w.shop.run()]);
      await w.shop.run();
      assert.equal((await w.shop.run().header).get("etag"), "a");
      assert.equal(w.runs.length, 1);
    });

    test("concurrent misses share one load and its error, which is not kept", async () => {
      let gate = Promise.withResolvers();
      await using w = await start(() => gate.promise);
      const calls = () => Promise.all([1, 2, 3].map(() => statusOf(w.shop.run())));
      const failing = calls();
      await w.clock.advance(1);
      gate.reject(new MuonError("not_found", "none"));
      assert.deepEqual(await failing, ["not_found", "not_found", "not_found"]);
      gate = Promise.withResolvers();
      const working = calls();
      await w.clock.advance(1);
      gate.resolve();
      assert.deepEqual([await working, w.runs.length], [["ok", "ok", "ok"], 2]);
    });

    test("a caller that gives up fails no other, and what its load returns is not kept", async () => {
      for (const how of ["canceled", "deadline_exceeded"]) {
        const gate = Promise.withResolvers();
        await using w = await start((_, __, run) => run === 1 ? gate.promise : "whole");
        const caller = new AbortController();
        const first = statusOf(w.shop.run(1, { signal: caller.signal, timeout: 100 }));
        await w.clock.advance(1);
        const others = Promise.all([w.shop.run(1), w.shop.run(1)]);
        await w.clock.advance(1);
        if (how === "canceled") caller.abort();
        else await w.clock.advance(100);
        assert.deepEqual([await first, await others], [how, ["whole", "whole"]]);
        gate.resolve("a part");
        await w.clock.advance(1);
        assert.deepEqual([await w.shop.run(1), w.runs.length], ["whole", 2]);
      }
    });

    test("an event drops the responses on every node", async () => {
      let price = 1;
      await using w = await start(() => price, { nodes: 2 });
      const all =
        async () => [await w.shop.run(), await w.shop.run(), await w.shop.run(), await w.shop.run()];
      await all();
      price = 2;
      assert.deepEqual([await all(), w.runs.splice(0).length], [[1, 1, 1, 1], 2]);
      await w.mesh.publish(changed, "tea");
      await w.clock.advance(1);
      assert.deepEqual([await all(), w.runs.length], [[2, 2, 2, 2], place === "store" ? 1 : 2]);
    });

    test("a load that races an invalidation is neither joined nor served", async () => {
      const gate = Promise.withResolvers();
      await using w = await start((_, __, run) => run === 1 ? gate.promise : "new");
      const racing = w.shop.run();
      await w.clock.advance(1);
      await w.mesh.publish(changed, "tea");
      await w.clock.advance(1);
      assert.equal(await w.shop.run(), "new");
      gate.resolve("old");
      assert.deepEqual([await racing, await w.shop.run()], ["old", "new"]);
    });

    test("a response that is too large, or sets a cookie, is not kept", async () => {
      await using w = await start((input, ctx, run) => {
        if (input === "large") return "a".repeat(1_000);
        ctx.setHeader({ "set-cookie": `session=${run}` });
      }, { options: { maxBytes: 1_000 } });
      const headers = await Promise.all([w.shop.run().header, w.shop.run().header]);
      assert.deepEqual(headers.map((header) => header.get("set-cookie")).sort(), ["session=1", "session=2"]);
      await w.shop.run("large");
      await w.shop.run("large");
      assert.equal(w.runs.length, 4);
    });
  });
}

test("no caller gets another's response, unless by says so, and a hit passes the guard", async () => {
  for (const [by, expected] of [[(ctx) => accountOf(ctx).id, [1, 2, 1]], [() => "everyone", [1, 1, 1]]]) {
    await using w = await twoNodes({ interceptors: [allow("read"), cached({ ttl: 60_000, by })] }, count, {
      nodes: 1,
    });
    const as = async (id, scopes = ["read"]) => bearer(await w.mesh.use(auth).issue({ id, scopes }));
    const [ada, bob] = [await as("ada"), await as("bob")];
    const seen = [await w.shop.run(1, ada), await w.shop.run(1, bob), await w.shop.run(1, ada)];
    assert.deepEqual(seen, expected);
    assert.equal(await statusOf(w.shop.run(1, await as("ada", []))), "permission_denied");
    assert.equal(await statusOf(w.shop.run(1)), "unauthenticated");
  }
});

test("if by returns undefined, each call runs the handler, and nothing is stored", async () => {
  const operations = [];
  const process = storeWith({}, (name, work) => (operations.push(name), work()));
  const interceptors = [cached({ ttl: 60_000, in: "store", by: (ctx) => ctx.metadata.get("user") })];
  await using w = await twoNodes({ interceptors }, count, { nodes: 1, process });
  operations.length = 0;
  assert.deepEqual([await Promise.all([w.shop.run(1), w.shop.run(1)]), await w.shop.run(1)], [[1, 2], 3]);
  assert.deepEqual(operations, []);
  const asAda = () => w.shop.run(1, { metadata: { user: "ada" } });
  assert.deepEqual([await asAda(), await asAda(), await w.shop.run(1)], [4, 4, 5]);
});

test("a range and a 304 are not kept, even for everyone", async () => {
  const interceptors = [cached({ ttl: 60_000, by: () => "everyone" })];
  await using w = await twoNodes({ interceptors }, (status, ctx) => ctx.setHttpStatus(status), { nodes: 1 });
  for (const status of [200, 200, 206, 206, 304, 304]) await w.shop.run(status);
  assert.deepEqual(w.runs, [200, 206, 206, 304, 304]);
});

test("in memory, the least recently used response makes room", async () => {
  const options = { interceptors: [cached({ ttl: 60_000, by: () => "everyone", maxBytes: 3_000 })] };
  await using w = await twoNodes(options, () => "a".repeat(1_000), { nodes: 1 });
  for (const input of ["a", "b", "a", "c", "a", "b"]) await w.shop.run(input);
  assert.deepEqual(w.runs, ["a", "b", "c", "b"]);
});

test("while the store fails or hangs, calls run the handler, and the log has one line", async () => {
  let fault;
  const process = storeWith({}, (_, work) => fault?.() ?? work());
  await using w = await twoNodes(
    { interceptors: [cached({ ttl: 60_000, by: () => "everyone", in: "store" })] },
    count,
    {
      nodes: 1,
      process,
    },
  );
  await w.shop.run();
  fault = () => Promise.reject(new MuonError("unavailable", "away"));
  assert.equal(await w.shop.run(), 2);
  fault = () => new Promise(() => {});
  const call = w.shop.run();
  await w.clock.advance(1_100);
  assert.equal(await call, 3);
  assert.equal(w.world.logged(/cache cannot be read/).length, 1);
  fault = undefined;
  assert.equal(await w.shop.run(), 1);
});

test("streams, a guard after the cache, and wrong options are refused", async () => {
  await using world = new AuthWorld();
  const start = (options) => world.serve((service) => service.handle(shopWith(options), { async *run() {} }));
  const cache = cached({ ttl: 1, by: () => "everyone" });
  await assert.rejects(
    start({ interceptors: [cache], kind: "server" }),
    /"run": cached\(\) does not work with streams/,
  );
  await assert.rejects(start({ interceptors: [cache, allow("*")] }), /"run": cached\(\) must be the last/);
  // Without a kind, only the call shows that it is a stream.
  await start({ interceptors: [cache] });
  assert.equal(await statusOf((await world.mesh()).call("shop", "Shop.Run")), "unimplemented");
  assert.throws(() => cached(), /ttl must be/);
  assert.throws(() => cached(30_000), /must be an object/);
  assert.throws(() => cached({ ttl: 1, by: () => "everyone", in: "redis" }), /"memory" or "store"/);
  assert.throws(() => cached({ ttl: 1, by: () => "everyone", invalidatedBy: changed }), /array of topics/);
  assert.throws(() => cached({ ttl: 1, by: () => "everyone", invalidatedBy: [undefined] }), /Topic name/);
});

test("no response outlives an event that was published before a node had subscribed", async () => {
  for (const place of ["memory", "store"]) {
    await using world = new AuthWorld();
    const mesh = await world.mesh();
    let [price, runs] = [1, 0];
    const shop = shopWith({
      interceptors: [cached({ ttl: 60_000, by: () => "everyone", in: place, invalidatedBy: [changed] })],
    });
    const add = (service) => service.handle(shop, { run: () => (runs++, price) });
    const change = () => (price++, mesh.publish(changed, "tea"));
    const first = await world.serve(add);
    await mesh.call("shop", "Shop.Run");
    await first.stop();
    await change();

    const slow = Promise.withResolvers();
    const broker = world.own(
      createMemoryBroker({ system: createVirtualSystem({ clock: world.clock }), log: SILENT }),
    );
    const subscribe = broker.subscribe.bind(broker);
    broker.subscribe = (...given) => slow.promise.then(() => subscribe(...given));
    let node;
    const starting = world.serve((service) => node = add(service), { broker });
    await until(() => node.address !== undefined);
    const ask = () => mesh.call("shop", "Shop.Run", undefined, { address: node.address });
    const early = await ask();
    await change();
    slow.resolve();
    await starting;
    assert.deepEqual([early, ...await Promise.all([ask(), ask()]), await ask(), runs], [2, 3, 3, 3, 3]);
  }
});
