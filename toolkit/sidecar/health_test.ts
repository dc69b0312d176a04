import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../testing.ts";
import { healthChanges } from "./health.ts";

test("a slow start is reported once, one failed check is tolerated, and two are not", async () => {
  const clock = new VirtualClock();
  const stop = new AbortController();
  const changes: (string | undefined)[] = [];
  let failures = Infinity;
  const check = () => Promise.resolve(failures-- > 0 ? "down" : undefined);
  const done = (async () => {
    for await (const change of healthChanges(check, { clock, interval: 5_000, signal: stop.signal })) {
      changes.push(change);
    }
  })();
  const changesWith = async (count: number, ms: number) => {
    failures = count;
    await clock.advance(ms);
    return changes.splice(0);
  };
  assert.deepEqual(await changesWith(Infinity, 4_000), []);
  assert.deepEqual(await changesWith(Infinity, 60_000), ["down"]);
  assert.deepEqual(await changesWith(0, 1_000), [undefined]);
  assert.deepEqual(await changesWith(1, 6_000), []);
  assert.deepEqual(await changesWith(2, 6_000), ["down", undefined]);
  stop.abort();
  await done;
  assert.equal(clock.pending, 0);
});
