/** The goals for large rings, in virtual time. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  healthyDeaths,
  measureRing,
  timeToJoin,
  timeToNotice,
  timeUntil,
} from "../../../../tests/support/worlds/swim_ring.ts";

test("1,000 members know of a killed one within 4 s in the median, and 1.5 s after the first of them", async () => {
  const delays = [];
  const times = await measureRing({ size: 1_000, seeds: 20 }, async (ring) => {
    const { sim, deaths } = ring;
    const firstVerdict = timeUntil(sim, () => deaths.length > 0).then(() => sim.elapsed);
    const time = await timeToNotice(ring, "kill");
    delays.push(sim.elapsed - await firstVerdict);
    return time;
  });
  console.log(`killed, 1000 members: median ${times[10]} ms, worst ${times[19]} ms`);
  assert.ok(times[10]! <= 4_000, `${times}`);
  assert.ok(Math.max(...delays) <= 1_500, `${delays}`);
  // Each member probes a random one each second, so the victim is not probed for t seconds with the probability e^-t.
  // One of 20 seeds thus waits 10 s in one of 1,000 runs. The probe then takes 1 s, and the report 1.5 s.
  assert.ok(times[19]! <= 12_500, `${times}`);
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
