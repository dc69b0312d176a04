/**
 * Tests how a broker divides deliveries between retries and new events. They are no part of the conformance suite, because
 * a plugin's server may choose the next event itself.
 *
 * @module
 */

import assert from "node:assert/strict";
import { test } from "node:test";
import type { BrokerSuite } from "../../testing/conformance/broker.ts";
import { messageOf, TOPIC, until } from "../../testing/conformance/broker/harness.ts";

const FAILING = 40;
const GOOD = 12;

/** Defines the tests for a broker in which muon chooses the next event. */
export function testRetryShare({ name, create, skip }: BrokerSuite): void {
  for (
    const [what, concurrency, key] of [
      ["new events", 1, undefined],
      ["new events, three at a time,", 3, undefined],
      ["new events with one key", 1, "good"],
    ] as const
  ) {
    test(`broker ${name} shares deliveries between due retries and ${what} by halves`, { skip }, async () => {
      await using harness = await create({ attempts: 1_000_000, capacity: undefined });
      const tried = new Set<string>();
      const delivered: string[] = [];
      const resumed = Promise.withResolvers<void>();
      let isPaused = false;
      await harness.there.subscribe(TOPIC, async ({ message: { id } }) => {
        tried.add(id);
        if (isPaused) {
          delivered.push(id);
          await resumed.promise;
        }
        return id.startsWith("failing") ? { retry: 5 } : undefined;
      }, { queue: "q", concurrency });
      for (let n = 0; n < FAILING; n++) await harness.here.publish(TOPIC, messageOf(`failing${n}`));
      await until(harness, () => tried.size === FAILING);

      // While the handlers wait, all other retries become due, and the good events arrive behind them.
      isPaused = true;
      await until(harness, () => delivered.length === concurrency);
      await harness.advance(50);
      const good = Array.from({ length: GOOD }, (_, n) => `good${n}`);
      for (const id of good) await harness.here.publish(TOPIC, { ...messageOf(id), ...key && { key } });
      await harness.advance(50);
      resumed.resolve();
      await until(harness, () => tried.size === FAILING + GOOD);

      const order = delivered.slice(concurrency, delivered.findLastIndex((id) => good.includes(id)) + 1);
      const retries = order.length - GOOD;
      assert.ok(Math.abs(retries - GOOD) <= concurrency + 1, `${retries} retries in ${order}`);
      if (key !== undefined) assert.deepEqual(order.filter((id) => good.includes(id)), good);
    });
  }
}
