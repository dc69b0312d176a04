/** A key orders only the events of one topic. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../../mod.ts";
import { simulate } from "../../../testing.ts";

test("a queue that gets keys on several topics warns once", () =>
  simulate(async (sim) => {
    const warnings = [];
    const log = { ...SILENT, warn: (_, fields) => warnings.push(fields), with: () => log };
    const service = await sim.spawn("stock", async (system) => {
      const service = createService({ system, name: "stock", log, broker: "sqlite" });
      for (const topic of ["placed", "canceled", "viewed"]) {
        service.subscribe(topic, () => {}, { queue: "stock" }).subscribe(topic, () => {}, { queue: topic });
      }
      await service.start();
      return service;
    }).result;
    const publish = async (topic, key) => {
      await service.publish(topic, "1", { key });
      await sim.sleep(1_000);
    };
    await publish("placed", "a");
    await publish("placed", "b");
    await publish("viewed");
    assert.deepEqual(warnings, []);
    for (const topic of ["canceled", "canceled", "viewed", "placed"]) await publish(topic, "a");
    assert.deepEqual(warnings, [{ queue: "stock", topics: "placed, canceled" }]);
  }, { seeds: 1 }));
