/** What a relay asks of its store to hold the leases of several lanes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { SteppedClock } from "../../../tests/support/stepped_time.ts";
import { MIN_LEASE_DURATION } from "../outbox_store.ts";
import { LaneLeases } from "./leases.ts";

/** Returns leases that hold the lanes a and b. `answers` has the store's responses by lane; it gives all other leases. */
async function holdingTwoLanes() {
  const clock = new SteppedClock();
  const [asked, answers] = [[], {}];
  const leases = new LaneLeases({
    lease: async (lane) => (asked.push(`take ${lane}`), await answers[lane]?.() ?? true),
    release: (lane) => Promise.resolve(void asked.push(`release ${lane}`)),
  }, clock);
  await leases.hold(["a", "b"]);
  asked.length = 0;
  return { clock, leases, asked, answers };
}

test("a lease that is still needed is kept without a gap, while others are released or taken", async () => {
  const { leases, asked } = await holdingTwoLanes();
  assert.deepEqual([await leases.hold(["a"]), asked.splice(0)], [["a"], ["release b"]]);
  assert.deepEqual([await leases.hold(["a", "c"]), asked], [["a", "c"], ["take c"]]);
});

test("a lane whose lease has ended is not held, although the lease of another lane lasts", async () => {
  const { clock, leases, answers } = await holdingTwoLanes();
  answers.b = () => Promise.reject(new Error("no connection"));
  await clock.advance(MIN_LEASE_DURATION);
  answers.b = () => false;
  assert.deepEqual(await leases.hold(["a", "b"]), ["a"]);
});

test("a lease that has ended is not renewed, as another process may have published meanwhile", async () => {
  const { clock, leases, asked } = await holdingTwoLanes();
  clock.block(MIN_LEASE_DURATION);
  await clock.advance(MIN_LEASE_DURATION);
  assert.deepEqual([leases.holds("a"), asked], [false, []]);
});

test("a lease counts from its request, however late the response comes", async () => {
  const { clock, leases, answers } = await holdingTwoLanes();
  answers.c = () => clock.block(MIN_LEASE_DURATION - 1);
  await leases.hold(["c"]);
  assert.equal(leases.holds("c"), true);
  clock.block(1);
  assert.equal(leases.holds("c"), false);
});

test("a slow renewal does not delay the relay, and does not overtake a release", async () => {
  const { clock, leases, asked, answers } = await holdingTwoLanes();
  const response = Promise.withResolvers();
  answers.a = () => response.promise;
  await clock.advance(MIN_LEASE_DURATION / 4);
  assert.deepEqual(await Promise.race([leases.hold(["a", "b"]), clock.advance(0)]), ["a", "b"]);
  const releasing = leases.hold([]);
  response.resolve(true);
  await releasing;
  assert.deepEqual([asked, clock.pending], [["take a", "take b", "release a", "release b"], 0]);
});
