/** The broker `postgres` on a hosted plan. */
// test: once
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { messageOf, testBroker } from "../../../testing/conformance/broker.ts";
import { until } from "../../../testing/conformance/real_time.ts";
import { type HostedDatabase, hostedDatabase } from "../../../tests/support/hosted_sql.ts";
import { without } from "../../../tools/programs.ts";
import { open, postgresHarness } from "../test_support/brokers.ts";

const skip = without("postgres");
let hosted: HostedDatabase | undefined;
after(() => hosted?.[Symbol.asyncDispose]());

async function databaseWith(connections: number): Promise<HostedDatabase> {
  hosted ??= await hostedDatabase("postgres", "broker");
  await hosted.reset();
  await hosted.limit(connections);
  return hosted;
}

testBroker({
  name: "hosted postgres",
  skip,
  bounded: false,
  async create(settings) {
    const { url, reset } = await databaseWith(25);
    return await postgresHarness(url, settings, reset);
  },
});

describe("the broker postgres on a hosted plan", { skip }, () => {
  test("each privilege of the manual is needed", async () => {
    const { url, run, privileges } = await databaseWith(25);
    for (const privilege of privileges) {
      await run(`REVOKE ${privilege} FROM shop`);
      await assert.rejects(
        async () => {
          await using broker = await open(url);
          await broker.cancel("t", "1");
          await broker.subscribe("t", () => {}, { queue: "q" });
        },
        /denied|USAGE/,
        privilege,
      );
      await run(`GRANT ${privilege} TO shop`);
    }
  });

  test("twelve subscriptions that begin together need four connections", async () => {
    await using broker = await open((await databaseWith(4)).url);
    const topics = Array.from({ length: 12 }, (_, n) => `t${n}`);
    const got: string[] = [];
    await Promise.all(
      topics.map((topic) => broker.subscribe(topic, () => void got.push(topic), { queue: "q" })),
    );
    await Promise.all(topics.map((topic) => broker.publish(topic, messageOf(topic))));
    await until(() => got.length >= topics.length);
    assert.deepEqual(got.sort(), topics.sort());
  });

  const refusals = {
    "a missing privilege": {
      refuse: "REVOKE INSERT ON muon_broker_dead FROM shop",
      allow: "GRANT INSERT ON muon_broker_dead TO shop",
      warning: /dead letter cannot be stored.*muon_broker_dead. Grant this role/,
      stored: 0,
    },
    "a constraint": {
      refuse: "ALTER TABLE muon_broker_dead ADD CONSTRAINT policy CHECK (reason NOT LIKE '%bad 0%')",
      allow: "ALTER TABLE muon_broker_dead DROP CONSTRAINT policy",
      warning: /dead letter cannot be stored.*constraint "policy"/,
      stored: 69,
    },
  };
  for (const [cause, { refuse, allow, warning, stored }] of Object.entries(refusals)) {
    test(`a dead letter that ${cause} refuses harms only its own event`, async () => {
      const { url, run } = await databaseWith(25);
      await run(refuse);
      await using broker = await open(url, { retry: { attempts: 1 }, lease: 60_000 });
      let handled = 0;
      const subscription = await broker.subscribe("t", ({ message: { id } }) => {
        handled++;
        if (id.startsWith("bad")) throw new Error(id);
      }, { queue: "q" });
      const ids = Array.from({ length: 70 }, (_, n) => [`bad ${n}`, `good ${n}`]).flat();
      await Promise.all(ids.map((id) => broker.publish("t", { ...messageOf(id), key: id })));
      await until(async () => (await broker.queues())[0].waiting === 70 - stored);
      await until(() => warning.test(subscription.warnings.join()));
      await run(allow);
      await until(() => subscription.warnings.length === 0);
      assert.equal((await Array.fromAsync(broker.deadLetters)).length, 70);
      assert.equal(handled, 140);
    });
  }

  test("a slow count of the queues delays no publish", async () => {
    const { url, connect, run } = await databaseWith(25);
    await using broker = await open(`${url}?lock_timeout=0&statement_timeout=0`, { retention: 86_400_000 });
    await broker.publish("first", messageOf("0"));
    await using other = await connect();
    await other.run("BEGIN; LOCK muon_broker_work");
    const listing = broker.queues();
    await until(async () => (await run("SELECT FROM pg_locks WHERE NOT granted")).length > 0);
    await broker.publish("t", messageOf("1"));
    await other.run("COMMIT");
    assert.deepEqual(await listing, []);
  });
});
