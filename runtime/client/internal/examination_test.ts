/** The rare outcomes of an examination. `tests/runtime/calls/silent_nodes_test.ts` has the usual ones, with whole nodes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { Examination } from "./examination.ts";

const never = () => new Promise(() => {});

function examining({ knock = never, dial = never, ...connection } = {}) {
  const clock = new VirtualClock();
  const ending = new AbortController();
  const seen = { finding: "none", dials: [] as AbortSignal[], knocks: [] as AbortSignal[], replaced: 0 };
  const first = { inflight: 1, ...connection };
  const silence = {
    ended: ending.signal,
    answerTime: 250,
    compareWith: () => Promise.resolve(undefined),
    report: (finding) => seen.finding = finding,
    moveUnsent() {},
  };
  const examination = new Examination(silence, {
    clock,
    lingers: false,
    connection: first,
    dial: (signal) => (seen.dials.push(signal), dial()),
    knock: (signal) => (seen.knocks.push(signal), knock()),
    replace: () => void seen.replaced++,
  });
  const isDialling = () => seen.dials.some(({ aborted }) => !aborted);
  return { clock, ending, seen, first, examination, isDialling };
}

const refuse = () => Promise.reject(new Error("refused"));

test("a host that refuses connections is gone, unless its node has said that it stops", async () => {
  for (const [peerStops, finding] of [[false, "gone"], [true, "unknown"]]) {
    const { clock, seen } = examining({ knock: refuse, dial: refuse, peerStops });
    await clock.advance(2_000);
    assert.equal(seen.finding, finding);
  }
});

test("a host has the time for a second SYN, and the knock ends with the finding", async () => {
  const { clock, seen } = examining();
  await clock.advance(1_249);
  assert.deepEqual([seen.finding, seen.knocks[0].aborted], ["unknown", false]);
  await clock.advance(1);
  assert.deepEqual([seen.finding, seen.knocks[0].aborted], ["gone", true]);
});

test("a second connection that takes no calls is closed, and replaces nothing", async () => {
  let closed = 0;
  const turnedAway = { accepting: false, [Symbol.asyncDispose]: () => Promise.resolve(void closed++) };
  const { clock, seen } = examining({
    knock: () => Promise.resolve(),
    dial: () => Promise.resolve(turnedAway),
  });
  await clock.advance(2_500);
  assert.deepEqual([seen.replaced, seen.finding, seen.dials.length, closed], [0, "unknown", 3, 3]);
});

test("a second connection that ends without an answer is opened again", async () => {
  const second = { accepting: true, [Symbol.asyncDispose]: () => Promise.resolve() };
  const { clock, seen } = examining({ dial: () => Promise.resolve(second) });
  await clock.advance(2_500);
  assert.deepEqual([seen.replaced, seen.finding, seen.dials.length], [0, "unknown", 3]);
});

test("a blocked node gets no further attempts, which would fill its queue, but a host that is gone does", async () => {
  for (const [knock, dials] of [[() => Promise.resolve(), 1], [never, 3]]) {
    const { clock, seen } = examining({ knock });
    await clock.advance(9_000);
    assert.equal(seen.dials.length, dials);
  }
});

test("it connects only while a call waits, or would use the node", async () => {
  const { clock, first, examination, isDialling } = examining();
  await clock.advance(3_000);
  assert.equal(isDialling(), true);
  first.inflight = 0;
  for (let i = 0; i < 10; i++) {
    await clock.advance(i === 0 ? 1_500 : 500);
    assert.equal(isDialling(), false);
  }
  examination.want();
  await clock.advance(1_000);
  assert.equal(isDialling(), true);
});

test("the end of the silence leaves no attempt and no timer", async () => {
  const { clock, ending, seen, isDialling } = examining();
  await clock.advance(600);
  ending.abort();
  await clock.advance(0);
  assert.deepEqual([isDialling(), seen.knocks[0].aborted, seen.finding, clock.pending], [
    false,
    true,
    "unknown",
    0,
  ]);
});
