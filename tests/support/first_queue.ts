/**
 * Tests where the queues of muon's own brokers begin. A plugin may begin every queue with new events, so the conformance
 * suite cannot ask for this.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { SubscribeOptions } from "../../runtime/broker/broker.ts";
import { type BrokerSuite, messageOf } from "../../testing/conformance/broker.ts";
import { until } from "../../testing/conformance/broker/harness.ts";

/** Adds the test for a broker with replay. */
export function testFirstQueue(suite: BrokerSuite): void {
  test(
    `broker ${suite.name} gives earlier events only to a topic's first queue`,
    { skip: suite.skip },
    async () => {
      await using harness = await suite.create({ attempts: 3, capacity: undefined });
      const { here, there } = harness;
      /** Publishes an event before a subscription and one after it, and returns what the subscription gets. */
      const idsFor = async (topic: string, options: SubscribeOptions): Promise<string[]> => {
        const ids: string[] = [];
        await here.publish(topic, { ...messageOf("before"), key: "k" });
        const subscription = await there.subscribe(topic, ({ message }) => void ids.push(message.id), {
          ...options,
          concurrency: 1,
        });
        await here.publish(topic, { ...messageOf("after"), key: "k" });
        await until(harness, () => ids.includes("after"));
        await subscription.drain();
        return ids;
      };
      await there.subscribe("placed", () => {});
      assert.deepEqual(await idsFor("placed", { queue: "first" }), ["before", "after"]);
      assert.deepEqual(await idsFor("paid", {}), ["after"]);
      assert.deepEqual(await idsFor("paid", { queue: "first", from: "new" }), ["after"]);
      assert.deepEqual(await idsFor("paid", { queue: "second" }), ["after"]);
      for (const queue of ["first", "second"]) {
        while (
          (await here.queues!()).some(({ queue: name, members }) => name === queue && members > 0)
        ) await harness.advance(50);
        assert.equal(await here.deleteQueue!("paid", queue), true);
      }
      assert.deepEqual(await idsFor("paid", { queue: "third" }), ["after"], "the topic has had a queue");
    },
  );
}
