/**
 * Finds the value that a read gives a field which a stored row lacks.
 *
 * @module
 */

import { typeOf } from "../../../runtime/codec/codec.ts";
import { inputShapeOf } from "../../../runtime/base/schema/json_input.ts";
import type { StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import { readValueOf } from "../../kv/alternatives.ts";
import { losslessJsonOf } from "../../kv/message_values.ts";
import { isSameValue } from "../../kv/stored_value.ts";
import { directParserOf, type FieldParsers, fieldParsersOf, WHOLE_ROW } from "./field_parsers.ts";

/** The default of a field. */
export interface FieldDefault {
  /** The default, as a JSON value. The options of a union may have several. */
  readonly values: readonly unknown[];
  /**
   * Whether every row in which a store sees `null` has this one default. A store cannot tell a missing field from a
   * stored `null`, an object or a list. If this is false, each such row must be read.
   */
  readonly isCertain: boolean;
}

/** Returns the default of a field, or `undefined` if it has none but `null`. A computed default is computed anew. */
export async function fieldDefaultOf(
  schema: StandardSchemaV1,
  field: string,
): Promise<FieldDefault | undefined> {
  const paths = fieldParsersOf(schema, field);
  const isMessage = typeOf(schema)?.restore !== undefined;
  const defaults = isMessage
    ? [await omittedFieldOf(schema, field)]
    : paths.flat().some((parser) => parser !== WHOLE_ROW)
    ? await Promise.all(paths.map((parsers) => parseWith(parsers, undefined)))
    : inputShapeOf(schema).field(field)?.members.map((member) => member.default) ?? [];
  const texts = defaults.filter((value) => (value ?? null) !== null).map(losslessJsonOf);
  const values = Array.from(new Set(texts), (json): unknown => JSON.parse(json));
  if (values.length === 0) return undefined;
  if (typeof values[0] === "object") return { values, isCertain: false };
  if (isMessage) return { values, isCertain: true };
  const shape = inputShapeOf(schema).field(field);
  const isPlainField = directParserOf(schema, field) !== undefined && paths.flat().length === 1 &&
    !shape?.isAny && !shape?.types.has("object") && !shape?.types.has("array");
  const readOfNull = isPlainField ? await parseWith(paths[0]!, null) : null;
  return { values, isCertain: readOfNull === undefined || isSameValue(readOfNull, defaults[0]) };
}

async function omittedFieldOf(messageSchema: StandardSchemaV1, field: string): Promise<unknown> {
  try {
    return Object(await readValueOf(messageSchema, "{}", "message"))[field];
  } catch {
    return undefined; // The message has required fields.
  }
}

/** Returns the output of a field's parsers, or `undefined` if one refuses the value. */
async function parseWith(parsers: FieldParsers, value: unknown): Promise<unknown> {
  try {
    for (const parser of parsers) {
      if (parser === WHOLE_ROW) continue;
      const result = await parser["~standard"].validate(value);
      if (result.issues !== undefined || !("value" in result)) return undefined;
      value = result.value;
    }
    return value;
  } catch {
    return undefined; // A transform may throw.
  }
}
