/** With `zod/compile`, zod compiles each schema at its first run, and replaces the function that runs it. */
// test: own process
import "zod/compile";
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { validate } from "./schema.ts";

test("a compiled schema gives up early on a large value, before and after small ones", () => {
  let checked = 0;
  const Item = z.object({ n: z.number().refine((n) => (checked++, n > 0)) });
  const order = (length, n) => ({ orders: [{ items: Array.from({ length }, () => ({ n })) }] });
  for (const lengths of [[20_000, 1, 20_000], [1, 20_000, 1]]) {
    const schema = z.object({ orders: z.array(z.object({ items: z.array(Item) })) });
    for (const length of lengths) {
      checked = 0;
      assert.throws(() => validate(schema, order(length, 0), "input"), { status: "invalid_argument" });
      assert.ok(checked < 500, `${checked} items were checked`);
      assert.deepEqual(validate(schema, order(length, 1), "input"), order(length, 1));
    }
  }
});
