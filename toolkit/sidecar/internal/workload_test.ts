// test: once
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing.ts";
import { Workload } from "./workload.ts";

/** Returns after how many seconds a check without a response fails, while `each` runs every second. */
async function secondsToFail(workload, clock, each = (_second) => {}) {
  let signal;
  const result = workload.check((given) => {
    signal = given;
    return new Promise((resolve) => signal.addEventListener("abort", () => resolve("late")));
  });
  let seconds = 0;
  while (!signal.aborted && seconds < 100) {
    await clock.advance(1_000);
    each(++seconds);
  }
  assert.ok(signal.aborted);
  assert.equal(await result, "late");
  assert.equal(clock.pending, 0);
  return seconds;
}

test("a check waits for earlier requests as long as they get responses, but not for later ones", async () => {
  const clock = new VirtualClock();
  const workload = new Workload(clock);
  assert.equal(await secondsToFail(workload, clock), 2);
  const requests = Array.from({ length: 5 }, () => workload.begin());
  const respond = (second) => {
    if (second % 9 !== 0) return;
    requests.shift().end({ answered: true });
    requests.push(workload.begin());
  };
  assert.equal(await secondsToFail(workload, clock, respond), 48);
});

test("a program that hangs fails its checks, also if its requests time out and new ones come", async () => {
  const clock = new VirtualClock();
  const workload = new Workload(clock);
  let request = workload.begin();
  assert.equal(await secondsToFail(workload, clock), 12);
  request.end({ answered: false });
  request = workload.begin();
  assert.equal(await secondsToFail(workload, clock), 2);
  request.end({ answered: true });
  await clock.advance(60_000);
  workload.begin();
  assert.equal(await secondsToFail(workload, clock), 12);
});

test("a busy program that reports a problem fails its check", async () => {
  const workload = new Workload(new VirtualClock());
  workload.begin();
  assert.equal(await workload.check(() => Promise.resolve("HTTP 503")), "HTTP 503");
});

test("an old request without a response is forgotten once the idle program passes a check", async () => {
  const clock = new VirtualClock();
  const workload = new Workload(clock);
  for (const [problem, seconds] of [[undefined, 12], ["HTTP 503", 2], [undefined, 12]]) {
    workload.begin().end({ answered: false });
    await clock.advance(60_000);
    await workload.check(() => Promise.resolve(problem));
    const request = workload.begin();
    assert.equal(await secondsToFail(workload, clock), seconds);
    request.end({ answered: false });
  }
});

test("a check that passes beside an open request leaves that request its time", async () => {
  const clock = new VirtualClock();
  const workload = new Workload(clock);
  workload.begin();
  await clock.advance(4_000);
  await workload.check(() => Promise.resolve(undefined));
  assert.equal(await secondsToFail(workload, clock), 8);
});
