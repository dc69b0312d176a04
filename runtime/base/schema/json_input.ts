/**
 * Restores the types that JSON lacks, such as dates, bytes and bigints, in a value that was parsed from JSON. A part is
 * converted only where its schema accepts nothing else.
 *
 * @module
 */

import { fromBase64Url } from "../util/bytes.ts";
import { MuonError } from "../model/errors.ts";
import { Shape, typesOf, valuesOf } from "./json_shape.ts";
import { type AnySchema, jsonSchema } from "./schema.ts";

const inputShapeCache = new WeakMap<AnySchema, Shape>();

/** Returns the shape of what a schema accepts. */
export function inputShapeOf(schema: AnySchema): Shape {
  if (!inputShapeCache.has(schema)) inputShapeCache.set(schema, Shape.of(jsonSchema(schema, "input").schema));
  return inputShapeCache.get(schema)!;
}

/** A conversion that {@link replaceScalars} applies to the strings and numbers of a value. */
export interface Replacement {
  /** Returns whether to convert the values at a position with this shape. */
  readonly appliesTo: (shape: Shape) => boolean;
  /**
   * Returns the replacement for a string or a number. `path` returns its position in the whole value, such as
   * `items[2].data`.
   */
  readonly replace: (
    value: string | number | bigint,
    at: { readonly shape: Shape; readonly path: () => string },
  ) => unknown;
}

/**
 * Replaces the strings and numbers at the selected positions of a value that was parsed from JSON. Changes the value in
 * place, and returns it.
 */
export function replaceScalars(
  root: Shape,
  rootValue: unknown,
  { appliesTo, replace }: Replacement,
): unknown {
  const keys: (string | number)[] = [];
  const path = () =>
    keys.map((key, at) => typeof key === "number" ? `[${key}]` : at === 0 ? key : `.${key}`).join("")
      .slice(0, 200) || "the input";
  const replaceIn = (shape: Shape | undefined, value: unknown): unknown => {
    if (shape === undefined || !shape.contains(appliesTo)) return value;
    if (typeof value === "string" || typeof value === "number" || typeof value === "bigint") {
      return appliesTo(shape) ? replace(value, { shape, path }) : value;
    }
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
    const container = value as Record<string | number, unknown>;
    const narrowedShape = shape.narrowed(value);
    for (const key of Array.isArray(value) ? value.keys() : narrowedShape.keysContaining(appliesTo, value)) {
      keys.push(key);
      const innerShape = typeof key === "number"
        ? narrowedShape.item(key)
        : narrowedShape.field(key) ?? narrowedShape.others;
      const replacedValue = replaceIn(innerShape, container[key]);
      if (replacedValue !== container[key]) container[key] = replacedValue;
      keys.pop();
    }
    return value;
  };
  return replaceIn(root, rootValue);
}

const NATIVE_TYPE_NAMES = ["Uint8Array", "Date", "bigint"];
/**
 * Matches an ISO date or time. It also accepts a space instead of the `T`, and offsets such as `+00` or `+0000`, which
 * databases and Python write.
 */
const ISO_TIME =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?(?:Z|([+-]\d\d)(?::?(\d\d))?))?$/i;

/** Converts strings and numbers to bytes, dates and bigints where the schema expects those types. */
export const NATIVE_TYPE_REPLACEMENT: Replacement = {
  // Skip schemas that coerce, because they convert values by their own rules.
  appliesTo: ({ types, isAny, members }) =>
    !isAny && NATIVE_TYPE_NAMES.some((type) => types.has(type)) &&
    !members.some((member) => member["x-coerce"] === true),
  replace(value, { shape: { types }, path }) {
    if (typeof value === "bigint") return value;
    if (types.has(typeof value) || typeof value === "number" && types.has("integer")) return value;
    if (types.has("bigint") && /^-?\d{1,155}$/.test(String(value))) return BigInt(value);
    if (typeof value === "number") return value;
    if (types.has("Date")) return dateOf(value) ?? value;
    if (!types.has("Uint8Array")) return value;
    try {
      return fromBase64Url(value);
    } catch {
      throw new MuonError("invalid_argument", `${path()} takes bytes, and its text is not base64`, {
        id: "muon.codec",
        notProcessed: true,
      });
    }
  },
};

