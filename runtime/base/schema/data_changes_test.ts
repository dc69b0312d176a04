import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { describeService } from "../../server/internal/describe_service.ts";
import { dataChanges, type DescribedData } from "./data_changes.ts";
import type { BucketDescription } from "./declared_buckets.ts";
import type { AnySchema } from "./schema.ts";
import { storedSchema } from "../../server/internal/stored_schema.ts";

const Old = z.object({ account: z.string() });
const Stricter = Old.extend({ currency: z.string() });
const WithDefault = Old.extend({ currency: z.string().default("EUR") });

function subscribing(...handlers: readonly [queue: string | undefined, schema?: AnySchema][]): DescribedData {
  const subscriptions = handlers.map(([queue, schema]) => ({
    topic: "due",
    queue,
    event: storedSchema(schema),
  }));
  return { subscriptions, buckets: [] };
}

function storing(
  ...declared: readonly [name: string, schema?: AnySchema, kind?: BucketDescription["kind"]][]
): DescribedData {
  const buckets = declared.map(([name, schema, kind = "bucket"]) => ({
    kind,
    name,
    value: storedSchema(schema),
  }));
  return { subscriptions: [], buckets };
}

const queued = subscribing(["a", Old]);
const twoHandlers = subscribing(["a", Old], ["a", Stricter]);
const stored = storing(["a", Old]);
const twoSchemas = storing(["a", Old], ["a", z.number()]);
const field = (v: z.ZodType): DescribedData => storing(["a", z.object({ v })]);
const unusual = field(z.looseObject({ a: z.unknown(), b: z.coerce.date(), c: z.string().pipe(z.email()) }));
const DOUBT = /^bucket a: value.v is not fully compared/;
const NEW_FIELD = /^unreadable due: event.currency is a new required field$/;

const CASES: readonly [change: string, old: DescribedData, now: DescribedData, finding?: RegExp][] = [
  ["a required field of an event", queued, subscribing(["a", Stricter]), NEW_FIELD],
  ["the same without a queue", subscribing([undefined, Old]), subscribing([undefined, Stricter]), NEW_FIELD],
  [
    "the same in further handlers",
    queued,
    subscribing(["a", Old], ["a", Stricter], ["b", Stricter]),
    NEW_FIELD,
  ],
  ["a field of an event with a default", queued, subscribing(["a", WithDefault])],
  ["a union with the old event", queued, subscribing(["a", z.union([Stricter, Old])])],
  ["unchanged handlers with different schemas", twoHandlers, twoHandlers],
  ["a new subscription", subscribing(), queued],
  ["a subscription that gets a queue", subscribing([undefined, Old]), queued],
  ["a removed subscription", queued, subscribing(), /^abandoned due: .* queue a is gone/],
  [
    "a subscription that loses its queue",
    queued,
    subscribing([undefined, Old]),
    /^abandoned due: .* queue a is gone/,
  ],
  [
    "a removed queue beside another",
    subscribing(["a", Old], ["b", Old]),
    queued,
    /^abandoned due: .* queue b is gone/,
  ],
  ["a queue that moves to another topic", queued, {
    subscriptions: [{ topic: "paid", queue: "a", event: {} }],
    buckets: [],
  }, /^abandoned due: .* queue a is gone/],
  ["a renamed queue", queued, subscribing(["b", Old]), /^abandoned due: the queue a is replaced by b,/],
  [
    "a removed subscription without a queue",
    subscribing([undefined, Old]),
    subscribing(),
    /^topic due: .* no queue/,
  ],
  ["an event that had no schema", subscribing(["a"]), queued, /^topic due is not compared/],
  ["an event that has no schema now", queued, subscribing(["a"]), /^topic due is not compared/],
  ["a required field of a value", stored, storing(["a", Stricter]), /^unreadable a: value.currency is a new/],
  ["another type of a value", stored, storing(["a", z.number()]), /^unreadable a: value is number now/],
  ["a field of a value with a default", stored, storing(["a", WithDefault])],
  [
    "a type for an untyped field",
    field(z.unknown()),
    field(z.string()),
    /^unreadable a: value.v no longer takes every/,
  ],
  [
    "a new field of a loose object",
    field(z.looseObject({})),
    field(Old.partial().loose()),
  ],
  [
    "a required field of a loose object",
    field(z.looseObject({})),
    field(Old.loose()),
    /^unreadable a: value.v.account is a new/,
  ],
  [
    "a new field of a record",
    field(z.record(z.string(), z.int())),
    field(Old.partial().loose()),
    /^unreadable a: value.v.account is string/,
  ],
  ["a new catch", field(z.enum(["a", "b"])), field(z.enum(["a"]).catch("a")), DOUBT],
  ["a new coercion", field(z.number()), field(z.coerce.string()), DOUBT],
  ["a new preprocess", field(z.number()), field(z.preprocess(String, z.string())), DOUBT],
  ["a new pipe", field(z.string()), field(z.string().pipe(z.email())), DOUBT],
  ["a new field with a catch", queued, subscribing(["a", Old.extend({ n: z.number().catch(1) })])],
  ["a new transform", field(z.string()), field(z.string().transform(String))],
  ["unchanged fields of all these kinds", unusual, unusual],
  ["a new bucket", stored, storing(["a", Old], ["b", Stricter])],
  ["an unchanged bucket with two schemas", twoSchemas, twoSchemas],
  [
    "a removed field of a value",
    storing(["a", Stricter]),
    storing(["a", Old.loose()]),
    /^bucket a: old nodes may not read/,
  ],
  ["a renamed bucket", stored, storing(["b", Old]), /^abandoned a: seems to be renamed to b,/],
  ["a removed bucket", storing(["a", Old], ["b", Old]), stored, /^bucket b is no longer declared/],
  ["a bucket that becomes a table", stored, storing(["a", Old, "table"]), /^bucket a is a table now/],
  ["a value that had no JSON Schema", storing(["a"]), stored, /^bucket a is not compared/],
  ["a value that has no JSON Schema now", stored, storing(["a"]), /^bucket a is not compared/],
];

for (const [change, old, now, finding] of CASES) {
  test(`dataChanges ${finding === undefined ? "passes" : "reports"} ${change}`, () => {
    const { breaking, warnings } = dataChanges(old, now);
    const found = [
      ...breaking.map(({ effect, name, reason }) => `${effect} ${name}: ${reason}`),
      ...warnings,
    ];
    if (finding === undefined) return assert.deepEqual(found, []);
    assert.equal(found.length, 1, found.join("\n"));
    assert.match(found[0]!, finding);
  });
}

test("dataChanges passes a signal without a value", () => {
  const workflow = { version: 1, signals: { paid: z.void(), other: z.string().transform(Number) } };
  const described = describeService(
    { endpoints: [], subscriptions: [], jobs: [{ member: "pay", workflow }] },
    { buckets: [] },
  );
  assert.match(dataChanges(described, described).warnings.join(), /^workflow pay: signals.other [^,]*$/);
});
