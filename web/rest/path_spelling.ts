/**
 * Allows only one spelling of a number in a path, so that a guard for `/users/1` cannot be bypassed with `/users/01`.
 *
 * @module
 */

import { isObject } from "../../runtime/base/model/record/record.ts";
import { type Shape, valuesOf } from "../../runtime/base/schema/json_shape.ts";
import { invalidFieldError } from "./errors.ts";
import { acceptsAnyString } from "./field_value.ts";

const INTEGER_PATTERN = /^(?:0|-?[1-9]\d*)$/;

/**
 * Checks the spelling of the path parameters of an input. A number or a boolean must be written as `String` writes it,
 * and a protobuf enum value must be given by its name.
 *
 * @param path The decoded parameters of the path.
 * @throws {MuonError} `invalid_argument` if a parameter has another spelling.
 */
export function checkPathSpellings(
  input: unknown,
  path: Readonly<Record<string, string>>,
  inputShape: Shape,
): void {
  if (!isObject(input)) return;
  const shape = inputShape.narrowed(input);
  for (const [name, text] of Object.entries(path)) {
    const value = input[shape.nameOf(name)] ?? input[name];
    const field = shape.field(name) ?? shape.others;
    const problem = field && problemOf(text, value, field);
    if (problem !== undefined) throw invalidFieldError(name, `is a part of the path: ${problem}`);
  }
}

function problemOf(text: string, value: unknown, shape: Shape): string | undefined {
  if (isCoercible(value, shape)) return "it must have the type of its field";
  if (typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") {
    if (isEnum(shape)) return "write the name of the enum's value";
    return String(value) === text ? undefined : `write it as ${value}`;
  }
  // Also check a number that is still a string. The entry point leaves the conversion of a 64-bit integer to the
  // schema, which may coerce other spellings too.
  const isLeftToSchema = typeof value === "string" && takesNumber(shape) && !acceptsAnyString(shape) &&
    !shape.members.some((member) => valuesOf(member)?.includes(text));
  const isOtherSpelling = !Number.isNaN(Number(text)) && !INTEGER_PATTERN.test(text) &&
    String(Number(text)) !== text;
  return isLeftToSchema && isOtherSpelling ? "write the number in its shortest decimal form" : undefined;
}

/**
 * Whether the schema might coerce a value of the wrong type, such as `true` to 1 or a date to its milliseconds. Such a
 * value can arrive because the typed client declares the types of its values.
 */
function isCoercible(value: unknown, shape: Shape): boolean {
  if (shape.isAny || acceptsAnyString(shape)) return false;
  const { types } = shape;
  if (typeof value === "number" || typeof value === "bigint") {
    return types.has("boolean") && !takesNumber(shape);
  }
  const type = value === null ? "null" : value instanceof Date ? "Date" : typeof value;
  return ["null", "Date", "boolean"].includes(type) && !types.has(type) &&
    (takesNumber(shape) || types.has("boolean"));
}

function isEnum({ isProtobuf, members }: Shape): boolean {
  return isProtobuf && members.some((member) => Array.isArray(member.enum));
}

function takesNumber({ types }: Shape): boolean {
  return types.has("integer") || types.has("number") || types.has("bigint");
}
