/** The goals for large rings, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  healthyDeaths,
  measureRing,
  timeToJoin,
  timeToNotice,
} from "../../../../tests/support/worlds/swim_ring.ts";

test("1,000 members know of a killed one within 4 s in the median, and 8 s at worst", async () => {
  const times = await measureRing({ size: 1_000, seeds: 20 }, (ring) => timeToNotice(ring, "kill"));
  console.log(`killed, 1000 members: median ${times[10]} ms, worst ${times[19]} ms`);
  assert.ok(times[10]! <= 4_000 && times[19]! <= 8_000, `${times}`);
});

test("all members know of a lost machine within 25 s", async () => {
  for (const size of [10, 100, 1_000]) {
    const times = await measureRing({ size, seeds: 3 }, (ring) => timeToNotice(ring, "lose"));
    console.log(`machine lost, ${size} members: ${times} ms`);
    assert.ok(times.at(-1)! <= 25_000, `${times}`);
  }
});

test("none of 95 healthy members is declared dead in 10 minutes with 5 blocked ones and 2 % loss", async () => {
  assert.deepEqual(
    await measureRing({ size: 100 }, (ring) => healthyDeaths(ring, { blocked: 5, duration: 600_000 })),
    [0],
  );
});

test("400 members that join at once know each other within 15 s, but not by gossip alone", async () => {
  const join = (tuning: object) =>
    measureRing({ size: 400, joined: false, tuning }, (ring) => timeToJoin(ring, 15_000));
  const [time] = await join({});
  console.log(`400 members join: ${time} ms`);
  assert.ok(time! <= 15_000);
  assert.deepEqual(await join({ backlog: Infinity }), [Infinity]);
});
