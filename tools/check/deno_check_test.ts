/** The task `check` uses tsc. Deno's compiler has other libraries and options, and needs several times as long. */
// test: once
// test: very heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { checkedFiles, isSource } from "./sources.ts";
import { deno, step } from "./steps.ts";

test("the types of all sources hold for Deno's compiler", async () => {
  const sources = (await checkedFiles()).filter(isSource);
  assert.ok(
    await step("deno check", deno("check", "--quiet", "--config=deno.json", ...sources)),
    "deno check has printed errors",
  );
});
