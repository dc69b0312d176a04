/** Rights, policies, quotas and other teams on a Kafka that somebody else runs. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { createService } from "../../../mod.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { administer, collect, createTopic, grant, logged, open } from "../test_support/brokers.ts";
import { hostedOrSkip, LISTED_RIGHTS } from "../test_support/hosted.ts";
import { KafkaNames } from "./names.ts";

const { skip, operator, urlOf } = await hostedOrSkip([
  "all",
  "narrow",
  "reader",
  ...LISTED_RIGHTS.map((_, i) => `user${i}`),
]);
const lease = 10_000;

/** Uses all that the broker offers, in a namespace of the user. Returns the first error or advice to grant a right. */
async function complaintOf(user: string, rights): Promise<string | undefined> {
  const nameOf = (name) => `muon.ns.${user}.${name.replace("TOPIC", "t").replace("QUEUE", "q")}`;
  await grant(operator, user, rights.map(([type, name, operation]) => [type, nameOf(name), operation]));
  const { lines, log } = logged();
  const advice = () => lines.find((line) => /grant this account/.test(line));
  await using broker = await open(`${urlOf(user)}&partitions=1`, { namespace: user, log, lease });
  let deliveries = 0;
  const join = () =>
    broker.subscribe("t", () => ++deliveries === 1 ? { deadLetter: "no" } : undefined, { queue: "q" });
  try {
    const first = await join();
    await broker.publish("t", messageOf("1"));
    await until(() => advice() || broker.deadLetters.size === 1);
    await first.drain();
    for await (const letter of broker.deadLetters) await broker.deadLetters.redrive(letter);
    const second = await join();
    await until(() => advice() || deliveries === 2);
    assert.deepEqual(second.warnings, []);
    await second.drain();
    assert.equal(await broker.deleteQueue("t", "q"), true);
    return advice();
  } catch (error) {
    return advice() ?? error.message;
  }
}

