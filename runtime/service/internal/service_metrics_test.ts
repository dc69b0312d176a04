import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";
import { createMemoryBroker } from "../../broker/memory/memory.ts";
import { StoredDeadLetters } from "../../broker/internal/stored_letters.ts";

test("muon_dead_letters follows the server, and keeps its value while the server fails or is silent", async () => {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  let respond;
  const store = { size: 0, refreshSize: async () => void (store.size = await respond()) };
  const broker = Object.assign(createMemoryBroker({ system }), {
    deadLetters: new StoredDeadLetters(store, system.clock),
  });
  await using service = createService({ ...inMemory(), name: "shop", broker, system, log: SILENT })
    .subscribe("t", () => {}, { everyNode: true });
  await service.start();
  const shown = [];
  for (respond of [() => 7, () => Promise.reject(new Error("down")), () => 0, () => new Promise(() => {})]) {
    const scrape = service.metrics();
    await clock.advance(1_000);
    shown.push(/^muon_dead_letters (.*)/m.exec(await scrape)[1]);
  }
  assert.deepEqual(shown, ["7", "7", "0", "0"]);
});
