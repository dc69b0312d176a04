/** Who publishes the events that an edge writes to a store. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Method, Service } from "../../edge/mod.ts";
import { SILENT } from "../../mod.ts";
import { VirtualClock } from "../../testing.ts";
import { until } from "../../testing/conformance/real_time.ts";
import { inKv } from "../../tests/support/outbox/storages.ts";
import { edgeSystem } from "../../tests/support/worlds/edge_system.ts";
import "../../tools/test/without_runner.ts";
import { event, kv } from "../mod.ts";
import { openEdge } from "../../tests/support/edge.ts";

const notes = kv("notes", z.string());

@Service("shop")
class Shop {
  @Method({ http: "GET /note" })
  async note(_, ctx) {
    await ctx.use(notes).set("a", "b", { publish: event("noted", 1) });
  }
}

test("an edge leaves the events in muon.kv to muon os, and publishes those in a store of its own", async () => {
  await using system = await edgeSystem({ parts: ["auth", "discovery", "event", "kv"] });
  let heard = 0;
  await system.process((service) => service.subscribe("noted", () => void heard++, { queue: "q" }));
  const { plugins } = inKv(new VirtualClock()).options;
  const publications = [];
  for (const store of ["muon", "kept:"]) {
    const site = await system.deploy(openEdge(Shop, { log: SILENT, plugins }), { MICRO_KV: store });
    const response = await fetch(`${site.url}/note`);
    assert.ok(response.ok, await response.text());
    await site.idle();
    publications.push(system.paths.filter((path) => path.endsWith("Publish")).length);
  }
  assert.deepEqual(publications, [0, 1]);
  await until(() => heard === 2);
});
