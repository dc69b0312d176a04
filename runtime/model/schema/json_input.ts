/**
 * Gives a value that was read from JSON the types that JSON lacks, where its schema takes nothing else.
 *
 * @module
 */

import { fromBase64Url } from "../../util/bytes.ts";
import { MuonError } from "../errors.ts";
import { Shape, typesOf, valuesOf } from "./json_shape.ts";
import { type AnySchema, jsonSchema } from "./schema.ts";

const inputShapes = new WeakMap<AnySchema, Shape>();

/** Returns the shape of what a schema accepts. */
export function inputShapeOf(schema: AnySchema): Shape {
  if (!inputShapes.has(schema)) inputShapes.set(schema, Shape.of(jsonSchema(schema, "input").schema));
  return inputShapes.get(schema)!;
}

/** What {@link replaceScalars} does. */
export interface Replacement {
  /** Selects the places. */
  readonly where: (shape: Shape) => boolean;
  /** Returns the value for a text or a number. `path` returns its place, such as `items[2].data`. */
  readonly replace: (
    value: string | number | bigint,
    at: { readonly shape: Shape; readonly path: () => string },
  ) => unknown;
}

/** Replaces the texts and numbers at some places of a value that was read from JSON. Changes the value itself, and returns it. */
export function replaceScalars(root: Shape, whole: unknown, { where, replace }: Replacement): unknown {
  const keys: (string | number)[] = [];
  const path = () =>
    keys.map((key, at) => typeof key === "number" ? `[${key}]` : at === 0 ? key : `.${key}`).join("")
      .slice(0, 200) || "the input";
  const visit = (shape: Shape | undefined, value: unknown): unknown => {
    if (shape === undefined || !shape.contains(where)) return value;
    if (typeof value === "string" || typeof value === "number" || typeof value === "bigint") {
      return where(shape) ? replace(value, { shape, path }) : value;
    }
    if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return value;
    const parts = value as Record<string | number, unknown>;
    const own = shape.narrowed(value);
    for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
      keys.push(key);
      const inner = typeof key === "number" ? own.item(key) : own.field(key) ?? own.others;
      const replaced = visit(inner, parts[key]);
      if (replaced !== parts[key]) parts[key] = replaced;
      keys.pop();
    }
    return value;
  };
  return visit(root, whole);
}

const NATIVE = ["Uint8Array", "Date", "bigint"];
/** Databases and Python write a space for the `T`, and offsets as `+00` or `+0000`. */
const ISO_TIME =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?) ?(?:Z|([+-]\d\d)(?::?(\d\d))?))?$/i;

/** Reads bytes, dates and bigints. */
export const NATIVE_TYPES: Replacement = {
  // A schema that coerces has rules of its own.
  where: ({ types, isAny, members }) =>
    !isAny && NATIVE.some((type) => types.has(type)) && !members.some((one) => one["x-coerce"] === true),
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

/** Reads only dates. */
export const DATES: Replacement = {
  where: (shape) => shape.types.has("Date") && NATIVE_TYPES.where(shape),
  replace: (value, { shape }) => typeof value === "string" ? dateOrText(shape, value) : value,
};

/** Returns the date of a text, unless the text is none, or a place takes it as it is. */
export function dateOrText({ members }: Shape, text: string): Date | string {
  const isTaken = members.some((one) => {
    const takesOnlyDays = one.format === "date" && one.pattern !== undefined;
    return valuesOf(one)?.includes(text) ??
      (typesOf(one).includes("string") && !(takesOnlyDays && isStoredDate(text)));
  });
  return isTaken ? text : dateOf(text) ?? text;
}

/** `JSON.stringify(1e20)` writes 21 digits, which are read as a bigint. Digits that a number would change stay one. */
export const LARGE_NUMBERS: Replacement = {
  where: ({ types, isAny }) => !isAny && types.has("number") && !types.has("bigint"),
  replace: (value) =>
    typeof value === "bigint" && String(Number(value)) === String(value) ? Number(value) : value,
};

/**
 * Reads an ISO text. Returns `undefined` for a time without an offset, which would depend on the server's zone, and for
 * February 30, which `Date` reads as a day in March.
 */
export function dateOf(text: string): Date | undefined {
  const stored = isStoredDate(text) ? new Date(text) : undefined;
  if (stored?.getUTCDate() === Number(text.slice(8, 10))) return stored;
  const [, day, time = "00:00", offsetHours = "+00", offsetMinutes = "00"] = ISO_TIME.exec(text) ?? [];
  if (day === undefined || !new Date(day).toJSON()?.startsWith(day)) return undefined;
  const date = new Date(`${day}T${time}${offsetHours}:${offsetMinutes}`);
  return Number.isNaN(date.getTime()) ? undefined : date;
}

/** Whether a text has the form in which JSON writes a date. */
export function isStoredDate(text: string): boolean {
  return /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/.test(text);
}

/** Whether a value has a date or a bigint at a place where a schema takes a text or a number instead. */
export function asksForText(shape: Shape, value: unknown): boolean {
  if (shape.isAny) return false;
  const type = value instanceof Date ? "Date" : typeof value;
  if (type === "Date" || type === "bigint") {
    return !shape.types.has(type) && ["string", "number", "integer"].some((other) => shape.types.has(other));
  }
  if (typeof value !== "object" || value === null || ArrayBuffer.isView(value)) return false;
  const parts: [string | number, unknown][] = Array.isArray(value)
    ? [...value.entries()]
    : Object.entries(value);
  return parts.some(([key, part]) =>
    (typeof part === "object" || typeof part === "bigint") && asksForText(shape.part(key), part)
  );
}

/** Whether {@link withNativeTypes} changes any value of this shape. */
export function needsNativeTypes(shape: Shape): boolean {
  return shape.contains(NATIVE_TYPES.where) || shape.contains(LARGE_NUMBERS.where);
}

/**
 * Turns base64 into a `Uint8Array`, an ISO text into a `Date`, a whole number into a `bigint`, and a `bigint` into an
 * equal number, where the schema needs it. Changes the value itself, and returns it.
 *
 * @param mayHaveBigints `false` saves the search for them.
 * @throws {MuonError} `invalid_argument` if a text for bytes is not base64.
 */
export function withNativeTypes(shape: Shape, value: unknown, mayHaveBigints = true): unknown {
  const typed = shape.contains(NATIVE_TYPES.where) ? replaceScalars(shape, value, NATIVE_TYPES) : value;
  return mayHaveBigints ? replaceScalars(shape, typed, LARGE_NUMBERS) : typed;
}
