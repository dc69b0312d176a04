/**
 * Gives one value of a path, a query or a form the type that the schema says.
 *
 * @module
 */

import { type Schema, type Shape, typesOf, valuesOf } from "../model/schema/json_shape.ts";
import { utf8 } from "../util/bytes.ts";
import { wrongField } from "./errors.ts";
import { type Content, textReader } from "./fields.ts";
import { JSON_CODEC } from "./json.ts";

const BOOLEANS = new Map([["true", true], ["on", true], ["1", true], ["false", false], ["off", false], [
  "0",
  false,
]]);
const INTEGER = /^-?(?:0|[1-9]\d*)$/;
const BASE64 = /^[\w+/\r\n-]*={0,2}\s{0,2}$/;
/** Formats of texts that are never empty. */
const FILLED: readonly unknown[] = ["date", "date-time", "time", "int64"];

/** The place of a value. */
export interface Place {
  /** What the schema allows there. */
  readonly shape: Shape;
  /** The name under which the value was sent. */
  readonly name: string;
}

/**
 * Converts a value. A text that does not fit stays a text, so that the method's own validation reports it.
 *
 * @returns `undefined` for what a form sends if a field was not filled in.
 * @throws {MuonError} `invalid_argument` if the schema takes a text, and the bytes are none.
 */
export function valueOf(value: string | Content, place: Place): unknown {
  if (typeof value === "string") return fromText(value, place.shape);
  const { shape } = place;
  if (value.filename === "" && value.bytes.length === 0) return undefined;
  return isUpload(value, shape) ? fileOf(value, place) : fromText(textOf(value, place.name), shape);
}

/**
 * Whether a part of a form is the content of a file, and not a text or JSON. Clients differ in which parts they give a
 * file name, so the name decides only where the schema allows both readings.
 */
export function isUpload({ bytes, filename, type }: Content, shape: Shape): boolean {
  if (shape.types.has("Uint8Array")) return true;
  if (!shape.isBytes && !takesFile(shape)) return shape.isAny && filename !== undefined;
  if (filename !== undefined) return true;
  const text = textReader(type)(bytes);
  if (text === undefined) return true;
  if (shape.isBytes) return !/^text\/plain\b/i.test(type ?? "text/plain") || !BASE64.test(text);
  if (text === "" || shape.types.has("string")) return false;
  const value = fromText(text, shape);
  if (Array.isArray(value)) return !shape.types.has("array");
  return value === text || typeof value === "object" && value !== null && !isJsonOf(shape, value);
}

/** An object that needs more than the content, name and type of a file cannot be made from an upload. */
function takesFile({ file, members }: Shape): boolean {
  if (file === undefined) return false;
  const filled: readonly unknown[] = Object.values(file);
  return members.some((one) =>
    one.properties !== undefined && requiredOf(one).every((name) => filled.includes(name))
  );
}

/** Whether an object is a value for a shape, and not the content of a JSON file. */
function isJsonOf(shape: Shape, value: object): boolean {
  return shape.members.some((one) =>
    one.properties !== undefined && requiredOf(one).every((name) => name in value)
  );
}

function requiredOf({ required }: Schema): readonly string[] {
  return Array.isArray(required) ? required : [];
}

/** Returns bytes as the schema takes them: as they are, as a text, or as a file with its name and type. */
export function fileOf(content: Content, { shape, name }: Place): unknown {
  if (shape.isBytes) return content.bytes;
  const file = shape.isAny ? { data: "data", name: "name", type: "type" } : shape.file;
  if (file === undefined) return textOf(content, name);
  return {
    [file.data]: shape.field(file.data)?.isBytes === false ? textOf(content, name) : content.bytes,
    ...(file.name && content.filename !== undefined && { [file.name]: content.filename }),
    ...(file.type && { [file.type]: content.type ?? "application/octet-stream" }),
  };
}

/**
 * Returns a value as text.
 *
 * @throws {MuonError} `invalid_argument` if it is none.
 */
export function textOf(value: string | Content, name: string): string {
  const text = typeof value === "string" ? value : textReader(value.type)(value.bytes);
  if (text === undefined) throw wrongField(name, "is not valid text: send UTF-8");
  return text;
}

/** Whether any text may be meant as it is, so that its commas and brackets are no syntax. */
export function takesAnyText(shape: Shape): boolean {
  return shape.isAny || shape.members.some((member) => isText(member) && valuesOf(member) === undefined);
}

/** Reads JSON. Returns the text itself if it is none. */
export function jsonOr(text: string): unknown {
  try {
    return JSON_CODEC.decode(utf8(text));
  } catch {
    return text;
  }
}

function fromText(text: string, shape: Shape): unknown {
  if (text === "") {
    const isValue = shape.isBytes || takesAnyText(shape) ||
      shape.members.some((one) => valuesOf(one)?.includes(""));
    return isValue ? text : shape.types.has("null") ? null : undefined;
  }
  for (const member of shape.members) {
    const value = converted(text, member, shape);
    if (value !== text && !losesText(text, value, shape)) return value;
  }
  return text;
}

/** Whether a number would replace a text that the schema takes, and is not written so: `007` may be a postcode. */
function losesText(text: string, value: unknown, { members, types }: Shape): boolean {
  if (typeof value !== "number" && (typeof value !== "bigint" || types.has("bigint"))) return false;
  return members.length > 1 && String(Number(value)) !== text && members.some((one) => takes(one, text));
}

function takes(member: Schema, text: string): boolean {
  const { minLength = 0, maxLength = Infinity, pattern, format, contentEncoding } = member;
  if (!isText(member) || member["x-checked"] || valuesOf(member)?.includes(text) === false) return false;
  if (text.length < Number(minLength) || text.length > Number(maxLength)) return false;
  try {
    return typeof pattern === "string"
      ? new RegExp(pattern, "u").test(text)
      : (format ?? contentEncoding) === undefined;
  } catch {
    // The pattern is written for another engine.
    return false;
  }
}

function converted(text: string, member: Schema, { isProtobuf }: Shape): unknown {
  const types = typesOf(member);
  if (types.includes("string")) {
    const isEnumNumber = isProtobuf && valuesOf(member)?.includes(text) === false && INTEGER.test(text);
    return isEnumNumber ? jsonOr(text) : text;
  }
  if (types.includes("integer") || types.includes("number")) {
    // The digits of a large integer must not get lost.
    if (INTEGER.test(text)) return text.length < 16 ? Number(text) : jsonOr(text);
    if (text.trim() !== "" && Number.isFinite(Number(text))) return Number(text);
  }
  if (types.includes("null") && text === "null") return null;
  if (types.includes("boolean") && BOOLEANS.has(text.toLowerCase())) return BOOLEANS.get(text.toLowerCase());
  if ((types.includes("object") || types.includes("array")) && /^\s*[[{]/.test(text)) return jsonOr(text);
  return text;
}

function isText(member: Schema): boolean {
  return typesOf(member).includes("string") && !FILLED.includes(member.format);
}
