/** The conformance suite with a restricted account, under a policy and a quota, beside another program's data. */
// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { Producer, stringSerializers } from "@platformatic/kafka";
import { until } from "../../../testing/conformance/real_time.ts";
import { testBuiltInBroker } from "../../../tests/support/broker_pins.ts";
import { administer, createTopic, grant, kafkaHarness, open } from "../test_support/brokers.ts";
import { hostedOrSkip, LISTED_RIGHTS } from "../test_support/hosted.ts";

const { skip, operator, port, urlOf } = await hostedOrSkip(["app"]);

async function othersData() {
  await using broker = await open(operator);
  const commits = await administer(
    operator,
    (admin) => admin.listConsumerGroupOffsets({ groups: ["audit.ledger"] }),
  );
  return { commits, records: await Array.fromAsync(broker.read("ledger", {})) };
}

async function prepare() {
  await grant(operator, "app", LISTED_RIGHTS.map(([type, , operation]) => [type, "muon.ns.*", operation]));
  await createTopic(operator, "ledger");
  const producer = new Producer({
    clientId: "other",
    bootstrapBrokers: [operator],
    serializers: stringSerializers,
  });
  await producer.send({ messages: ["1", "2"].map((value) => ({ topic: "ledger", value })) });
  await producer.close();
  await administer(operator, async (admin) => {
    const topics = [{ name: "ledger", partitionOffsets: [{ partition: 0, offset: 1n }] }];
    await until(() => admin.alterConsumerGroupOffsets({ groupId: "audit.ledger", topics }).then(() => true), {
      despiteErrors: true,
    });
    const ops = ["producer_byte_rate", "consumer_byte_rate"].map((key) => ({
      key,
      value: 5_000_000,
      remove: false,
    }));
    await admin.alterClientQuotas({
      entries: [{ entities: [{ entityType: "user", entityName: "app" }], ops }],
    });
  });
  return await othersData();
}

const before = skip ? undefined : await prepare();
const account = { operator, urlOf: (address) => urlOf("app", address) };

testBuiltInBroker({
  name: "kafka",
  skip,
  bounded: false,
  create: (settings) => kafkaHarness(port, settings, account),
});

test("the other program's records and commits are unchanged", { skip }, async () => {
  assert.equal(before.records.length, 2);
  assert.deepEqual(await othersData(), before);
});
