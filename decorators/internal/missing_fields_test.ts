import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { missingFieldFinder } from "./missing_fields.ts";

test("only a required field with a type must be there, at any depth", () => {
  const output = z.object({
    lines: z.array(z.object({ sku: z.string(), note: z.string().optional(), more: z.unknown() })),
    total: z.object({ cents: z.int() }).transform(({ cents }) => ({ euros: cents / 100 })),
    at: z.date(),
  });
  const missingField = missingFieldFinder({ get: { output }, ping: {} });
  for (const value of [{ lines: [{ sku: "a" }], total: { euros: 1 }, at: new Date(0) }, undefined, null]) {
    assert.equal(missingField("get", value), undefined);
  }
  assert.equal(missingField("get", { lines: [{ sku: "a" }, {}] }), "output.lines[].sku");
  assert.equal(missingField("ping", {}), undefined);
});
