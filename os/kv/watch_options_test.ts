import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { kv } from "../mod.ts";

test("a watch refuses a signal in its first argument, where it would never end the watch", async () => {
  await using mesh = await connect(inMemory());
  const changes = mesh.use(kv("shop.carts", z.string())).watch({ prefix: "", signal: AbortSignal.abort() });
  await assert.rejects(changes[Symbol.asyncIterator]().next(), { name: "TypeError", message: /"signal"/ });
});
