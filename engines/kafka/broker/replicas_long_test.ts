/** Topics of events with one replica, on a cluster of three nodes whose default is one replica. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { SILENT, system } from "../../../mod.ts";
import { DataRisks } from "../../../runtime/base/system/data_risks.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { kafka } from "../../../tools/servers/kafka.ts";
import { freePorts, startServer } from "../../../tools/servers/server.ts";
import { administer, open } from "../test_support/brokers.ts";

test("one replica is refused while the topic is empty, and is reported afterwards", {
  skip: without("kafka"),
  timeout: 300_000,
}, async () => {
  await using nodes = new AsyncDisposableStack();
  const [ports, controllers] = [await freePorts(3), await freePorts(3)];
  const kind = kafka({
    controllers,
    properties: () => ["default.replication.factor=1", "min.insync.replicas=1"],
  });
  const [{ address }] = await Promise.all(
    ports.map(async (port, at) =>
      nodes.use(await startServer("kafka", { kind, ports: [port, controllers[at]] }))
    ),
  );
  const message = { id: "1", header: {}, body: new Uint8Array(1) };
  await administer(
    address,
    (admin) => admin.createTopics({ topics: ["single"], partitions: 1, replicas: 1 }),
  );
  await using dataRisks = new DataRisks((await system()).clock, SILENT);
  await using broker = await open(`${address}?partitions=1`, { dataRisks });
  await broker.publish("new", message);

  const refusal = { status: "failed_precondition", message: /"single" has one replica.*=kafka-broker/ };
  await assert.rejects(broker.publish("single", message), refusal);
  await assert.rejects(broker.subscribe("single", () => {}, { queue: "mails" }), refusal);
  assert.deepEqual(dataRisks.byPart, {});

  await using accepting = await open(`${address}?replicas=1`);
  await accepting.publish("single", message);
  await broker.publish("single", message);
  await until(() => /"single" has one replica/.test(dataRisks.byPart["kafka-broker"]));
});
