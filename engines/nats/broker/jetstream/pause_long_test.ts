/** The pause of a queue on a current NATS, which Go builds. Debian's version cannot pause a consumer. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { QueueOperator } from "../../../../runtime/events/queue_operator.ts";
import { testQueueControl } from "../../../../testing/conformance/broker/queue_control.ts";
import { without } from "../../../../tools/programs.ts";
import { currentNats } from "../../../../tools/servers/clusters.ts";
import { startServer } from "../../../../tools/servers/server.ts";
import { jetStreamHarness } from "../../test_support/jetstream_brokers.ts";

const skip = without("go");

function run(title, body) {
  test(title, { skip }, async () => {
    await using server = await startServer("nats", { program: currentNats() });
    await using harness = await jetStreamHarness(server.address, { attempts: 3 });
    await body(harness);
  });
}

testQueueControl((title, body) => title.startsWith("a pause") && run(title, body));

run("a pause states the stream's retention", async ({ here }) => {
  await here.subscribe("t", () => {}, { queue: "q" });
  assert.deepEqual(await new QueueOperator(here, { topic: "t", name: "q" }).pause(), {
    retention: "NATS deletes events after 168 hours, also while they wait.",
  });
});
