import assert from "node:assert/strict";
import { test } from "node:test";
import { createService, SILENT } from "../../../mod.ts";
import { createVirtualSystem, inMemory, VirtualClock } from "../../../testing.ts";
import { createMemoryBroker } from "../../broker/memory/memory.ts";
import { sleep } from "../../base/system/clock.ts";

/** Starts a service on a broker that takes 3 s for a subscription, and lets 3 s pass. */
async function start(topics) {
  const clock = new VirtualClock();
  const system = createVirtualSystem({ clock });
  const broker = createMemoryBroker({ system });
  const subscribe = broker.subscribe.bind(broker);
  const asked = Promise.withResolvers();
  const made = [];
  broker.subscribe = async (topic, ...rest) => {
    asked.resolve();
    if (topic === "denied") throw new Error("denied");
    await sleep(clock, 3_000);
    made.push(subscribe(topic, ...rest));
    return await made.at(-1);
  };
  const service = createService({ ...inMemory(), name: "shop", broker, system, log: SILENT });
  for (const topic of topics) service.subscribe(topic, () => {}, { everyNode: true });
  const started = service.start().catch((error) => error);
  await asked.promise;
  await clock.advance(3_000);
  return { service, started, made: await Promise.all(made) };
}

test("a service joins all its queues at the same time", async () => {
  const { service, started, made } = await start(["a", "b", "c"]);
  assert.equal(made.length, 3);
  await started;
  await service.stop();
});

test("if one subscription is refused, the start fails and closes the others", async () => {
  const { started, made } = await start(["a", "denied", "c"]);
  assert.match((await started).message, /denied/);
  assert.deepEqual(await Promise.all(made.map(({ closed }) => closed)), [undefined, undefined]);
});
