import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { z } from "zod";
import { LIMITS } from "../../runtime/base/model/policy.ts";
import { jsonSchema } from "../../runtime/base/schema/schema.ts";
import { fieldsOrJsonOf, restInputOf, type Schema } from "./input.ts";
import { JSON_CODEC } from "./json.ts";

const ofQuery = (input: Schema, query: string) => JSON_CODEC.decode(restInputOf({ input }, { query }));

test("a text becomes what its field's schema says, and stays a text if it does not fit", () => {
  const schema = {
    properties: {
      n: { type: "number" },
      i: { type: "integer" },
      b: { type: "boolean" },
      s: { type: "string" },
      list: { type: "array", items: { type: "integer" } },
      nullable: { anyOf: [{ type: "integer" }, { type: "null" }] },
      either: { anyOf: [{ type: "number" }, { type: "string" }] },
      level: { enum: [1, 2] },
      object: { type: "object" },
    },
  };
  assert.deepEqual(ofQuery(schema, "n=1.5&i=7&b=true&s=7&list=1&list=2&nullable=null&level=2"), {
    n: 1.5,
    i: 7,
    b: true,
    s: "7",
    list: [1, 2],
    nullable: null,
    level: 2,
  });
  assert.deepEqual(ofQuery(schema, "list=3&object=%7B%22a%22:1%7D&either=x&unknown=1"), {
    list: [3],
    object: { a: 1 },
    either: "x",
    unknown: "1",
  });
  assert.deepEqual(ofQuery(schema, "n=&i=seven&b=yes&i=8"), { i: ["seven", 8], b: "yes" });
  assert.deepEqual(ofQuery(schema, "i=9007199254740993"), { i: 9007199254740993n });
  assert.deepEqual(ofQuery(schema, "i=007"), { i: 7 });
});

test("fields of unions, intersections and references are found", () => {
  const Node: z.ZodType = z.lazy(() => z.object({ n: z.int(), next: Node.optional() }));
  const recursive = jsonSchema(Node, "input").schema;
  assert.deepEqual(ofQuery(recursive, "n=1"), { n: 1 });
  const union = jsonSchema(z.union([z.object({ a: z.int() }), z.object({ b: z.boolean() })]), "input").schema;
  assert.deepEqual(ofQuery(union, "a=1&b=true"), { a: 1, b: true });
  const both = jsonSchema(z.intersection(z.object({ a: z.int() }), z.object({ b: z.int() })), "input").schema;
  assert.deepEqual(ofQuery(both, "b=2"), { b: 2 });
  const circle = { properties: { a: { $ref: "#/properties/a" } } };
  assert.deepEqual(ofQuery(circle, "a=1"), { a: "1" });
});

test("names that objects have by themselves are fields like others", () => {
  const input = ofQuery({}, "__proto__=x&constructor=y");
  assert.deepEqual(Object.entries(input as object), [["__proto__", "x"], ["constructor", "y"]]);
});

test("JSON for a workflow's message with bytes is the message, unless it has other keys and so is a file", () => {
  const properties = { name: { type: "string" }, data: { type: "string", contentEncoding: "base64" } };
  const input = { type: "object", properties: { input: { type: "object", properties } } };
  const started = (json: string) => {
    const body = { bytes: new TextEncoder().encode(json), contentType: "application/json" };
    return JSON_CODEC.decode(restInputOf({ input, body: "input", bodyIsValue: true }, { body })).input;
  };
  assert.deepEqual(started(`{"name":"a"}`), { name: "a" });
  assert.equal(atob(started(`{"name":"a","rows":[]}`).data), `{"name":"a","rows":[]}`);
});

test("a text that the schema takes becomes a number only if the number is written so, apart from trailing zeros", () => {
  const read = (other, text) =>
    ofQuery(
      jsonSchema(z.object({ a: z.union([z.number(), other]) }), "input").schema,
      `a=${encodeURIComponent(text)}`,
    ).a;
  for (const text of ["007", "07.50", "1.", "1e3", "0x10", " 1", "+1", "-0", "12345678901234567890"]) {
    assert.equal(read(z.string().min(1), text), text);
  }
  const prices = ["19.99", "19.90", "20.00", "0.50", "-1.50", "100"];
  assert.deepEqual(prices.map((text) => read(z.string().min(1), text)), [19.99, 19.9, 20, 0.5, -1.5, 100]);
  assert.equal(read(z.enum(["1.10", "1.20"]), "1.10"), "1.10");
  const percent = z.string().min(1).refine((text) => text.endsWith("%"));
  const piped = z.string().max(5).pipe(z.enum(["max"]));
  const withDate = z.object({ a: z.union([z.number(), percent]), at: z.date() });
  assert.equal(ofQuery(jsonSchema(withDate, "input").schema, "a=007").a, 7);
  assert.deepEqual(["7", "-1.5", "1e+21"].map((text) => read(z.string().min(1), text)), [7, -1.5, 1e21]);
  for (const other of [z.literal("007"), z.string().length(3), z.string().regex(/^\d+$/)]) {
    assert.equal(read(other, "007"), "007");
  }
  for (
    const other of [
      z.literal("all"),
      z.string().min(4),
      z.string().max(2),
      z.uuid(),
      z.url(),
      z.null(),
      percent,
      piped,
    ]
  ) {
    assert.equal(read(other, "007"), 7);
  }
  assert.equal(read(z.union([z.string().min(1), z.bigint()]), "12345678901234567890"), 12345678901234567890n);
});

test("a number wins over a text that valibot checks in a way that JSON Schema does not show", () => {
  const read = (text) => {
    const union = v.union([v.number(), text]);
    // As @valibot/to-json-schema does.
    const input = ({ libraryOptions }) => {
      const a = { anyOf: [{ type: "number" }, { type: "string" }] };
      return {
        properties: { a: libraryOptions?.overrideSchema({ valibotSchema: union, jsonSchema: a }) ?? a },
      };
    };
    const standard = { ...union["~standard"], jsonSchema: { input } };
    return ofQuery(jsonSchema({ "~standard": standard }, "input").schema, "a=01.5").a;
  };
  const percent = v.pipe(v.string(), v.check((text) => text.endsWith("%")));
  const checked = [percent, v.pipe(percent, v.nonEmpty()), v.pipe(v.string(), v.picklist(["max"]))];
  assert.deepEqual(checked.map(read), [1.5, 1.5, 1.5]);
  assert.deepEqual([v.string(), v.pipe(v.string(), v.maxLength(9), v.title("a"))].map(read), [
    "01.5",
    "01.5",
  ]);
});

test("an input stays a value only if JSON would not change it", () => {
  const read = (known) => fieldsOrJsonOf({ input: {} }, { known }, LIMITS);
  const flat = { id: "thé", limit: 20, isOpen: false };
  assert.deepEqual(read(flat), flat);
  assert.notEqual(read(flat), flat);
  const changed = [-0, 2 ** 53, 7n, undefined, new Date(0), Uint8Array.of(1), [1]].map((a) => ({
    a,
  }));
  for (const input of [...changed, { ["__proto__"]: "a" }, new Date(0), ["a"], "a", null]) {
    assert.deepEqual(read(input), JSON_CODEC.encode(input));
  }
});
