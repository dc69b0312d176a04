import assert from "node:assert/strict";
import { test } from "node:test";
import { schemaOf } from "./value_schema.ts";

const value = (type, values = null, name = "field") => ({ name, type, values });

test("the scalars of Go get their types in JSON", () => {
  const types = ["int", "uint64", "float32", "bool", "string"].map((type) => schemaOf(value(type)).type);
  assert.deepEqual(types, ["integer", "integer", "number", "boolean", "string"]);
  assert.deepEqual(schemaOf(value("[]uint8")), { type: "string", contentEncoding: "base64" });
});

test("a list of structs has the fields of its items", () => {
  const lines = value("[]Line", [value("string", null, "item"), value("[]int32", null, "sizes")]);
  assert.deepEqual(schemaOf(lines), {
    type: "array",
    items: {
      type: "object",
      properties: { item: { type: "string" }, sizes: { type: "array", items: { type: "integer" } } },
    },
  });
});

test("a map is any object, and a type that the record does not describe is any value", () => {
  assert.deepEqual(schemaOf(value("map[string]string")), { type: "object" });
  assert.deepEqual(schemaOf(value("Time")), {});
  assert.deepEqual(schemaOf(null), {});
});