/** Converts strings to dates where the schema expects a date, and changes nothing else. */
export const DATE_REPLACEMENT: Replacement = {
  appliesTo: (shape) => shape.types.has("Date") && NATIVE_TYPE_REPLACEMENT.appliesTo(shape),
  replace: (value, { shape }) => typeof value === "string" ? dateOrText(shape, value) : value,
};

/**
 * Converts a string to a date. Returns the string unchanged if it is not a date, or if the shape accepts it as a
 * string.
 */
export function dateOrText({ members }: Shape, text: string): Date | string {
  const acceptsString = members.some((member) => {
    const takesOnlyDays = member.format === "date" && member.pattern !== undefined;
    return valuesOf(member)?.includes(text) ??
      (typesOf(member).includes("string") && !(takesOnlyDays && isStoredDate(text)));
  });
  return acceptsString ? text : dateOf(text) ?? text;
}

/**
 * Converts a bigint back to a number where the schema expects a number: `JSON.stringify(1e20)` writes 21 digits, which
 * are parsed as a bigint. A bigint stays a bigint if the conversion would change its digits.
 */
export const LARGE_NUMBER_REPLACEMENT: Replacement = {
  appliesTo: ({ types, isAny }) => !isAny && types.has("number") && !types.has("bigint"),
  replace: (value) =>
    typeof value === "bigint" && String(Number(value)) === String(value) ? Number(value) : value,
};

/**
 * Parses an ISO date or time. Returns `undefined` for a time without an offset, which would depend on the server's time
 * zone, and for an impossible day such as February 30, which `Date` would read as a day in March.
 */
export function dateOf(text: string): Date | undefined {
  const storedDate = isStoredDate(text) ? new Date(text) : undefined;
  if (storedDate?.getUTCDate() === Number(text.slice(8, 10))) return storedDate;
  const [, day, time = "00:00", offsetHours = "+00", offsetMinutes = "00"] = ISO_TIME.exec(text) ?? [];
  if (day === undefined || !new Date(day).toJSON()?.startsWith(day)) return undefined;
  const date = new Date(`${day}T${time}${offsetHours}:${offsetMinutes}`);
  return Number.isNaN(date.getTime()) ? undefined : date;
}

/** Whether a string has exactly the format in which `JSON.stringify` writes a date. */
export function isStoredDate(text: string): boolean {
  return /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/.test(text);
}

/** Whether a value has a date or a bigint at a position where the schema expects a string or a number instead. */
export function hasNativeValueForScalar(shape: Shape, value: unknown): boolean {
  if (shape.isAny) return false;
  const type = value instanceof Date ? "Date" : typeof value;
  if (type === "Date" || type === "bigint") {
    return !shape.types.has(type) && ["string", "number", "integer"].some((other) => shape.types.has(other));
  }
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return false;
  const entries: [string | number, unknown][] = Array.isArray(value)
    ? [...value.entries()]
    : Object.entries(value);
  return entries.some(([key, part]) =>
    (typeof part === "object" || typeof part === "bigint") && hasNativeValueForScalar(shape.part(key), part)
  );
}

/** Whether {@link withNativeTypes} changes any value of this shape. */
export function needsNativeTypes(shape: Shape): boolean {
  return shape.contains(NATIVE_TYPE_REPLACEMENT.appliesTo) ||
    shape.contains(LARGE_NUMBER_REPLACEMENT.appliesTo);
}

/**
 * Converts base64 to a `Uint8Array`, an ISO string to a `Date`, a whole number to a `bigint`, and a `bigint` to an
 * equal number, where the schema needs it. Changes the value in place, and returns it.
 *
 * @param mayHaveBigints Pass `false` if the value has no bigints, to skip the search for them.
 * @throws {MuonError} `invalid_argument` if a text for bytes is not base64.
 */
export function withNativeTypes(shape: Shape, value: unknown, mayHaveBigints = true): unknown {
  const typedValue = shape.contains(NATIVE_TYPE_REPLACEMENT.appliesTo)
    ? replaceScalars(shape, value, NATIVE_TYPE_REPLACEMENT)
    : value;
  return mayHaveBigints ? replaceScalars(shape, typedValue, LARGE_NUMBER_REPLACEMENT) : typedValue;
}
