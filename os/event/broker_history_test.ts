import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, SILENT, system } from "../../mod.ts";
import { BROKER_ABILITIES } from "../../runtime/broker/internal/abilities.ts";
import { createBroker } from "../../runtime/broker/create_broker.ts";
import { messageOf } from "../../testing/conformance/broker.ts";
import { BrokerHistory } from "./broker_history.ts";

for (const [partitioned, found, read] of [[false, [10], 2], [true, [10, 20], 4]]) {
  test(`a search until a time reads ${partitioned ? "all partitions to their end" : "one log no further"}`, async () => {
    let count = 0;
    const broker = createBroker({
      name: "stored",
      can: { ...BROKER_ABILITIES.kafka, pause: false, partitioned },
      async *read() {
        for (const time of [10, 30, 20, 40]) {
          yield { position: `${++count}`, time, message: messageOf("1", `${time}`) };
        }
      },
      [Symbol.asyncDispose]: () => Promise.resolve(),
    }, { system: await system() });
    await using mesh = await connect({ registry: "memory", transport: "memory", broker, log: SILENT });
    const records = await Array.fromAsync(
      new BrokerHistory(mesh, { wall: Date.now }).search({ topic: "t", until: 30 }),
    );
    assert.deepEqual([records.map(({ event }) => event), count], [found, read]);
    assert.throws(() => mesh.read("t", { until: "noon" }), /until must be a time/);
  });
}
