/** What `once` and `cached` keep in a store, where other releases read it, and what an operator sees of that. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { elapse } from "../../tests/support/elapse.ts";
import { debugAsOwner } from "../../tests/support/owner_debug.ts";
import { bearer, statusOf } from "../../tests/support/worlds/auth_world.ts";
import { storeWith, twoNodes } from "../../tests/support/worlds/shortcuts.ts";
import { stores } from "../kv/stores.ts";
import { allowAnyone, auth, cached, once } from "../mod.ts";
import { decodeStoredValue } from "./internal/response.ts";

const K = { idempotencyKey: "k" };
const sha256 = (text) => createHash("sha256").update(text).digest("hex");
const entriesOf = ({ mesh }, bucket) => Array.fromAsync(mesh.use(stores).of(bucket).list(`${bucket}/`));
const inStore = (options) => cached({ ttl: 60_000, by: () => "everyone", in: "store", ...options });

test("once keeps a response under the digest of its owner and key", async () => {
  const by = (ctx) => ctx.metadata.get("user");
  await using w = await twoNodes({ interceptors: [allowAnyone, once({ by })] }, () => "done", { nodes: 1 });
  const token = await w.mesh.use(auth).issue({ id: "ada" });
  for (
    const [metadata, owner] of [
      [{ user: "ada" }, '{"by":"ada"}'],
      [bearer(token).metadata, '{"account":"ada"}'],
      [{ "muon-account": "ada" }, '["ada",undefined]'],
    ]
  ) {
    await w.shop.run("tea", { ...K, metadata });
    const expected = `muon.once/shop/${sha256(`[${owner},"k"]`)}`;
    const entry = (await entriesOf(w, "muon.once")).find(({ key }) => key === expected);
    assert.deepEqual(decodeStoredValue(entry.value), {
      input: sha256('["Shop.Run","tea",undefined]'),
      response: { output: "done", header: [], trailer: [] },
    });
  }
});

test("cached keeps a generation for each method, and below it the responses until their ttl", async () => {
  await using w = await twoNodes({ interceptors: [inStore()] }, () => "done");
  await w.shop.run();
  const [method, response] = await entriesOf(w, "muon.cache");
  assert.equal(method.key, "muon.cache/shop/Shop.Run");
  assert.match(response.key, /^muon\.cache\/shop\/Shop\.Run\/[\da-f]{64}$/);
  const { generation, expires } = decodeStoredValue(response.value);
  assert.deepEqual([{ generation }, expires], [decodeStoredValue(method.value), w.clock.wall() + 60_000]);
  await elapse(w.clock, 60_000);
  assert.deepEqual(await entriesOf(w, "muon.cache"), [method]);
});

for (
  const [bucket, create] of [["muon.once", (options) => once({ by: () => "all", ...options })], [
    "muon.cache",
    inStore,
  ]]
) {
  test(`an entry of ${bucket} may be as large as maxBytes and the store allow, and no larger`, async () => {
    const run = async (options, can) => {
      const process = storeWith(can);
      await using w = await twoNodes({ interceptors: [create(options)] }, () => "a".repeat(500), {
        process,
        nodes: 1,
      });
      await w.shop.run(1, K);
      const isKept = await statusOf(w.shop.run(1, K)) === "ok" && w.runs.length === 1;
      return { isKept, size: (await entriesOf(w, bucket)).at(-1).value.length };
    };
    const { size } = await run({});
    assert.equal((await run({ maxBytes: size }, { maxValue: size })).isKept, true);
    assert.equal((await run({ maxBytes: size - 1 })).isKept, false);
    assert.equal((await run({}, { maxValue: size - 1 })).isKept, false);
  });
}

test("a trace has a span for each use of the store", async () => {
  for (
    const [interceptor, expected] of [
      [once({ compare: () => "anyone" }), ["get muon.once", "set muon.once", "set muon.once"]],
      [inStore({ invalidatedBy: ["changed"] }), ["delete muon.cache", "get muon.cache", "set muon.cache"]],
    ]
  ) {
    await using w = await twoNodes({ interceptors: [interceptor] }, () => {}, { nodes: 1 });
    await w.shop.run(1, { metadata: { traceparent: `00-${"1".repeat(32)}-${"1".repeat(16)}-01` } });
    const [{ spans }] = await debugAsOwner(w.world, "Debug.Recent", { what: ["spans"] });
    assert.deepEqual(
      spans.filter(({ service }) => service === "memory").map(({ endpoint }) => endpoint),
      expected,
    );
  }
});

test("a node reports the store of its idempotency keys", async () => {
  await using w = await twoNodes({ interceptors: [once({ compare: () => "anyone" })] }, () => {}, {
    nodes: 1,
  });
  const [{ resources }] = await debugAsOwner(w.world, "Debug.Resources");
  const { facts } = resources.find(({ name }) => name === "idempotency keys");
  assert.deepEqual(facts, [{ name: "store", value: "memory:" }]);
});
