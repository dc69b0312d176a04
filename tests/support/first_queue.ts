/**
 * Tests where the queues of muon's own brokers begin, and who owns them. A plugin may begin every queue with new events, so the conformance
 * suite cannot ask for this.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Broker, SubscribeOptions } from "../../runtime/broker/broker.ts";
import { type BrokerSuite, messageOf } from "../../testing/conformance/broker.ts";
import { until } from "../../testing/conformance/broker/harness.ts";

/** Adds the test for a broker with replay. */
export function testFirstQueue(suite: BrokerSuite): void {
  test(
    `broker ${suite.name} gives earlier events to the queues that are deployed with a topic's first`,
    { skip: suite.skip },
    async () => {
      await using harness = await suite.create({ attempts: 3, capacity: undefined });
      const { here, there } = harness;
      /** Publishes an event before a subscription and one after it, and returns what the subscription gets. */
      const idsFor = async (topic: string, options: SubscribeOptions, count = 1): Promise<string[]> => {
        const ids: string[] = [];
        await here.publish(topic, { ...messageOf("before"), key: "k" });
        const subscription = await there.subscribe(topic, ({ message }) => void ids.push(message.id), {
          ...options,
          concurrency: 1,
        });
        await here.publish(topic, { ...messageOf("after"), key: "k" });
        await until(harness, () => ids.length >= count && ids.at(-1) === "after");
        await subscription.drain();
        return ids;
      };
      await there.subscribe("placed", () => {});
      assert.deepEqual(await idsFor("placed", { queue: "first" }), ["before", "after"]);
      assert.deepEqual(await idsFor("paid", {}), ["after"]);
      assert.deepEqual(await idsFor("paid", { queue: "first", from: "new" }), ["after"]);
      const all = ["before", "after", "before", "after", "before", "after"];
      assert.deepEqual(await idsFor("paid", { queue: "second" }, all.length), all);
      assert.deepEqual(await idsFor("paid", { queue: "third", from: "new" }), ["after"]);
      while ((await here.queues!()).some(({ queue, members }) => queue === "second" && members > 0)) {
        await harness.advance(50);
      }
      assert.equal(await here.deleteQueue!("paid", "second"), true);
      assert.deepEqual(await idsFor("paid", { queue: "second" }), ["after"], "deleted events stay deleted");
    },
  );
}

/** Adds the test for a broker that stores the owners of its queues. */
export function testQueueOwners(suite: BrokerSuite): void {
  test(`broker ${suite.name} keeps a queue for its owner, until it is released or deleted`, {
    skip: suite.skip,
  }, async () => {
    await using harness = await suite.create({ attempts: 3, capacity: undefined });
    const { here, there, other } = harness;
    const handled: string[] = [];
    const join = (broker: Broker, owner: string | undefined, topic = "owned") =>
      broker.subscribe(topic, ({ message }) => void handled.push(`${owner} ${message.id}`), {
        queue: "orders",
        durable: true,
        owner,
      });
    await (await join(there, undefined)).drain();
    assert.equal(await here.owners!.get("owned", "orders"), undefined);

    const joins = await Promise.allSettled([join(there, "mailer"), join(other, "stats")]);
    const winners = joins.flatMap((result) => result.status === "fulfilled" ? [result.value] : []);
    assert.equal(winners.length, 1);
    await winners[0]!.drain();
    const [owner, newcomer] = joins[0].status === "fulfilled" ? ["mailer", "stats"] : ["stats", "mailer"];
    assert.equal(await here.owners!.get("owned", "orders"), owner);

    await here.publish("owned", messageOf("1"));
    await assert.rejects(
      join(other, newcomer),
      new RegExp(`belongs to the service "${owner}".*--release orders`),
    );
    await (await join(other, newcomer, "unrelated")).drain();
    await here.owners!.release("owned", "orders");
    assert.equal(await here.owners!.get("unrelated", "orders"), newcomer);
    const successor = await join(other, newcomer);
    await until(harness, () => handled.length === 1);
    await (await join(there, undefined)).drain();
    await successor.drain();
    assert.deepEqual([handled, await here.owners!.get("owned", "orders")], [[`${newcomer} 1`], newcomer]);

    while ((await here.queues!()).some(({ topic, members }) => topic === "owned" && members > 0)) {
      await harness.advance(50);
    }
    assert.equal(await here.deleteQueue!("owned", "orders"), true);
    await (await join(there, "third")).drain();
  });
}
