import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../testing/virtual_clock.ts";
import { afterSilence } from "./silence.ts";
import { Transfers } from "../../../engines/redis/client/transfers.ts";

/** Returns when the silence is reported, and how often progress was, if bytes arrive for some time. */
async function outcome({ receivesFor = 0, sends = 0 }): Promise<number[]> {
  const clock = new VirtualClock();
  const began = clock.now();
  let reports = 0;
  let ended = 0;
  const hasReceived = () => clock.now() - began <= receivesFor;
  afterSilence(clock, { timeout: 2_500, sends, hasReceived, progressed: () => reports++ }, () => {
    ended = clock.now() - began;
  });
  await clock.advance(60_000);
  return [ended, reports];
}

test("the timeout begins again while bytes arrive, or while a large request may be on its way", async () => {
  assert.deepEqual(await outcome({}), [2_500, 0]);
  // The first look may see the bytes of earlier responses.
  assert.deepEqual(await outcome({ receivesFor: 1_000 }), [2_500, 0]);
  assert.deepEqual(await outcome({ receivesFor: 20_000 }), [22_500, 19]);
  assert.deepEqual(await outcome({ sends: 500_000 }), [7_500, 5]);
});

test("requests that share a connection progress while a large one is sent, and while bytes arrive", async () => {
  const clock = new VirtualClock();
  const transfers = new Transfers(clock);
  let reports = 0;
  transfers.received();
  const large = transfers.add({ sends: 300_000 });
  transfers.add({ progressed: () => reports++ });
  await clock.advance(10_000);
  assert.equal(reports, 3);
  transfers.delete(large);
  transfers.received();
  await clock.advance(10_000);
  assert.deepEqual([reports, transfers.timeToSend], [4, 0]);
});
