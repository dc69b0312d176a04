// test: slow, on bun
import assert from "node:assert/strict";
import { beforeEach, describe, test } from "node:test";
import { seeded } from "../../../runtime/base/system/random.ts";
import { messageOf } from "../../../testing/conformance/broker.ts";
import { serverOrSkip } from "../../../tests/support/server.ts";
import { empty, open, sql } from "../test_support/brokers.ts";

const { skip, url } = await serverOrSkip("postgres");
const at = Date.now() + 3_600_000;
const ids = Array.from({ length: 1_000 }, (_, n) => `${n}`);

describe("events for later in PostgreSQL", { skip }, () => {
  beforeEach(() => empty(url));

  test("a burst shares a transaction", async () => {
    await using broker = await open(url);
    await Promise.all(ids.map((id) => broker.publish("t", messageOf(id), { at })));
    assert.deepEqual(await sql(url, "SELECT count(*)::int FROM muon_broker_later GROUP BY xmin"), [{
      count: 1_000,
    }]);
  });

  test("simultaneous moves and cancellations act as if they were made one by one", async () => {
    await using broker = await open(url);
    const random = seeded(1);
    const timers = new Map<string, number>();
    for (let round = 0; round < 10; round++) {
      await Promise.all(Array.from({ length: 30 }, async (_, n) => {
        const id = `${Math.floor(random.next() * 10)}`;
        const existed = timers.delete(id);
        if (random.next() < 0.4) return assert.equal(await broker.cancel!("t", id), existed);
        timers.set(id, at + n);
        await broker.publish("t", messageOf(id), { at: at + n });
      }));
      const rows = await sql(url, "SELECT id, at FROM muon_broker_later ORDER BY number");
      assert.deepEqual(rows.map(Object.values), [...timers]);
    }
  });

  test("processes that move the same timers in opposite orders leave one of each, and only one cancels it", async () => {
    // A deadlock would outlast the patience of the brokers.
    await using one = await open(`${url}?deadlock_timeout=60s`);
    await using two = await open(`${url}?deadlock_timeout=60s`);
    const calls = [
      ...ids.map((id) => [one, id] as const),
      ...ids.toReversed().map((id) => [two, id] as const),
    ];
    for (let round = 0; round < 3; round++) {
      await Promise.all(calls.map(([broker, id]) => broker.publish("t", messageOf(id), { at })));
    }
    assert.deepEqual(await one.scheduled!(), [{ topic: "t", count: 1_000, next: at }]);
    const found = await Promise.all(calls.map(([broker, id]) => broker.cancel!("t", id)));
    assert.equal(found.filter(Boolean).length, 1_000);
  });
});
