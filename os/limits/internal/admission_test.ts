import assert from "node:assert/strict";
import { test } from "node:test";
import { newLimiterState, releaseLease, tryAdmit } from "./admission.ts";

const START = 1_800_000_000_000;
const EVENTS = 2_000;

/** Plays a backlog at 10 a second. `deliveredAt` returns when the broker brings an event that is due at a time. */
function play(deliveredAt) {
  const gate = newLimiterState();
  const passed = [];
  const waiting = Array.from({ length: EVENTS }, () => ({ now: START, booked: undefined }));
  let deliveries = 0;
  for (; waiting.length > 0; deliveries++) {
    const { now, booked } = waiting.shift();
    const refusal = tryAdmit(gate, { id: "", waits: true, booked }, { pace: { rate: 10, burst: 1 }, now });
    if (refusal === undefined) {
      passed.push(now - START);
      continue;
    }
    const next = { now: deliveredAt(refusal.until, deliveries), booked: refusal.until };
    waiting.splice(waiting.findLastIndex((other) => other.now <= next.now) + 1, 0, next);
  }
  return { passed, deliveries };
}

test("a backlog costs two deliveries an event, also if the broker is late and changes their order", () => {
  const { passed, deliveries } = play((due, n) => due + n * 97 % 140);
  assert.equal(deliveries, 2 * EVENTS - 1);
  assert.ok(passed.at(-1) < EVENTS * 100 + 140);
});

for (const outage of [20_030, 1_000_000]) {
  test(`turns that were missed in an outage of ${outage} ms are spread again`, () => {
    const { passed, deliveries } = play((due) => Math.max(due, START + outage));
    assert.ok(deliveries < 3 * EVENTS, `${deliveries} deliveries`);
    assert.ok(passed.slice(1).every((time, n) => time - passed[n] >= 100));
    assert.ok(passed.at(-1) <= outage + (EVENTS + 1) * 100);
  });
}

test("events that wait for a lease return by how long handlers take, which one slow handler changes little", () => {
  const gate = newLimiterState();
  const wait = () => tryAdmit(gate, { id: "1", waits: true }, { concurrency: 1, now: START })?.until - START;
  wait();
  assert.deepEqual([wait(), wait()], [100, 200]);
  releaseLease(gate, "other", { ms: 120, now: START });
  assert.equal(wait(), 240);
  releaseLease(gate, "other", { ms: 300_000, now: START });
  assert.equal(wait(), 310);
  gate.leases.second = START + 1;
  assert.equal(tryAdmit(gate, { id: "3", waits: false }, { concurrency: 2, now: START }).until, START + 35);
});
