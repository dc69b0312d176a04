import assert from "node:assert/strict";
import { test } from "node:test";
import { pickContext, record } from "../../../testing/conformance/selector.ts";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { ScriptedRegistry } from "../../../tests/support/fakes/scripted_registry.ts";
import { MuonError } from "../../base/model/errors.ts";
import { SILENT } from "../../base/log/log.ts";
import { below, seeded } from "../../base/system/random.ts";
import { byVersion } from "../filters.ts";
import { createSelector } from "../registry_selector.ts";
import type { Decision, PickContext } from "../selector.ts";

async function start(...ids: string[]) {
  const clock = new VirtualClock();
  const registry = new ScriptedRegistry();
  const selector = createSelector({
    registry,
    system: { clock, random: seeded(1) },
    log: SILENT,
    strategy: "roundrobin",
    ejection: { consecutiveFailures: 1 },
    subset: false,
  });
  const ready = selector.ready("greeter");
  registry.last.push({ type: "sync", services: ids.map((id) => record("1", id)) });
  await ready;
  const pick = (call: Partial<PickContext> = {}) => {
    let decision!: Decision;
    const explain = (given: Decision) => decision = given;
    const picked = selector.pick(pickContext("greeter", { sharesDecision: true, ...call, explain }));
    return { picked, decision };
  };
  return { clock, registry, selector, pick };
}

test("equal picks share their record, but only if the caller allows it", async () => {
  const { pick } = await start("a");
  const { decision } = pick();
  assert.equal(pick().decision, decision);
  assert.notEqual(pick({ sharesDecision: undefined }).decision, decision);
});

test("records are kept for at most 64 nodes", async () => {
  const ids = Array.from({ length: 70 }, (_, number) => `node-${number}`);
  const { pick } = await start(...ids);
  assert.equal(new Set([...ids, ...ids].map(() => pick().decision)).size, 70 + 6);
});

test("a shared record equals a new one while nodes, their health and the registry change", async () => {
  const { clock, registry, selector, pick } = await start("a", "b", "c");
  const random = seeded(2);
  let excluded = "a";
  const calls: Partial<PickContext>[] = [
    {},
    { strategy: "random" },
    { strategy: "leastconn" },
    { endpoint: "Greeter.Other" },
    { ejection: false },
    { tried: ["a"] },
    { filters: [byVersion("1")] },
    { filters: [{ name: "changing", keep: ({ node }) => node.id !== excluded }] },
  ];
  const seen = { records: new Set<Decision>(), ejected: 0, away: 0 };
  for (let step = 0; step < 6_000; step++) {
    const call = calls[below(random, calls.length)]!;
    const expected = selector.explain(pickContext("greeter", call));
    const { picked, decision } = pick(call);
    assert.deepEqual(decision, { ...expected, picked: picked.candidate.node.id }, `step ${step}`);
    seen.records.add(decision);
    if (decision.registryAway > 0) seen.away++;
    if (decision.nodes.some(({ ejectedFor }) => ejectedFor)) seen.ejected++;
    picked.done({
      duration: 1,
      error: step % 700 === 300 ? new MuonError("unavailable", "down") : undefined,
    });
    excluded = "abc"[below(random, 3)]!;
    if (step % 1_000 === 500) registry.last.end(registry.down = new Error("connection lost"));
    if (step % 1_000 === 520) registry.down = undefined;
    if (step % 100 === 0) {
      const services = [...["a", "b", "c"].map((id) => record("1", id)), record("2", `new-${step}`)];
      registry.last.push({ type: "sync", services });
    }
    await clock.advance(200);
  }
  assert.ok(seen.ejected > 0 && seen.away > 0 && seen.records.size < 5_000, "each state was reached");
});
