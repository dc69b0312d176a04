import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync, gzipSync } from "node:zlib";
import { text, utf8 } from "./bytes.ts";
import { gunzip, gzip } from "./compression.ts";

const INPUT = { limit: 100_000, what: "input", id: "test" } as const;

test("gzip agrees with zlib in both directions", async () => {
  for (const message of ["", Array.from({ length: 9_000 }, (_, i) => i * 7919).join()]) {
    assert.equal(text(gunzipSync(await gzip(utf8(message)))), message);
    assert.equal(text(await gunzip(gzipSync(message), INPUT)), message);
  }
});

test("gunzip stops at the limit", async () => {
  assert.equal((await gunzip(gzipSync(new Uint8Array(100_000)), INPUT)).length, 100_000);
  for (const size of [100_001, 10_000_000]) {
    await assert.rejects(gunzip(gzipSync(new Uint8Array(size)), INPUT), { status: "resource_exhausted" });
  }
});

test("gunzip refuses bytes that are not gzip or are cut off", async () => {
  for (const bytes of [utf8("this is not gzip"), gzipSync("hello").subarray(0, 15)]) {
    await assert.rejects(gunzip(bytes, INPUT), { status: "invalid_argument" });
  }
});
