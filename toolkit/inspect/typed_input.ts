/**
 * Converts an input that a person has typed as JSON to the values that a method takes.
 *
 * @module
 */

import { isPlainObject } from "../../os/shared/freeze.ts";
import { withNativeTypes } from "../../runtime/base/schema/json_input.ts";
import { type Schema, Shape } from "../../runtime/base/schema/json_shape.ts";
import { readJson } from "../../runtime/base/util/json.ts";

/**
 * Returns the input with dates, bytes, bigints, sets and maps where its schema has them. It may change the given value.
 *
 * @throws {MuonError} `invalid_argument`, if a text for bytes is not base64.
 */
export function fromTypedJson(input: unknown, schema: Schema): unknown {
  const shape = Shape.of(schema);
  return withCollections(withNativeTypes(shape, input), shape);
}

function withCollections(value: unknown, shape: Shape | undefined): unknown {
  if (!shape?.contains(isCollection)) return value;
  // `muon call` reads `field=["a"]` as text, because a registry record has no type for a set or a map.
  if (
    typeof value === "string" && isCollection(shape) && !shape.members.some(({ type }) => type === "string")
  ) {
    value = withNativeTypes(shape, jsonOrText(value));
  }
  if (Array.isArray(value)) {
    const items = value.map((item, index) => withCollections(item, shape.item(index)));
    if (needs(shape, "Set", "array")) return new Set(items);
    return needs(shape, "Map", "array") && items.every(isPair) ? new Map(items) : items;
  }
  if (!isPlainObject(value)) return value;
  const objectShape = shape.narrowed(value);
  const entries = Object.entries(value).map(([key, inner]) =>
    [key, withCollections(inner, objectShape.field(key) ?? objectShape.others)] as const
  );
  if (!needs(shape, "Map", "object")) return Object.fromEntries(entries);
  // The keys of an object are texts, also those of a map with numbers as keys.
  const hasTextKeys =
    shape.item(0)?.item(0)?.members.some(({ type }) => type !== "number" && type !== "integer") ?? true;
  return new Map(entries.map(([key, inner]) => [hasTextKeys ? key : jsonOrText(key), inner]));
}

/** A text that is not JSON stays as it is, so that the service reports what is wrong. */
function jsonOrText(text: string): unknown {
  try {
    return readJson(text);
  } catch {
    return text;
  }
}

function isCollection({ members }: Shape): boolean {
  return members.some((member) => member["x-type"] === "Set" || member["x-type"] === "Map");
}

/** Whether the shape has this collection, and no other member of a union that takes the JSON value as it is. */
function needs({ members }: Shape, collection: "Set" | "Map", jsonType: "array" | "object"): boolean {
  return members.some((member) => member["x-type"] === collection) &&
    !members.some((member) => member.type === jsonType && member["x-type"] === undefined);
}

function isPair(item: unknown): item is [unknown, unknown] {
  return Array.isArray(item) && item.length === 2;
}
