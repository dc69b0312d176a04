import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../../mod.ts";
import { simulate } from "../../../testing.ts";

test("a record has a realm, unless its advertised address may be a load balancer", async () => {
  await simulate(async (sim) => {
    const realmOf = (name, options) =>
      sim.spawn(name, async (system) => {
        await using service = createService({ name, system, log: SILENT, ...options });
        await service.start();
        return (await service.registry.getService(name))[0].nodes[0].metadata.muon_realm;
      }).result;
    assert.match(await realmOf("direct", {}), /^~\w{16}$/);
    assert.equal(await realmOf("balanced", { advertise: "127.0.0.1:9000" }), undefined);
  }, { seeds: 1 });
});
