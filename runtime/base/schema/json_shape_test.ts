import assert from "node:assert/strict";
import { test } from "node:test";
import * as z from "zod";
import { inputShapeOf } from "./json_input.ts";
import { Shape } from "./json_shape.ts";

const isDate = (shape) => shape.types.has("Date");

test("keysContaining leaves out the missing fields, and those that cannot have a match", () => {
  const fields = { name: z.string(), at: z.date(), log: z.array(z.date()), toString: z.date().optional() };
  const value = { name: "a", at: "", log: [], other: "" };
  const closed = inputShapeOf(z.object(fields));
  assert.deepEqual(closed.keysContaining(isDate, value), ["at", "log"]);
  assert.deepEqual(closed.keysContaining(isDate, { log: [] }), ["log"]);
  assert.deepEqual(closed.keysContaining((shape) => shape.types.has("string"), value), ["name"]);
  const open = inputShapeOf(z.object(fields).catchall(z.date()));
  assert.ok(open.keysContaining(isDate, value).includes("other"));
});

test("keysContaining keeps a field of a protobuf message under its other name", () => {
  const message = Shape.of({ type: "object", properties: { userId: { type: "string" } } });
  assert.deepEqual(message.keysContaining((shape) => shape.types.has("string"), { user_id: "a" }), [
    "user_id",
  ]);
});
