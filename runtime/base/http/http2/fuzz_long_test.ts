import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { fuzz } from "../../../../tests/support/suites/http2_fuzz.ts";

const MIB = 1_048_576;

test("100 million random frames and header blocks cause no crash, in bounded memory", async () => {
  let peak = 0;
  for (let seed = 1; seed <= 1_000; seed++) {
    fuzz(100_000, seed);
    peak = Math.max(peak, process.memoryUsage.rss());
    assert.ok(peak < 400 * MIB, `${peak} bytes of memory after seed ${seed}`);
    await setImmediate();
  }
  console.log(`most memory: ${Math.round(peak / MIB)} MiB`);
});
