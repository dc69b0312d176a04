import assert from "node:assert/strict";
import { test } from "node:test";
import { lineLogger } from "../../../runtime/base/log/log.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { without } from "../../../tools/programs.ts";
import { startCluster } from "../../../tools/servers/clusters.ts";
import { open } from "../test_support/brokers.ts";

test("three nodes lose each leader in turn: all events are stored once, and handled in order", {
  skip: without("kafka"),
  timeout: 400_000,
}, async () => {
  await using cluster = await startCluster("kafka-cluster");
  const log = lineLogger(console.log);
  await using broker = await open(`${cluster.url}?partitions=6`, { lease: 6_000, log });
  const handled = new Set<string>();
  await broker.subscribe("t", ({ message }) => void handled.add(message.id), { queue: "q" });
  const keys = [..."abcdefgh"];
  const sent: string[] = [];
  let publishing = true;
  const lanes = Promise.all(keys.map(async (key) => {
    for (let n = 0; publishing; n++) {
      await broker.publish("t", { ...messageOf(`${key}${n}`), key });
      sent.push(`${key}${n}`);
    }
  }));
  const progress = (goal = sent.length + 100) => Promise.race([lanes, until(() => handled.size >= goal)]);
  try {
    for (const member of cluster.members) {
      await progress();
      await member.kill();
      await progress();
      await member.restart();
      await cluster.healthy();
    }
  } finally {
    publishing = false;
  }
  await lanes;
  await until(() => handled.size === sent.length);
  const stored = (await Array.fromAsync(broker.read("t", {}))).map(({ message }) => message.id);
  for (const key of keys) {
    const own = (ids: Iterable<string>) => [...ids].filter((id) => id.startsWith(key));
    assert.deepEqual([own(stored), own(handled)], [own(sent), own(sent)]);
  }
});
