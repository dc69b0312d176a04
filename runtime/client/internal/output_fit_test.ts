import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { outputShapeOf } from "../../codec/native_types.ts";
import { misfitOf } from "./output_fit.ts";

const misfit = (schema, value) => misfitOf(outputShapeOf(schema), value, "output");
const Paid = z.object({ kind: z.literal("paid"), cents: z.int() });
const Open = z.object({ kind: z.literal("open") });

test("a value fits if it has all that the caller's type promises", () => {
  for (
    const [schema, value] of [
      [z.object({ a: z.int(), b: z.string().optional() }), { a: 1, c: 2 }],
      [z.object({ a: z.string().nullable(), b: z.unknown() }), { a: null, b: undefined }],
      [z.object({ at: z.date(), n: z.bigint() }), { at: new Date(0), n: 1n }],
      [z.object({ at: z.date(), n: z.bigint() }), { at: new Date(0).toJSON(), n: 1 }],
      [z.object({ n: z.string().transform(Number) }), { n: 1 }],
      [z.array(z.union([Paid, Open])), [{ kind: "open" }, { kind: "paid", cents: 1 }]],
      [z.record(z.string(), z.boolean()), { a: true }],
      [z.object({ a: z.int() }).optional(), undefined],
      [z.tuple([z.number(), z.number(), z.instanceof(Uint8Array)]), [0.5, 2n ** 60n, "AQ=="]],
    ]
  ) assert.equal(misfit(schema, value), undefined, JSON.stringify(Object.keys(value ?? {})));
});

test("a missing field or another type is named", () => {
  for (
    const [schema, value, expected] of [
      [z.object({ blocked: z.boolean() }), { isBlocked: true }, "output.blocked is missing"],
      [z.object({ blocked: z.boolean().default(false) }), {}, "output.blocked is missing"],
      [z.object({ blocked: z.boolean() }), { blocked: "no" }, "output.blocked has another type"],
      [z.object({ n: z.int() }), { n: true }, "output.n has another type"],
      [z.object({ a: z.object({ b: z.int() }) }), { a: null }, "output.a has another type"],
      [z.object({ a: z.object({ b: z.int() }) }), { a: [] }, "output.a has another type"],
      [z.array(z.union([Paid, Open])), [{ kind: "open" }, { kind: "paid" }], "output.1.cents is missing"],
      [z.enum(["paid"]), 1, "output has another type"],
      [
        z.union([Paid, Paid.extend({ kind: z.literal("open") })]),
        { kind: "void" },
        "output.cents is missing",
      ],
      [z.record(z.string(), z.boolean()), { a: 1 }, "output.a has another type"],
    ]
  ) assert.equal(misfit(schema, value), expected);
});

test("a new value of an enum fits", () => {
  assert.equal(misfit(z.array(z.enum(["paid"])), ["paid", "refunded"]), undefined);
  assert.equal(misfit(z.object({ level: z.literal([1, 2]) }), { level: 3 }), undefined);
  assert.equal(misfit(z.union([Paid, Open]), { kind: "void", cents: 1 }), undefined);
});
