import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { dataChanges } from "../data_changes.ts";
import { storedSchema } from "../../../server/internal/stored_schema.ts";

const [text, row] = [z.string(), z.object];
const optional = text.optional();
const same = (value) => value;
const tree = (fields) => {
  const Tree = row({ ...fields, children: z.array(z.lazy(() => Tree)) });
  return Tree;
};
const tagged = (...shapes) =>
  z.discriminatedUnion("tag", shapes.map((shape, n) => row({ tag: z.literal(n), ...shape })));

/** The old schema, the new schema, the fields that queries miss, and the fields that may be renamed. */
const CHANGES = {
  "new defaults": [
    row({}),
    row({ a: text.default(""), b: z.array(text).default(["new"]), c: text.catch("") }),
  ],
  "a default for an optional field": [row({ a: optional }), row({ a: text.default("") })],
  "new optional fields": [z.looseObject({}), z.looseObject({ a: optional, b: z.coerce.date().optional() })],
  "a coercion": [row({ a: text }), row({ a: z.coerce.number().optional() }), ["a"]],
  "a union of two types": [row({ a: text }), row({ a: z.union([z.number(), text.transform(Number)]) }), [
    "a",
  ]],
  "wider fields": [
    row({ a: z.int(), b: z.enum(["x"]) }),
    row({ a: z.number().nullable(), b: z.enum(["x", "y"]) }),
  ],
  "a renamed optional field": [row({ a: optional }), row({ b: optional }), [], ["value.a"]],
  "the same in a loose object": [z.looseObject({ a: optional }), z.looseObject({ b: optional }), [], [
    "value.a",
  ]],
  "a rename with a union": [
    row({ a: text, c: text }),
    z.union([row({ b: text, c: text }), row({ a: text, c: text }).transform(same)]),
    ["b"],
  ],
  "a union whose new form takes old rows": [
    row({ a: text }),
    z.union([row({ b: optional }), row({ a: text })]),
    [],
    ["value.a"],
  ],
  "a rename and a new type with preprocess": [
    row({ a: text, c: text }),
    z.preprocess(same, row({ b: text, c: z.int() })),
    ["b", "c"],
    ["value.a"],
  ],
  "renamed nested fields": [
    row({ l: z.array(row({ a: text })).nullable(), r: z.record(text, row({ a: text })) }),
    row({ l: z.array(row({ b: optional })).nullable(), r: z.record(text, row({ b: optional })) }),
    [],
    ["value.l[].a", "value.r.*.a"],
  ],
  "an object that is no longer loose": [z.looseObject({}), row({})],
  "a removed field": [row({ a: text }), row({})],
  "a recursive type": [tree({ a: text }), tree({ b: optional }), [], ["value.a", "value.children[].a"]],
  "a further kind of row": [tagged({ a: text }), tagged({ a: text }, { b: text.default("") })],
  "a change of one kind": [
    tagged({ a: text }, { b: text }),
    tagged({ a: text }, { a: text.default("") }),
    [],
    ["value.b"],
  ],
};

for (const [change, [old, now, missed = [], renamed = []]] of Object.entries(CHANGES)) {
  test(`whether a rewrite is due after ${change}`, () => {
    for (const kind of ["table", "bucket"]) {
      const described = (schema) => ({
        subscriptions: [],
        buckets: [{ kind, name: "t", value: storedSchema(schema) }],
      });
      const { breaking, warnings } = dataChanges(described(old), described(now));
      const named = (pattern) => warnings.flatMap((warning) => pattern.exec(warning)?.[1] ?? []);
      assert.deepEqual(breaking, []);
      assert.deepEqual(named(/queries by (\S+) .* rewrite/), kind === "table" ? missed : []);
      assert.deepEqual(named(/if (\S+) is renamed .* rewrite/), renamed);
      assert.deepEqual(dataChanges(described(now), described(now)).warnings, []);
    }
  });
}
