/** The warnings of a subscription reach the log, the probes, the metrics and the commands. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { createMemoryBroker } from "../../runtime/broker/memory/memory.ts";
import { lineLogger } from "../../runtime/base/log/log.ts";
import { createVirtualSystem } from "../../testing.ts";
import { VirtualCluster } from "../../tests/support/worlds/virtual_cluster.ts";

test("a warning fails the health checks while it lasts, and leaves the node ready", async () => {
  await using cluster = new VirtualCluster();
  const broker = createMemoryBroker({ system: createVirtualSystem({ clock: cluster.clock }) });
  const subscribe = broker.subscribe.bind(broker);
  const warnings = ["grant WRITE at amqp://ada:secret@mq"];
  broker.subscribe = async (...what) => Object.assign(await subscribe(...what), { warnings });
  const lines = [];
  const log = lineLogger((line) => lines.push(line), { time: false });
  const service = await cluster.start((one) => one.subscribe("t", () => {}, { everyNode: true }), {
    name: "shop",
    broker,
    log,
  });
  const get = (path) => cluster.network.fetch(new Request(`http://${service.address}${path}`));
  await cluster.clock.advance(10_000);

  const shown = { "subscription to t": "grant WRITE at amqp://ada:[redacted]@mq" };
  assert.deepEqual(await (await get("/readyz")).json(), { status: "ready", warnings: shown });
  assert.deepEqual(await service.call("shop", "Debug.Ready", {}), { failing: shown });
  assert.match(await (await get("/metrics")).text(), /^muon_subscription_warnings{.*} 1$/m);
  for (const command of ["health", "health --json", "doctor"]) {
    const { out, code } = await cluster.muon(command);
    assert.match(out, /needs attention[^]*grant WRITE/);
    assert.deepEqual([code, /not ready/.test(out)], [1, false]);
  }

  warnings.pop();
  await cluster.clock.advance(10_000);
  assert.equal((await cluster.muon("health")).code, 0);
  assert.deepEqual(lines.join().match(/needs attention|in order again/g), [
    "needs attention",
    "in order again",
  ]);
});
