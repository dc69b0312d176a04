// test: own process
// test: every runtime
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../runtime/base/system/clock.ts";
import { VirtualClock } from "../../testing/virtual_clock.ts";
import { machineClock } from "./clock.ts";
import { kvFetcher } from "./kv_fetcher.ts";

test("while a request is silent, and for minutes after it, other clients of its address avoid the runtime's pool", async () => {
  using stack = new DisposableStack();
  const [clock, real, { fetch }] = [new VirtualClock(), { ...machineClock }, globalThis];
  stack.defer(() => (Object.assign(machineClock, real), globalThis.fetch = fetch));
  Object.assign(machineClock, { now: () => clock.now(), after: (ms, run) => clock.after(ms, run) });
  globalThis.fetch = (_, { takes, keepalive = true }) => takes ? sleep(clock, takes) : keepalive;
  const [silent, successor, other] = [..."aab"].map((address) =>
    stack.adopt(kvFetcher(address), (one) => one.close())
  );
  for (const takes of [3_000, 9_000, 3_000, 9_000]) {
    void silent.fetch("", { takes });
    await clock.advance(4_500);
    assert.deepEqual([await successor.fetch("", {}), await other.fetch("", {})], [takes < 4_000, true]);
    await clock.advance(360_000);
  }
});
