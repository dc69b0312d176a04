/** A release and the current code on RabbitMQ. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, SILENT } from "../../mod.ts";
import { releaseIn } from "./stored/release.ts";
import { LAST_RELEASE } from "../../tools/releases.ts";
import { foreignClient } from "../../engines/rabbitmq/test_support/brokers.ts";
import { DEAD_LETTER, RETRY, UNORDERED_QUEUE } from "./stored/broker_parts.ts";
import { testExternalLetter } from "./stored/external_letter.ts";
import { testLive } from "./stored/live.ts";
import { broker } from "./stored/samples.ts";
import { recentReleasesOn } from "../support/releases.ts";
import { serverOrSkip } from "../support/server.ts";
import { testChaos } from "../support/suites/event_chaos.ts";
import { testPartners } from "./partners.ts";

for (const { old, skip, url, address } of await recentReleasesOn(() => serverOrSkip("rabbitmq"))) {
  testLive("broker rabbitmq", { old, sample: broker([UNORDERED_QUEUE, DEAD_LETTER, RETRY]), url, skip });
  testExternalLetter("rabbitmq", {
    old,
    skip,
    upgrade: (topicUrl) => `${topicUrl}&bind=true`,
    async createTopic() {
      await using client = await foreignClient(url);
      await client.assertExchange("company", "topic");
      return `${url}?exchange=company`;
    },
  });
  const rabbitmq = `rabbitmq://${address}`;
  testPartners("rabbitmq", { old, variables: { MUON_BROKER: rabbitmq, MUON_TRANSPORT: rabbitmq }, skip });
  if (old.commit !== LAST_RELEASE) continue;
  test(`a queue with a node of ${old.commit} is paused, and that outlasts its list of queues`, {
    skip: skip || old.skip,
  }, async () => {
    const code = { registry: "memory", broker: url, log: SILENT };
    const release = await releaseIn(old.folder);
    await using released = release.createService({ ...code, name: "mailer" });
    await released.subscribe("paused", () => {}, { queue: "mailer" }).start();
    await using mesh = await connect(code);
    await mesh.queue("paused", "mailer").pause();
    await using releasedMesh = await release.connect(code);
    await releasedMesh.broker.queues();
    assert.equal((await mesh.broker.queues()).find(({ topic }) => topic === "paused").paused, true);
  });
  // In a shorter run, the server is killed just after it has created the retry queue: see "Known failures" in docs/tested.md.
  testChaos({ events: 20_000, rounds: 1, pause: 200, old }, [{
    broker: "rabbitmq",
    server: "rabbitmq",
    ordered: false,
  }]);
}
