import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { topicSettingWarningsOf } from "./topic_checks.ts";
import { DEAD_LETTER_TOPIC_SPEC, eventTopicSpecOf, planTopic, REDRIVE_TOPIC_SPEC } from "./topic_plan.ts";

const EVENTS = eventTopicSpecOf({ partitions: undefined }, undefined);

function plan(
  shape,
  { allows = (_plan) => true, nodes = 1, replicas = undefined, usual = 1, configs = {} } = {},
) {
  const validate = (asked) => Promise.resolve(allows(asked) ? { replicas: usual, configs } : undefined);
  return planTopic(shape, { nodes, replicas, validate });
}

describe("a new topic of Kafka", () => {
  test("no default of the cluster deletes letters, or compacts events", async () => {
    const kept = { "retention.ms": "-1", "retention.bytes": "-1", "max.message.bytes": "33554432" };
    assert.deepEqual(
      [await plan(DEAD_LETTER_TOPIC_SPEC), await plan(REDRIVE_TOPIC_SPEC), await plan(EVENTS)],
      [
        { partitions: 1, replicas: -1, configs: { ...kept, "cleanup.policy": "compact" } },
        { partitions: 1, replicas: -1, configs: { ...kept, "cleanup.policy": "delete" } },
        { partitions: 12, replicas: -1, configs: { "cleanup.policy": "delete" } },
      ],
    );
  });

  test("only what a policy refuses is left out, and no size falls below the cluster's default", async () => {
    const allows = ({ configs }) =>
      !(configs["max.message.bytes"] > 5e6) && configs["cleanup.policy"] !== "compact";
    const kept = { "retention.ms": "-1", "retention.bytes": "-1" };
    assert.deepEqual((await plan(DEAD_LETTER_TOPIC_SPEC, { allows })).configs, {
      ...kept,
      "max.message.bytes": "4194304",
    });
    assert.deepEqual(
      (await plan(DEAD_LETTER_TOPIC_SPEC, { allows, configs: { "max.message.bytes": "5000000" } })).configs,
      kept,
    );
  });

  test("muon's defaults yield to a policy, and the user's choices do not", async () => {
    const allows = ({ partitions, replicas, configs }) =>
      partitions <= 8 && replicas === 3 && "cleanup.policy" in configs;
    assert.deepEqual(await plan(EVENTS, { allows, nodes: 5 }), {
      partitions: 6,
      replicas: 3,
      configs: { "cleanup.policy": "delete" },
    });
    assert.deepEqual(await plan(eventTopicSpecOf({ partitions: 9 }, 5), { allows, nodes: 5, replicas: 2 }), {
      partitions: 9,
      replicas: 2,
      configs: { "retention.ms": "5" },
    });
  });

  test("letters get three replicas, and any topic enough for min.insync.replicas", async () => {
    const configs = { "min.insync.replicas": "2" };
    for (
      const [shape, cluster, replicas] of [
        [DEAD_LETTER_TOPIC_SPEC, { nodes: 5 }, 3],
        [DEAD_LETTER_TOPIC_SPEC, { nodes: 2 }, 2],
        [DEAD_LETTER_TOPIC_SPEC, { nodes: 5, usual: 4 }, -1],
        [DEAD_LETTER_TOPIC_SPEC, { nodes: 5, replicas: 1 }, 1],
        [EVENTS, { nodes: 5, usual: -1 }, -1],
        [EVENTS, { nodes: 5, configs }, 3],
        [EVENTS, { nodes: 5, configs, usual: 2 }, -1],
      ]
    ) {
      assert.equal((await plan(shape, cluster)).replicas, replicas, JSON.stringify(cluster));
    }
  });
});

describe("topics of Kafka that exist", () => {
  const topic = (policy, { ms = 1_000, bytes = -1, replicas = 3 } = {}) => ({
    name: "t",
    replicas,
    configs: { "cleanup.policy": policy, "retention.ms": `${ms}`, "retention.bytes": `${bytes}` },
  });
  const risks = (topics) => topicSettingWarningsOf({ events: topic("delete"), ...topics }).join("\n");

  test("settings that keep letters are no risk", () => {
    assert.equal(risks({ letters: topic("compact"), redrive: topic("delete") }), "");
    assert.equal(risks({ letters: topic("delete", { ms: -1, bytes: 2n ** 63n - 1n }) }), "");
    assert.equal(
      risks({ events: topic("delete", { replicas: 1 }), letters: { replicas: 1, configs: {} } }),
      "",
    );
    assert.equal(risks({ events: { replicas: 3, configs: {} }, redrive: topic("delete") }), "");
  });

  test("each setting that loses letters is named", () => {
    assert.match(
      risks({ letters: topic("compact,delete") }),
      /^Kafka deletes.*compact,delete and retention.ms=1000/,
    );
    assert.match(risks({ letters: topic("delete", { ms: -1, bytes: 0 }) }), /retention.bytes=0/);
    assert.match(risks({ redrive: topic("delete", { ms: 999 }) }), /retention.ms=999: set retention.ms=-1/);
    assert.match(risks({ redrive: topic("compact") }), /set cleanup.policy=delete/);
    assert.match(risks({ redrive: topic("delete", { replicas: 1 }) }), /replication factor to 3/);
  });
});
