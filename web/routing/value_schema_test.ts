import assert from "node:assert/strict";
import { test } from "node:test";
import { schemaOfValueRecord } from "./value_schema.ts";

const value = (type, values = null, name = "field") => ({ name, type, values });

test("the scalars of Go get their types in JSON", () => {
  const types = ["int", "uint64", "float32", "bool", "string"].map((type) =>
    schemaOfValueRecord(value(type)).type
  );
  assert.deepEqual(types, ["integer", "integer", "number", "boolean", "string"]);
  assert.deepEqual(schemaOfValueRecord(value("[]uint8")), { type: "string", contentEncoding: "base64" });
});

test("a list of structs has the fields of its items", () => {
  const lines = value("[]Line", [value("string", null, "item"), value("[]int32", null, "sizes")]);
  assert.deepEqual(schemaOfValueRecord(lines), {
    type: "array",
    items: {
      type: "object",
      properties: { item: { type: "string" }, sizes: { type: "array", items: { type: "integer" } } },
    },
  });
});

test("a map is any object, and a type that the record does not describe is any value", () => {
  assert.deepEqual(schemaOfValueRecord(value("map[string]string")), { type: "object" });
  assert.deepEqual(schemaOfValueRecord(value("Time")), {});
  assert.deepEqual(schemaOfValueRecord(null), {});
});
