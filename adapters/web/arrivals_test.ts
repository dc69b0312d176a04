/** The wait of a stopping server for requests that are on their way. */
// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../testing.ts";
import { lateRequests } from "./arrivals.ts";

async function waitedFor(count, firstDelay = 0) {
  const virtual = new VirtualClock();
  const start = virtual.now();
  const elapsed = () => virtual.now() - start;
  const delays = [firstDelay];
  const clock = {
    now: () => virtual.now(),
    after: (ms, ...rest) => virtual.after(ms + (delays.pop() ?? 0), ...rest),
  };
  const waited = lateRequests(() => count(elapsed()), { clock, signal: new AbortController().signal })
    .then(elapsed);
  await virtual.advance(1_000);
  return await waited;
}

test("the wait ends 10 ms after the last request, and after 250 ms at the latest", async () => {
  assert.equal(await waitedFor(() => 0), 10);
  assert.equal(await waitedFor((ms) => Math.min(ms, 20)), 30);
  assert.equal(await waitedFor((ms) => ms), 250);
});

test("time in which the process did not run does not count as quiet", async () => {
  assert.equal(await waitedFor((ms) => ms < 56 ? 0 : 1, 50), 66);
});