describe("kafka broker on a hosted cluster", { skip }, () => {
  test("the rights of the reference page suffice", async () => {
    assert.equal(await complaintOf("all", LISTED_RIGHTS), undefined);
  });

  test("each of them is needed, and is named when it is missing", async () => {
    const complaints = await Promise.all(
      LISTED_RIGHTS.map((_, i) => complaintOf(`user${i}`, LISTED_RIGHTS.toSpliced(i, 1))),
    );
    for (const [i, [type, name, operation]] of LISTED_RIGHTS.entries()) {
      const advice = new RegExp(`grant this account ${operation.replace("_", "")} on the ${type}`, "i");
      assert.match(`without ${operation} on ${name}: ${complaints[i]}`, advice);
    }
  });

  test("12,000 refused dead letters stop no other key and no new member, and are stored after a grant", async () => {
    await createTopic(operator, "feed", { partitions: 2 });
    await grant(operator, "narrow", [["TOPIC", "feed", "READ", "WRITE"], ["GROUP", "q.feed", "READ"]]);
    await using broker = await open(urlOf("narrow"), { lease });
    const handled = [[], []];
    const join = (member) =>
      broker.subscribe(
        "feed",
        ({ message: { id } }) =>
          id.startsWith("bad") ? { deadLetter: "no good" } : void handled[member].push(id),
        { queue: "q", retry: { attempts: 1 } },
      );
    const publish = (name, length) =>
      Promise.all(
        Array.from({ length }, (_, i) => broker.publish("feed", { ...messageOf(name + i), key: name + i })),
      );
    const first = await join(0);
    await publish("bad", 12_000);
    await publish("early", 20);
    await until(() => handled[0].length === 20);
    assert.match(first.warnings.join(), /"muon.dead-letters": grant this account/);

    await join(1);
    await publish("late", 20);
    await until(() => handled.flat().length >= 40);
    assert.ok(handled[1].length > 0, "a partition with refused events has moved");

    await grant(operator, "narrow", [["TOPIC", "muon.dead-letters", "READ", "WRITE", "CREATE"]]);
    await until(() => broker.deadLetters.size === 12_000);
    await until(async () => (await broker.queues())[0].waiting === 0, { despiteErrors: true });
    const reasons = await Array.fromAsync(broker.deadLetters, ({ reason }) => reason);
    assert.deepEqual([reasons.length, new Set(reasons), handled.flat().length], [
      12_000,
      new Set(["no good"]),
      40,
    ]);
  });

  test("an account that may not remove a dead letter does not send it again", async () => {
    const names = new KafkaNames("kept", false);
    await using owner = await open(`${operator}?partitions=1`, { namespace: "kept" });
    await owner.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
    await owner.publish("t", messageOf("1"));
    await until(() => owner.deadLetters.total === 1);
    const redrive = names.redrive({ topic: "t", queue: "q" });
    await grant(operator, "reader", [
      ["TOPIC", "muon.ns.kept.*", "READ"],
      ["GROUP", "muon.ns.kept.*", "READ"],
      ["TOPIC", redrive, "WRITE", "CREATE"],
    ]);
    await using reader = await open(urlOf("reader"), { namespace: "kept" });
    const [letter] = await Array.fromAsync(reader.deadLetters);
    await assert.rejects(reader.deadLetters.redrive(letter), /dead-letters": grant this account Write/);
    assert.equal((await administer(operator, (admin) => admin.listTopics())).includes(redrive), false);
  });

  test("letters that are too large are stored after the limit was raised, also beyond 32 MiB", async () => {
    const resourceName = new KafkaNames("raised", false).letters;
    await createTopic(operator, resourceName, {
      settings: { "cleanup.policy": "compact", "max.message.bytes": "20000" },
    });
    const { lines, log } = logged();
    await using broker = await open(`${operator}?partitions=4`, { namespace: "raised", log });
    const subscription = await broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
    for (let i = 0; i < 40; i++) await broker.publish("t", messageOf(`${i}`, "x".repeat(900_000)));
    await until(() => lines.some((line) => /as a dead letter, and stays in its queue/.test(line)));
    const configs = [{ name: "cleanup.policy", value: "compact" }, {
      name: "max.message.bytes",
      value: "2000000",
    }];
    await administer(
      operator,
      (admin) => admin.alterConfigs({ resources: [{ resourceType: 2, resourceName, configs }] }),
    );
    await until(() => broker.deadLetters.total === 40 && subscription.warnings.length === 0);
  });

  test("dead letters get the room that the policy allows, and what the user has set is not lowered", async () => {
    await createTopic(operator, "muon.ns.large.t", { settings: { "max.message.bytes": "6000000" } });
    await using broker = await open(`${operator}?partitions=33`, { namespace: "large" });
    await broker.subscribe("t", () => ({ deadLetter: "no" }));
    await broker.publish("t", messageOf("1", "x".repeat(5_000_000)));
    await until(() => broker.deadLetters.size === 1);
    await assert.rejects(broker.publish("wide", messageOf("1")), /at most 32 partitions/);
  });

  test("an operator's topics that delete dead letters need the flag, and deleted letters break no listing", async () => {
    const names = new KafkaNames("made", false);
    await createTopic(operator, names.letters);
    await using careful = await open(`${operator}?partitions=1`, { namespace: "made" });
    await assert.rejects(
      careful.subscribe("t", () => {}, { queue: "q" }),
      /policy=compact.*--accept_data_loss/,
    );
    await using broker = await open(`${operator}?partitions=1`, { namespace: "made", acceptDataLoss: true });
    const subscription = await broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
    assert.match(
      subscription.warnings[0],
      /dead-letters" has cleanup.policy=delete and retention.ms=86400000/,
    );
    const ids = () => Array.fromAsync(broker.deadLetters, ({ message }) => message.id);
    for (const id of "12") await broker.publish("t", { ...messageOf(id), key: "k" });
    await until(async () => (await ids()).length === 2, { despiteErrors: true });
    const topics = [{ name: names.letters, partitions: [{ partition: 0, offset: 1n }] }];
    await administer(operator, (admin) => admin.deleteRecords({ topics }));
    assert.deepEqual(await ids(), ["2"]);

    await administer(operator, (admin) => admin.deleteTopics({ topics: [names.letters] }));
    await createTopic(operator, names.redrive({ topic: "t", queue: "q" }), {
      settings: { "cleanup.policy": "compact" },
    });
    await until(() =>
      subscription.warnings.length === 1 && /set cleanup.policy=delete/.test(subscription.warnings[0])
    );
  });

  test("create_topics=false creates nothing, and names what is missing", async () => {
    await createTopic(operator, "muon.ns.fixed.t");
    await using broker = await open(`${operator}?create_topics=false`, { namespace: "fixed" });
    await assert.rejects(broker.publish("typo", messageOf("1")), /typo" does not exist.*create_topics=false/);
    await assert.rejects(collect(broker, "typo"), /typo" does not exist/);
    const subscription = await broker.subscribe("t", () => ({ deadLetter: "no" }), { queue: "q" });
    await broker.publish("t", messageOf("1"));
    await until(() =>
      /dead-letters" does not exist.*cleanup.policy=compact/.test(subscription.warnings.join())
    );
    const topics = await administer(operator, (admin) => admin.listTopics());
    assert.deepEqual(topics.filter((topic) => topic.includes(".fixed.")), ["muon.ns.fixed.t"]);
  });

  test("a quota is named, is waited for beyond the timeout, and stops no reader", async () => {
    const entities = [{ entityType: "client-id", entityName: "slow" }];
    const ops = [{ key: "producer_byte_rate", value: 10_000, remove: false }];
    await administer(operator, (admin) => admin.alterClientQuotas({ entries: [{ entities, ops }] }));
    const { lines, log } = logged();
    await using broker = await open(`${operator}?client_id=slow&partitions=1`, { log });
    await broker.publish("limited", messageOf("1", "x".repeat(220_000)));
    assert.match(lines.join(), /over a quota.*client=slow ms=1\d{4}/);
    await broker.publish("limited", messageOf("2", "x".repeat(900_000)));
    await assert.rejects(broker.publish("limited", messageOf("3")), {
      status: "resource_exhausted",
      message: /"slow" is over its quota/,
    });
    assert.deepEqual(await Array.fromAsync(broker.read("limited", {}), ({ message }) => message.id), [
      "1",
      "2",
    ]);
  });

  test("a service joins its 12 groups at the same time, under its own name", async () => {
    const broker = `kafka://${operator}?partitions=1`;
    const service = createService({
      name: "shop",
      registry: "memory",
      transport: "memory",
      broker,
      log: logged().log,
    });
    const topics = Array.from({ length: 12 }, (_, i) => `many${i}`);
    for (const topic of topics) service.subscribe(topic, () => {}, { queue: "q" });
    const started = service.start();
    try {
      await administer(operator, (admin) =>
        until(async () => {
          const groups = await admin.describeGroups({ groups: topics.map((topic) => `q.${topic}`) });
          return groups.values().every(({ state, members }) =>
            /preparing/i.test(state) && members.values().some(({ clientId }) => clientId === "shop")
          );
        }, { despiteErrors: true }));
    } finally {
      await started;
      await service.stop();
    }
  });

  test("the groups of other teams are no queues, and hide none", async () => {
    await createTopic(operator, "shared");
    const topics = [{ name: "shared", partitionOffsets: [{ partition: 0, offset: 0n }] }];
    const others = Array.from({ length: 450 }, (_, i) => `team.${i}`);
    const byName = Array.from({ length: 20 }, (_, i) => `queue${i}`);
    await using plain = await open(`${operator}?groups=plain`);
    await using named = await open(operator);
    await (await plain.subscribe("shared", () => {}, { queue: "ours" })).drain();
    await administer(operator, async (admin) => {
      for (const groupId of [...others, ...byName.map((queue) => `${queue}.shared`), "ours"]) {
        await admin.alterConsumerGroupOffsets({ groupId, topics });
      }
    });
    const queuesOf = async (broker) =>
      (await broker.queues()).filter(({ topic }) => topic === "shared").map(({ queue }) => queue).sort();
    assert.deepEqual([await queuesOf(plain), await queuesOf(named)], [["ours"], byName.sort()]);
  });
});
