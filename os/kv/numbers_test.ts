/** Numbers that JSON lacks, in buckets and tables. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { connect } from "../../mod.ts";
import { inMemory } from "../../testing.ts";
import { kv, table } from "../mod.ts";

for (const declare of [kv, table]) {
  test(`${declare.name}: a NaN or an infinity that the schema refuses is not stored`, async () => {
    await using mesh = await connect(inMemory());
    for (const cents of [z.number().nullable(), z.coerce.number()]) {
      const invoices = mesh.use(declare("invoices", z.object({ items: z.array(z.object({ cents })) })));
      const good = { items: [{ cents: 1 }] };
      await invoices.set("1", good);
      for (const number of [NaN, Infinity, -Infinity]) {
        const bad = { items: [{ cents: 1 }, { cents: number }] };
        const refusal = { status: "internal", detail: /invoices\/1 .* items\[1\]\.cents: / };
        await assert.rejects(invoices.set("1", bad), refusal);
        await assert.rejects(invoices.update("1", () => bad), refusal);
      }
      assert.deepEqual(await invoices.get("1"), good);
    }
  });

  test(`${declare.name}: every other value is judged as JSON`, async () => {
    await using mesh = await connect(inMemory());
    const notes = mesh.use(
      declare("notes", z.object({ any: z.unknown(), at: z.string(), n: z.number().nullable().catch(null) })),
    );
    await notes.set("1", { any: NaN, at: new Date(0), n: Infinity, unknown: NaN });
    assert.deepEqual(await notes.get("1"), { any: null, at: "1970-01-01T00:00:00.000Z", n: null });
  });

  test(`${declare.name}: an infinity that the schema has made of null can be written back`, async () => {
    await using mesh = await connect(inMemory());
    const limit = z.number().nullable().transform((limit) => limit ?? Infinity);
    const quotas = mesh.use(declare("quotas", z.object({ used: z.number(), limit })));
    await quotas.set("1", { used: 0, limit: null });
    await quotas.update("1", (quota) => ({ ...quota, used: 1 }));
    await assert.rejects(quotas.set("1", { used: 2, limit: NaN }), { status: "internal" });
    assert.deepEqual(await quotas.get("1"), { used: 1, limit: Infinity });
  });

  test(`${declare.name}: an invalid Date is refused only if it would read back as 1970`, async () => {
    await using mesh = await connect(inMemory());
    const date = z.coerce.date();
    const plans = mesh.use(
      declare("plans", z.object({ paid: z.array(date), ends: date.nullable(), note: z.any() })),
    );
    const invalid = new Date(NaN);
    await plans.set("1", { paid: [null, new Date(1)], ends: invalid, note: invalid, unknown: invalid });
    const refusal = { status: "internal", detail: /plans\/1: paid\.1 is an invalid Date/ };
    for (const note of ["", NaN]) {
      const bad = { ends: invalid, paid: [new Date(1), invalid], note };
      await assert.rejects(plans.set("1", bad), refusal);
      await assert.rejects(plans.update("1", () => bad), refusal);
    }
    assert.deepEqual(await plans.get("1"), { paid: [new Date(0), new Date(1)], ends: null, note: null });
    const withFallback = mesh.use(declare("trials", z.object({ ends: z.preprocess((ms) => ms ?? 5, date) })));
    await withFallback.set("1", { ends: invalid });
    assert.deepEqual(await withFallback.get("1"), { ends: new Date(5) });
  });

  test(`${declare.name}: the error for a bigint names its field`, async () => {
    await using mesh = await connect(inMemory());
    const orders = mesh.use(declare("orders", z.object({ total: z.object({ cents: z.bigint() }) })));
    await assert.rejects(orders.set("1", { total: { cents: 1n } }), {
      name: "TypeError",
      message: /orders\/1: total\.cents is a bigint/,
    });
  });
}

test("a bucket of numbers refuses NaN as its whole value", async () => {
  await using mesh = await connect(inMemory());
  await assert.rejects(mesh.use(kv("sums", z.number().nullable())).set("1", NaN), {
    status: "internal",
  });
});
