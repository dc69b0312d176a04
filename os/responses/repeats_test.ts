/** Which repeated calls `once` takes for those of the first caller. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../plugin.ts";
import { statusOf } from "../../tests/support/worlds/auth_world.ts";
import { twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { stores } from "../kv/stores.ts";
import { once } from "../mod.ts";
import { decodeStoredValue, encodeStoredValue } from "./internal/response.ts";

/** Starts two nodes that take `by` and `compare` from the metadata. `send` returns the run, or the error's status. */
async function shopOf({ handler = (_input, _ctx, run) => run, ...method } = {}) {
  const by = (ctx) => ctx.metadata.get("user");
  const compare = (ctx) => Promise.resolve(ctx.metadata.get("tenant"));
  const w = await twoNodes({ interceptors: [once({ by, compare, ttl: 60_000 })], ...method }, handler);
  const call = (metadata = {}, input = 1) => w.shop.run(input, { idempotencyKey: "k", metadata });
  async function changeEntry(change) {
    const store = w.mesh.use(stores).of("muon.once");
    const [{ key, value }] = await Array.fromAsync(store.list("muon.once/"));
    await store.use((kv) => kv.commit([{ key, value: encodeStoredValue(change(decodeStoredValue(value))) }]));
  }
  return { ...w, call, changeEntry, send: (...args) => call(...args).catch(({ status }) => status) };
}

for (
  const [first, repeat, expected] of [
    [{ user: "ada" }, { user: "ada" }, 1],
    [{ user: "ada" }, { user: "ada", tenant: "a" }, 1],
    [{ user: "ada", tenant: "a" }, { user: "ada" }, 1],
    [{ user: "ada", tenant: "a" }, { user: "ada", tenant: "b" }, "invalid_argument"],
    [{ tenant: "a" }, { tenant: "a", cookie: "new" }, 1],
    [{ tenant: "a" }, { tenant: "b" }, "invalid_argument"],
    [{ tenant: "a" }, {}, "aborted"],
    [{}, { tenant: "a" }, "aborted"],
    [{}, {}, "aborted"],
    [{ "muon-account": "ada" }, { "muon-account": "ada" }, "aborted"],
  ]
) {
  test(`after ${JSON.stringify(first)}, ${JSON.stringify(repeat)} gets ${expected}, and runs nothing`, async () => {
    for (const idempotent of [false, true]) {
      await using shop = await shopOf({ idempotent });
      assert.deepEqual([await shop.send(first), await shop.send(repeat), shop.runs.length], [1, expected, 1]);
    }
  });
}

test("an unknown caller learns the cure, but nothing of the first call, and keeps the key from expiring", async () => {
  for (const handler of [() => "secret", () => undefined.x]) {
    await using shop = await shopOf({ handler });
    await shop.send();
    for (const _repeat of [1, 2, 3]) {
      await shop.clock.advance(59_000);
      await assert.rejects(shop.call(), {
        status: "aborted",
        detail: /by or compare of once\(\) must return/,
      });
    }
    assert.equal(await shop.send({}, 2), "invalid_argument");
    assert.equal(shop.runs.length, 1);
  }
});

test("a repeat waits for a running call before its caller is compared", async () => {
  for (
    const [repeat, expected] of [[{ tenant: "a" }, 1], [{ tenant: "b" }, "invalid_argument"], [{}, "aborted"]]
  ) {
    await using shop = await shopOf({ handler: (_, __, run) => sleep(shop.clock, 100).then(() => run) });
    const first = shop.send({ tenant: "a" });
    await shop.clock.advance(10);
    const second = shop.send(repeat);
    await shop.clock.advance(1_000);
    assert.deepEqual([await first, await second, shop.runs.length], [1, expected, 1]);
  }
});

test("an entry that has request in place of input is compared by that", async () => {
  await using shop = await shopOf();
  await shop.send({ user: "ada" });
  await shop.changeEntry(({ input, ...rest }) => ({ request: input, ...rest }));
  assert.deepEqual([await shop.send({ user: "ada" }), await shop.send({ user: "ada" }, 2)], [
    1,
    "invalid_argument",
  ]);
});

test("an entry with both request and input is compared by input", async () => {
  await using shop = await shopOf();
  await shop.send({ tenant: "a" });
  await shop.changeEntry((entry) => ({ ...entry, request: "with metadata", varies: { fields: [] } }));
  assert.equal(await shop.send({ tenant: "a" }), 1);
});

test("compare must be a function that returns a text", async () => {
  assert.throws(() => once({ compare: ["user"] }), /once: compare must be a function/);
  await using shop = await twoNodes({ interceptors: [once({ compare: () => ({}) })] }, () => {});
  assert.equal(await statusOf(shop.shop.run(1, { idempotencyKey: "k" })), "internal");
  assert.equal(shop.world.logged(/compare must return a text/).length, 1);
  assert.deepEqual(shop.runs, []);
});
