/**
 * Tests how a broker divides a subscription's slots between retries and new events. They are no part of the conformance suite, because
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
  test(
    `broker ${name} leaves half of the slots to new events, however slow retries are`,
    { skip },
    async () => {
      await using harness = await create({ attempts: 1_000, capacity: undefined });
      const tried = new Set<string>();
      const running: (() => void)[] = [];
      let isHeld = true;
      let retried = 0;
      await harness.there.subscribe(TOPIC, async ({ message: { id }, attempt }) => {
        tried.add(id);
        if (id.startsWith("failing") && attempt === 1) return { retry: 5 };
        if (attempt > 1) retried++;
        if (isHeld) await new Promise<void>((resolve) => running.push(resolve));
      }, { queue: "q", concurrency: 5 });
      try {
        for (let n = 0; n < FAILING; n++) await harness.here.publish(TOPIC, messageOf(`failing${n}`));
        await until(harness, () => tried.size === FAILING && retried >= 2);
        await harness.advance(50);
        assert.equal(retried, 2);

        // A retry that succeeds causes no announcement, and must still make way for the next one.
        running.shift()!();
        await until(harness, () => retried === 3);
        for (let n = 0; n < 3; n++) await harness.here.publish(TOPIC, messageOf(`good${n}`));
        await until(harness, () => tried.size === FAILING + 3);
        assert.deepEqual([retried, running.length], [3, 5]);
      } finally {
        isHeld = false;
        for (const end of running) end();
      }
      await until(harness, () => retried === FAILING);
    },
  );

  for (const [what, key] of [["new events", undefined], ["new events with one key", "good"]] as const) {
    test(
      `broker ${name} shares a single slot between due retries and ${what} by halves`,
      { skip },
      async () => {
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
        }, { queue: "q", concurrency: 1 });
        for (let n = 0; n < FAILING; n++) await harness.here.publish(TOPIC, messageOf(`failing${n}`));
        await until(harness, () => tried.size === FAILING);

        // While the handler waits, all other retries become due, and the good events arrive behind them.
        isPaused = true;
        await until(harness, () => delivered.length === 1);
        await harness.advance(50);
        const good = Array.from({ length: GOOD }, (_, n) => `good${n}`);
        for (const id of good) await harness.here.publish(TOPIC, { ...messageOf(id), ...key && { key } });
        await harness.advance(50);
        resumed.resolve();
        await until(harness, () => tried.size === FAILING + GOOD);

        const order = delivered.slice(1, delivered.findLastIndex((id) => good.includes(id)) + 1);
        const retries = order.length - GOOD;
        assert.ok(Math.abs(retries - GOOD) <= 2, `${retries} retries in ${order}`);
        if (key !== undefined) assert.deepEqual(order.filter((id) => good.includes(id)), good);
      },
    );
  }
}
