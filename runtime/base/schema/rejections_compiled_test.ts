// test: own process
import "zod/compile";
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { validate } from "./schema.ts";

test("a schema that zod compiles at its first run accepts, refuses and rejects as any other", async () => {
  let runs = 0;
  const positive = z.object({ n: z.int().refine((n) => ++runs && n > 0) });
  const away = async () => assert.fail(await "away");
  const rejecting = [z.int().transform(away), z.int().refine(away)].map((n) =>
    z.object({ a: z.object({ n }) })
  );
  for (const _ of [1, 2]) {
    runs = 0;
    assert.throws(() => validate(positive, { n: 0 }, "input"), { status: "invalid_argument" });
    assert.ok(runs <= 2);
    assert.deepEqual(validate(positive, { n: 1 }, "input"), { n: 1 });
    for (const schema of rejecting) await assert.rejects(validate(schema, { a: { n: 1 } }, "input"), /away/);
  }
  await new Promise((resolve) => setTimeout(resolve));
});
