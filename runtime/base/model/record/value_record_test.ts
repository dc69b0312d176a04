import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { z } from "zod";
import { jsonSchema } from "../../schema/schema.ts";
import { valueRecordOf } from "./value_record.ts";

/** A value as Go Micro's tools print it: `name type { fields }`. */
function printed(schema: z.ZodType, levels?: number): string {
  const print = ({ name, type, values }: NonNullable<ReturnType<typeof valueRecordOf>>): string =>
    `${name} ${type}${values === null ? "" : ` { ${values.map(print).join(", ")} }`}`;
  const value = valueRecordOf("X", jsonSchema(schema, "input").schema, levels);
  return value === null ? "null" : print(value);
}

describe("a schema as Go Micro describes a value", () => {
  test("types have Go's names in a record", () => {
    const all = z.object({
      text: z.string(),
      count: z.int(),
      sum: z.number(),
      yes: z.boolean(),
      day: z.iso.date(),
    });
    assert.equal(printed(all), "X X { text string, count int64, sum float64, yes bool, day string }");
    assert.equal(printed(z.string()), "X string");
  });

  test("lists, maps, choices and optional values are described in a record", () => {
    const all = z.object({
      tags: z.array(z.string()),
      parts: z.array(z.object({ a: z.string() })),
      labels: z.record(z.string(), z.number()),
      note: z.string().nullable().optional(),
      kind: z.enum(["a", "b"]),
      id: z.union([z.string(), z.number()]),
      is: z.literal("x"),
      any: z.unknown(),
    });
    assert.equal(
      printed(all),
      "X X { tags []string, parts []object, labels map[string]float64, note string, kind string, id any, " +
        "is string, any any }",
    );
  });

  test("a record's value description ends after three levels", () => {
    const deep = z.object({ a: z.object({ b: z.object({ c: z.object({ d: z.string() }) }) }) });
    assert.equal(printed(deep), "X X { a object { b object } }");
    assert.equal(printed(deep, 1), "X X");
    assert.equal(printed(deep, 0), "null");
  });

  test("a schema may refer to itself, and combine several schemas", () => {
    interface Tree {
      name: string;
      inside: Tree[];
      next?: Tree | undefined;
    }
    const Tree: z.ZodType<Tree> = z.lazy(() =>
      z.object({ name: z.string(), inside: z.array(Tree), next: Tree.optional() })
    );
    assert.equal(
      printed(Tree),
      "X X { name string, inside []object, next object { name string, inside []object, next object } }",
    );
    assert.equal(
      printed(z.intersection(z.object({ a: z.string() }), z.object({ b: z.int() }))),
      "X X { a string, b int64 }",
    );
  });

  test("an empty schema has no value description", () => {
    assert.equal(valueRecordOf("X", {}), null);
    assert.equal(valueRecordOf("X", { $schema: "https://json-schema.org/draft/2020-12/schema" }), null);
  });

  test("a schema that makes no sense causes no error", () => {
    const loop = { $ref: "#/$defs/a", $defs: { a: { $ref: "#/$defs/a" } } };
    assert.equal(valueRecordOf("X", loop)?.type, "any");
    assert.equal(valueRecordOf("X", { type: "object", properties: { a: 1, b: null } })?.values?.length, 2);
  });
});
