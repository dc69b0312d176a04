/**
 * Builds a stored value from parts that each have an alternative, such as a field as it was stored and as it was read.
 * The schema judges the alternatives: one is taken only if the value then still reads the same.
 *
 * @module
 */

import { typeOf } from "../../runtime/codec/codec.ts";
import { decodedJson, StoredValueValidator } from "../../runtime/base/schema/converted_json.ts";
import type { StandardSchemaV1 } from "../../runtime/base/schema/schema.ts";
import { isProtobufMessage } from "./message_values.ts";
import { comparisonTextOf, isPlainObjectOrArray, isSameValue, type StoredValue } from "./stored_value.ts";

/** Whether to take the alternative at a path, such as `.items[].note`. All items of a list have the same path. */
export type TakesAlternative = (path: string) => boolean;

/**
 * Returns a value with as many alternatives as possible.
 *
 * @param value The value without alternatives.
 * @param build Returns the JSON value that has the alternatives for which its argument returns `true`.
 */
export async function withAlternatives(
  schema: StandardSchemaV1,
  value: StoredValue,
  build: (takes: TakesAlternative) => unknown,
): Promise<StoredValue> {
  const paths = new Set<string>();
  const completeValue = build((path) => (paths.add(path), true));
  if (paths.size === 0) return value;
  let bestValue = value;
  const tryValue = async (candidate: unknown): Promise<boolean> => {
    const json = JSON.stringify(candidate);
    if (!await readsAs(schema, json, value.read)) return false;
    bestValue = { ...value, json, stored: JSON.parse(json) };
    return true;
  };
  if (await tryValue(completeValue)) return bestValue;
  const takenPaths = new Set<string>();
  for (const path of paths) {
    if (await tryValue(build((other) => other === path || takenPaths.has(other)))) takenPaths.add(path);
  }
  return bestValue;
}

/**
 * Returns what a read of this JSON would return.
 *
 * @throws {MuonError} `invalid_argument`, if the value does not fit the schema.
 */
export function readValueOf(schema: StandardSchemaV1, json: string, valueLabel: string): unknown {
  return typeOf(schema)?.restore?.(JSON.parse(json)) ??
    new StoredValueValidator(schema, valueLabel).validate(decodedJson(json));
}

async function readsAs(schema: StandardSchemaV1, json: string, expected: unknown): Promise<boolean> {
  try {
    return isSameRead(await readValueOf(schema, json, "value"), expected);
  } catch {
    return false;
  }
}

/** Compares two outputs of a schema. A field that is `undefined` equals a missing one. */
function isSameRead(a: unknown, b: unknown): boolean {
  if (isProtobufMessage(a) || !isPlainObjectOrArray(a) || !isPlainObjectOrArray(b)) {
    return isSameValue(a, b) || typeof a === typeof b && comparisonTextOf(a) === comparisonTextOf(b);
  }
  return Array.isArray(a) === Array.isArray(b) &&
    Object.keys({ ...a, ...b }).every((name) => isSameRead(a[name], b[name]));
}
