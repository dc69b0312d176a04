// test: once
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../testing.ts";
import { newLimiterState, releaseLease, tryAdmit } from "./internal/admission.ts";
import { RecheckScheduler } from "./internal/rechecks.ts";

/** Plays a backlog without a service, which would need too long for 10,000 events. */
async function play(count, { rate, concurrency, takes = 0, keys = 1, nodes = 1 }) {
  const clock = new VirtualClock({ start: 1_800_000_000_000 });
  const pace = rate && { rate, burst: 1 };
  const gates = Array.from({ length: keys }, newLimiterState);
  const rechecks = Array.from({ length: nodes }, () => new RecheckScheduler(pace));
  const cost = { deliveries: 0, seconds: 0 };
  let left = count;
  const deliver = (id, booked) => {
    const [gate, node] = [gates[id % keys], rechecks[cost.deliveries++ % nodes]];
    const arrival = { id, waits: true, booked, horizon: node.horizon(clock) };
    const until = tryAdmit(gate, arrival, { pace, concurrency, now: clock.wall() })?.until;
    if (until !== undefined) {
      return clock.after(Math.ceil(node.returnOf(until, clock) - clock.wall()), () => deliver(id, until));
    }
    left--;
    if (concurrency) clock.after(takes, () => releaseLease(gate, id, { ms: takes, now: clock.wall() }));
  };
  for (let id = 0; id < count; id++) deliver(id);
  for (; left > 0; cost.seconds++) await clock.advance(1_000);
  return cost;
}

for (
  const { limits, perSecond, mostDeliveries } of [
    { limits: { rate: 100 }, perSecond: 100, mostDeliveries: 3 },
    { limits: { rate: 100, nodes: 3 }, perSecond: 100, mostDeliveries: 5 },
    { limits: { rate: 10 }, perSecond: 10, mostDeliveries: 7 },
    { limits: { rate: 0.1, keys: 100 }, perSecond: 10, mostDeliveries: 7 },
    { limits: { concurrency: 5, takes: 100 }, perSecond: 50, mostDeliveries: 6 },
    { limits: { concurrency: 2, takes: 1_000, keys: 10 }, perSecond: 20, mostDeliveries: 8 },
  ]
) {
  test(`the cost of a backlog grows with its size, not with the square: ${JSON.stringify(limits)}`, async () => {
    for (const count of [1_000, 10_000]) {
      const { deliveries, seconds } = await play(count, limits);
      assert.ok(deliveries <= mostDeliveries * count, `${deliveries} deliveries for ${count} events`);
      assert.ok(seconds <= 1.15 * count / perSecond, `${seconds} s for ${count} events`);
    }
  });
}
