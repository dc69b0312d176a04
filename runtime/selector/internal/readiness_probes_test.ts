/** Which nodes of a fixed list a selector asks for their readiness, and what it makes of their responses. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { registryThat, within, world } from "../../../tests/support/worlds/service_world.ts";
import { MuonError, type Status } from "../../base/model/errors.ts";
import { createSelector, probeReadiness } from "../registry_selector.ts";

const ok = () => ({ status: "ok" });
const fails = (status: Status) => () => Promise.reject(new MuonError(status, "no"));

/** Lists nodes that respond as given. */
async function listing(
  responses: Record<string, () => unknown>,
  { metadata = { muon: "muon.v1" } as Record<string, string>, subset = 20 } = {},
) {
  const { system, clock, registry } = world();
  const nodes = Object.keys(responses).map((id) => ({ id, address: `${id}:1`, metadata }));
  await registry.register({ name: "s", version: "", metadata: {}, endpoints: [], nodes }, { ttl: 600_000 });
  const selector = createSelector({ system, subset, registry: registryThat(registry, { readOnly: true }) });
  const asked: string[] = [];
  probeReadiness(selector, async ({ node: { id } }) => {
    asked.push(id);
    return await responses[id]!();
  });
  await within(clock, selector.ready("s")!, 500);
  const unready = () => selector.candidates("s").map(({ unready }) => unready);
  return { clock, selector, asked, unready, [Symbol.asyncDispose]: () => selector[Symbol.asyncDispose]() };
}

test("a silent node holds up no call and is asked once, and a node of another kind counts as ready", async () => {
  await using list = await listing({
    a: () => new Promise(() => {}),
    b: fails("unavailable"),
    c: () => ({ status: "starting" }),
    d: fails("unimplemented"),
    e: () => null,
  });
  assert.deepEqual(list.unready(), ["no response", "no response", "starting", undefined, undefined]);
  await list.clock.advance(2_000);
  assert.equal(list.asked.join(""), "abcde" + "bce" + "bce");
});

test("an overloaded node stays as it was", async () => {
  const responses: Record<string, () => unknown> = { a: ok, b: () => ({ unready: { disk: "full" } }) };
  await using list = await listing(responses);
  responses.a = fails("resource_exhausted");
  responses.b = fails("resource_exhausted");
  await list.clock.advance(2_000);
  assert.deepEqual(list.unready(), [undefined, "disk"]);
});

test("after the first round only the subset is asked, and no node after the selector has closed", async () => {
  await using list = await listing({ a: ok, b: ok, c: ok, d: ok }, { subset: 2 });
  await list.clock.advance(3_000);
  await list.selector[Symbol.asyncDispose]();
  await list.clock.advance(3_000);
  assert.equal(list.asked.length, 4 + 3 * 2);
});

test("an only node, nodes of other protocols, and nodes that write their own records are not asked", async () => {
  await using only = await listing({ a: ok });
  await using grpc = await listing({ a: ok, b: ok }, { metadata: { protocol: "grpc" } });
  await using own = await listing({ a: ok, b: ok }, { metadata: { muon: "muon.v1", registry: "consul" } });
  assert.deepEqual([only.asked, grpc.asked, own.asked], [[], [], []]);
});
