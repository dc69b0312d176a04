import assert from "node:assert/strict";
import { describe, test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import type { EndpointDefinition } from "../model/definition.ts";
import { RESUME_BY } from "../model/resume.ts";
import { breakingChanges } from "./breaking_changes.ts";
import { describeEndpoint } from "./description.ts";
import type { AnySchema } from "./schema.ts";

type Method = Partial<Pick<EndpointDefinition, "input" | "output" | "kind" | "errors" | "metadata">>;

/** What breaks a caller of one method when another takes its place, a line each. */
function breaks(old: Method, now: Method | undefined): string[] {
  const service = (method: Method | undefined) => ({
    endpoints: method === undefined ? [] : [
      describeEndpoint({ name: "Catalog.Find", member: "find", idempotent: false, ...method }),
    ],
  });
  return breakingChanges(service(old), service(now)).map(({ endpoint, path, reason }) => {
    assert.equal(endpoint, "Catalog.Find");
    return `${path} ${reason}`.trim();
  });
}

/** What breaks when a schema takes another's place: where callers send it, and where they get it. */
type Case = readonly [name: string, old: AnySchema, now: AnySchema, input: string[], output: string[]];

const s = z.string();
const n = z.number();
const Tree: z.ZodType = z.object({
  name: s,
  get children() {
    return z.array(Tree);
  },
});
const NewTree: z.ZodType = z.object({
  title: s,
  get children() {
    return z.array(NewTree);
  },
});
const Address = z.object({ street: s });
const NewAddress = z.object({ street: n });

const cases: readonly Case[] = [
  [
    "a date becomes a string",
    z.object({ at: z.date() }),
    z.object({ at: s }),
    ["at is string now, not Date"],
    ["at is string now, not Date"],
  ],
  [
    "a string becomes a date that accepts strings",
    z.object({ at: s }),
    z.object({ at: z.coerce.date() }),
    [],
    ["at is Date now, not string"],
  ],
  ["nothing changes", z.object({ a: s }), z.object({ a: s }), [], []],
  ["a field is renamed", z.object({ name: s }), z.object({ title: s }), ["title is a new required field"], [
    "name is gone",
  ]],
  [
    "a required field is added",
    z.object({ a: s }),
    z.object({ a: s, b: s }),
    ["b is a new required field"],
    [],
  ],
  ["an optional field is added", z.object({ a: s }), z.object({ a: s, b: s.optional() }), [], []],
  ["a field with a default is added", z.object({ a: s }), z.object({ a: s, b: s.default("") }), [], []],
  ["a required field is removed", z.object({ a: s, b: s }), z.object({ a: s }), [], ["b is gone"]],
  ["an optional field is removed", z.object({ a: s, b: s.optional() }), z.object({ a: s }), [], []],
  ["a field becomes optional", z.object({ a: s }), z.object({ a: s.optional() }), [], [
    "a may be missing now",
  ]],
  ["a field becomes required", z.object({ a: s.optional() }), z.object({ a: s }), ["a is required now"], []],
  ["a field becomes nullable", z.object({ a: s }), z.object({ a: s.nullable() }), [], ["a may be null now"]],
  ["a field is nullable no longer", z.object({ a: s.nullable() }), z.object({ a: s }), [
    "a no longer takes null",
  ], []],
  ["a field gets another type", z.object({ a: s }), z.object({ a: n }), ["a is number now, not string"], [
    "a is number now, not string",
  ]],
  ["an object becomes a string", z.object({ a: s }), s, ["is string now, not object"], [
    "is string now, not object",
  ]],
  [
    "numbers become integers",
    z.object({ a: n }),
    z.object({ a: z.int() }),
    ["a is integer now, not number"],
    [],
  ],
  ["integers become numbers", z.object({ a: z.int() }), z.object({ a: n }), [], [
    "a is number now, not integer",
  ]],
  ["an enum gets a value", z.enum(["a", "b"]), z.enum(["a", "b", "c"]), [], ['may be "c" now']],
  ["an enum loses a value", z.enum(["a", "b", "c"]), z.enum(["a", "b"]), ['no longer takes "c"'], []],
  ["a string becomes an enum", s, z.enum(["a", "b"]), ['is "a" | "b" now, not string'], []],
  ["an enum becomes a string", z.enum(["a", "b"]), s, [], ['is string now, not "a" | "b"']],
  ["a literal becomes an enum", z.literal("a"), z.enum(["a", "b"]), [], ['may be "b" now']],
  [
    "an enum becomes a union of literals",
    z.enum(["a", "b"]),
    z.union([z.literal("b"), z.literal("a")]),
    [],
    [],
  ],
  ["an item gets another type", z.array(s), z.array(n), ["[] is number now, not string"], [
    "[] is number now, not string",
  ]],
  [
    "a field of an item is renamed",
    z.object({ items: z.array(z.object({ name: s })) }),
    z.object({ items: z.array(z.object({ title: s })) }),
    ["items[].title is a new required field"],
    ["items[].name is gone"],
  ],
  ["a tuple gets longer", z.tuple([s]), z.tuple([s, n]), ["[1] is a new required item"], []],
  ["a tuple gets shorter", z.tuple([s, n]), z.tuple([s]), ["[1] is no longer accepted"], ["[1] is gone"]],
  ["a record's values get another type", z.record(s, s), z.record(s, n), ["* is number now, not string"], [
    "* is number now, not string",
  ]],
  ["a record becomes an object", z.record(s, n), z.object({ a: n }), ["a is a new required field"], []],
  ["an object becomes a record", z.object({ a: n }), z.record(s, n), [], ["a is gone"]],
  ["a record of known keys becomes an object", z.record(z.enum(["a"]), n), z.object({ a: n }), [], []],
  ["a record gets a key", z.record(z.enum(["a"]), n), z.record(z.enum(["a", "b"]), n), [
    "b is a new required field",
  ], []],
  ["an object becomes strict", z.object({ a: s }), z.strictObject({ a: s }), [], []],
  ["a strict object loses a field", z.strictObject({ a: s, b: s }), z.strictObject({ a: s }), [
    "b is no longer accepted",
  ], [
    "b is gone",
  ]],
  ["a union gets a member", z.union([s, n]), z.union([s, n, z.boolean()]), [], ["may be boolean now"]],
  ["a union loses a member", z.union([s, n, z.boolean()]), z.union([s, n]), ["no longer takes boolean"], []],
  ["a type becomes a union", s, z.union([n, s]), [], ["may be number now"]],
  [
    "a member of a tagged union changes",
    z.discriminatedUnion("t", [z.object({ t: z.literal("a"), x: s }), z.object({ t: z.literal("b") })]),
    z.discriminatedUnion("t", [z.object({ t: z.literal("b") }), z.object({ t: z.literal("a"), y: s })]),
    ["y is a new required field"],
    ["x is gone"],
  ],
  [
    "a tagged union gets a member",
    z.discriminatedUnion("t", [z.object({ t: z.literal("a") })]),
    z.discriminatedUnion("t", [z.object({ t: z.literal("a") }), z.object({ t: z.literal("b") })]),
    [],
    ["may be this object now"],
  ],
  ["a recursive type stays", Tree, Tree, [], []],
  ["a recursive type renames a field", Tree, NewTree, ["title is a new required field"], ["name is gone"]],
  [
    "a type that is used twice changes",
    z.object({ from: Address, to: Address }),
    z.object({ from: NewAddress, to: NewAddress }),
    ["from.street is number now, not string", "to.street is number now, not string"],
    ["from.street is number now, not string", "to.street is number now, not string"],
  ],
  ["an intersection loses a field", z.object({ a: s }).and(z.object({ b: s })), z.object({ a: s }), [], [
    "b is gone",
  ]],
  [
    "an intersection becomes an object",
    z.object({ a: s }).and(z.object({ b: s })),
    z.object({ a: s, b: s }),
    [],
    [],
  ],
  ["a number's range narrows", n.min(0).max(10), n.min(1).max(9), [
    "must be at least 1 now",
    "must be at most 9 now",
  ], []],
  ["a number's range widens", n.min(1).max(9), n.min(0).max(10), [], []],
  ["an end of a range is left out", n.min(0), n.gt(0), ["must be above 0 now"], []],
  ["a range of integers is written otherwise", z.int().gt(0), z.int().min(1), [], []],
  ["a string gets shorter", s, s.min(1).max(5), [
    "must have at least 1 characters now",
    "must have at most 5 characters now",
  ], []],
  ["a string gets a format", s, z.email(), ["must be email now"], []],
  ["a string gets a pattern", s, s.regex(/^a/), ["must match ^a now"], []],
  ["a list gets a least length", z.array(s), z.array(s).min(1), ["must have at least 1 items now"], []],
  [
    "a date stays, beside a field that is renamed",
    z.object({ at: z.date(), name: s }),
    z.object({ at: z.date(), title: s }),
    [
      "title is a new required field",
    ],
    ["name is gone"],
  ],
  ["nothing is known of the old schema", v.object({ a: v.string() }), z.object({ b: s }), [], []],
  ["nothing is known of the new schema", z.object({ a: s }), v.object({ b: v.string() }), [], []],
  ["anything becomes a string", z.any(), s, ["is required now"], []],
  ["a string becomes anything", s, z.unknown(), [], []],
];

describe("changes that break the callers of an old version", () => {
  for (const [name, old, now, input, output] of cases) {
    test(`${name}, in an input`, () => {
      const expected = input.map((line) =>
        /^\[/.test(line)
          ? `input${line}`
          : /^(is|must|may|no) /.test(line)
          ? `input ${line}`
          : `input.${line}`
      );
      assert.deepEqual(breaks({ input: old }, { input: now }), expected);
    });
    test(`${name}, in an output`, () => {
      const expected = output.map((line) =>
        /^\[/.test(line)
          ? `output${line}`
          : /^(is|must|may|no) /.test(line)
          ? `output ${line}`
          : `output.${line}`
      );
      assert.deepEqual(breaks({ output: old }, { output: now }), expected);
    });
  }

  test("a removed method is a breaking change", () => {
    assert.deepEqual(breaks({}, undefined), ["is gone"]);
    assert.deepEqual(
      breakingChanges({ endpoints: [] }, {
        endpoints: [describeEndpoint({ name: "A.B", member: "b", idempotent: false })],
      }),
      [],
    );
  });

  test("a method that starts or stops streaming is a breaking change", () => {
    assert.deepEqual(breaks({ output: s }, { output: s, kind: "server" }), ["returns a stream now"]);
    assert.deepEqual(breaks({ output: s, kind: "server" }, { output: s }), [
      "no longer returns a stream",
    ]);
    assert.deepEqual(breaks({ input: s, kind: "unary" }, { input: s, kind: "client" }), [
      "takes a stream now",
    ]);
    assert.deepEqual(breaks({ output: s }, { output: s, kind: "unary" }), []);
  });

  test("a schema for the whole input or output that is added or removed is compared", () => {
    const A = z.object({ a: s });
    assert.deepEqual(breaks({}, { input: A }), ["input is required now"]);
    assert.deepEqual(breaks({}, { input: A.optional() }), []);
    assert.deepEqual(breaks({ input: A.optional() }, { input: A }), ["input is required now"]);
    assert.deepEqual(breaks({ input: A }, { input: A.optional() }), []);
    assert.deepEqual(breaks({ input: A }, {}), []);
    assert.deepEqual(breaks({ output: A }, {}), ["output is gone"]);
    assert.deepEqual(breaks({}, { output: A }), []);
  });

  test("malicious schemas do not hang the comparison", () => {
    const endpoint = (output: Record<string, unknown>) => ({
      endpoints: [{ name: "A.B", input: {}, output }],
    });
    const $defs: Record<string, unknown> = { end: { type: "string" }, self: { $ref: "#/$defs/self" } };
    for (let i = 0; i < 60; i++) {
      const next = { $ref: `#/$defs/${i === 59 ? "end" : `n${i + 1}`}` };
      $defs[`n${i}`] = {
        anyOf: [{ type: "array", items: next }, { type: "object", properties: { a: next, b: next } }],
      };
    }
    const odd = [
      { $ref: "#/$defs/n0", $defs },
      { $ref: "#/$defs/self", $defs },
      { $ref: "https://example.com/schema" },
      { $ref: "#/nowhere" },
      { type: "object", properties: null, required: 1 },
      { type: ["string", 1], enum: "a", anyOf: {} },
      { allOf: [{ $ref: "#" }] },
      { anyOf: [{ $ref: "#" }] },
    ];
    for (const one of odd) {
      for (const other of odd) breakingChanges(endpoint(one), endpoint(structuredClone(other)));
    }
  });
});

test("a declared error that is gone or has changed breaks callers, and a new one does not", () => {
  const taken = { status: "aborted", data: z.object({ seat: s }) };
  const withErrors = (errors) => breaks({ errors: { Taken: taken } }, { errors });
  assert.deepEqual(
    withErrors({ Taken: { ...taken, data: z.object({ seat: s, row: n }) }, Other: taken }),
    [],
  );
  assert.deepEqual(withErrors(undefined), ["errors.Taken is gone"]);
  assert.deepEqual(withErrors({ Taken: { ...taken, status: "not_found" } }), [
    "errors.Taken has the status not_found now",
  ]);
  assert.deepEqual(withErrors({ Taken: { status: "aborted" } }), ["errors.Taken.data is gone"]);
  assert.deepEqual(withErrors({ Taken: { ...taken, data: z.object({}) } }), [
    "errors.Taken.data.seat is gone",
  ]);
});

test("a stream that loses resumeBy breaks its readers", () => {
  const plain = { kind: "server_stream" };
  const resumable = { ...plain, metadata: { [RESUME_BY]: "id" } };
  assert.deepEqual(breaks(resumable, plain), ["no longer has resumeBy, so its readers cannot resume"]);
  assert.deepEqual([...breaks(plain, resumable), ...breaks(resumable, resumable)], []);
});

test("a method that begins to require an idempotency key breaks its callers", () => {
  const optional = { metadata: { "idempotency-key": "true" } };
  const required = { metadata: { "idempotency-key": "required" } };
  assert.deepEqual(breaks(optional, required), ["now requires an idempotency key"]);
  assert.deepEqual([breaks(required, optional), breaks(required, required)], [[], []]);
});
