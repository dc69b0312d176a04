/**
 * Converts one value of a path, a query or a form to the type that the schema declares.
 *
 * @module
 */

import { type Schema, type Shape, typesOf, valuesOf } from "../../runtime/base/schema/json_shape.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { invalidFieldError } from "./errors.ts";
import { type RawContent, textReader } from "./fields.ts";
import { JSON_CODEC } from "./json.ts";

const BOOLEAN_BY_TEXT = new Map([
  ["true", true],
  ["on", true],
  ["1", true],
  ["false", false],
  ["off", false],
  [
    "0",
    false,
  ],
]);
const INTEGER_PATTERN = /^-?(?:0|[1-9]\d*)$/;
const BASE64 = /^[\w+/\r\n-]*={0,2}\s{0,2}$/;
/** The JSON Schema formats of strings that cannot be empty. */
const NON_EMPTY_FORMATS: readonly unknown[] = ["date", "date-time", "time", "int64"];

/** The field for which a value was sent. */
export interface TargetField {
  /** The types that the schema allows for the field. */
  readonly shape: Shape;
  /** The name under which the value was sent. */
  readonly name: string;
}

/**
 * Converts a value to the type of its field. A string that does not fit the type stays a string, so that the method's
 * own validation reports it.
 *
 * @returns `undefined` for the empty value that a form sends for a field that was not filled in.
 * @throws {MuonError} `invalid_argument` if the schema expects a string, and the bytes are not valid text.
 */
export function convertFieldValue(value: string | RawContent, target: TargetField): unknown {
  if (typeof value === "string") return fromText(value, target.shape);
  const { shape } = target;
  if (value.filename === "" && value.bytes.length === 0) return undefined;
  return isUpload(value, shape)
    ? convertUpload(value, target)
    : fromText(fieldTextOf(value, target.name), shape);
}

/**
 * Whether a part of a form is the content of a file, rather than a string or JSON. Clients differ in which parts they
 * give a file name, so the file name decides only where the schema allows both interpretations.
 */
export function isUpload({ bytes, filename, type }: RawContent, shape: Shape): boolean {
  if (shape.types.has("Uint8Array")) return true;
  if (!shape.isBytes && !acceptsUpload(shape)) return shape.isAny && filename !== undefined;
  if (filename !== undefined) return true;
  const text = textReader(type)(bytes);
  if (text === undefined) return true;
  if (shape.isBytes) return !/^text\/plain\b/i.test(type ?? "text/plain") || !BASE64.test(text);
  if (text === "" || shape.types.has("string")) return false;
  const value = fromText(text, shape);
  if (Array.isArray(value)) return !shape.types.has("array");
  return value === text || typeof value === "object" && value !== null && !hasRequiredFields(shape, value);
}

/**
 * Whether an upload can be converted to this shape. It cannot if the object requires other fields than the content,
 * name and type of a file.
 */
function acceptsUpload({ file, members }: Shape): boolean {
  if (file === undefined) return false;
  const fileFieldNames: readonly unknown[] = Object.values(file);
  return members.some((member) =>
    member.properties !== undefined && requiredOf(member).every((name) => fileFieldNames.includes(name))
  );
}

/**
 * Whether a parsed JSON object has the required fields of a shape. It is then the field's value, rather than the
 * content of an uploaded JSON file.
 */
function hasRequiredFields(shape: Shape, value: object): boolean {
  return shape.members.some((member) =>
    member.properties !== undefined && requiredOf(member).every((name) => name in value)
  );
}

function requiredOf({ required }: Schema): readonly string[] {
  return Array.isArray(required) ? required : [];
}

/** Converts uploaded content to what the schema expects: bytes, a string, or a file object with its name and type. */
export function convertUpload(content: RawContent, { shape, name }: TargetField): unknown {
  if (shape.isBytes) return content.bytes;
  const file = shape.isAny ? { data: "data", name: "name", type: "type" } : shape.file;
  if (file === undefined) return fieldTextOf(content, name);
  return {
    [file.data]: shape.field(file.data)?.isBytes === false ? fieldTextOf(content, name) : content.bytes,
    ...(file.name && content.filename !== undefined && { [file.name]: content.filename }),
    ...(file.type && { [file.type]: content.type ?? "application/octet-stream" }),
  };
}

/**
 * Returns a value as text.
 *
 * @throws {MuonError} `invalid_argument` if its bytes are not valid text.
 */
export function fieldTextOf(value: string | RawContent, name: string): string {
  const text = typeof value === "string" ? value : textReader(value.type)(value.bytes);
  if (text === undefined) throw invalidFieldError(name, "is not valid text: send UTF-8");
  return text;
}

/**
 * Whether the schema accepts an arbitrary string. Commas and brackets in the value are then part of the string, and not
 * list or JSON syntax.
 */
export function acceptsAnyString(shape: Shape): boolean {
  return shape.isAny ||
    shape.members.some((member) => isOrdinaryString(member) && valuesOf(member) === undefined);
}

/** Parses JSON. Returns the text itself if it is not valid JSON. */
export function parseJsonOrText(text: string): unknown {
  try {
    return JSON_CODEC.decode(utf8(text));
  } catch {
    return text;
  }
}

function fromText(text: string, shape: Shape): unknown {
  if (text === "") {
    const acceptsEmptyString = shape.isBytes || acceptsAnyString(shape) ||
      shape.members.some((member) => valuesOf(member)?.includes(""));
    return acceptsEmptyString ? text : shape.types.has("null") ? null : undefined;
  }
  for (const member of shape.members) {
    const value = convertForMember(text, member, shape);
    if (value !== text && !losesSpelling(text, value, shape)) return value;
  }
  return text;
}

/**
 * Whether converting a string to a number would lose its spelling, although the schema also accepts the string. For
 * example, `007` may be a postcode. Zeros at the end of a fraction do not count, so that the prices `19.99` and `19.90`
 * get the same type, unless the schema lists the string.
 */
function losesSpelling(text: string, value: unknown, { members, types }: Shape): boolean {
  if (typeof value !== "number" && (typeof value !== "bigint" || types.has("bigint"))) return false;
  const spelling = String(Number(value));
  if (members.length === 1 || text === spelling) return false;
  const addsZeros = text.startsWith(spelling) &&
    (spelling.includes(".") ? /^0+$/ : /^\.0+$/).test(text.slice(spelling.length));
  return members.some((member) =>
    acceptsString(member, text) && (!addsZeros || valuesOf(member) !== undefined)
  );
}

function acceptsString(member: Schema, text: string): boolean {
  const { minLength = 0, maxLength = Infinity, pattern, format, contentEncoding } = member;
  if (!isOrdinaryString(member) || member["x-checked"] || valuesOf(member)?.includes(text) === false) {
    return false;
  }
  if (text.length < Number(minLength) || text.length > Number(maxLength)) return false;
  try {
    return typeof pattern === "string"
      ? new RegExp(pattern, "u").test(text)
      : (format ?? contentEncoding) === undefined;
  } catch {
    // The pattern is not valid in JavaScript: it was written for another regex engine.
    return false;
  }
}

function convertForMember(text: string, member: Schema, { isProtobuf }: Shape): unknown {
  const types = typesOf(member);
  if (types.includes("string")) {
    const isEnumNumber = isProtobuf && valuesOf(member)?.includes(text) === false &&
      INTEGER_PATTERN.test(text);
    return isEnumNumber ? parseJsonOrText(text) : text;
  }
  if (types.includes("integer") || types.includes("number")) {
    // Parse a long integer with the JSON codec, because `Number` would lose digits.
    if (INTEGER_PATTERN.test(text)) return text.length < 16 ? Number(text) : parseJsonOrText(text);
    if (text.trim() !== "" && Number.isFinite(Number(text))) return Number(text);
  }
  if (types.includes("null") && text === "null") return null;
  if (types.includes("boolean") && BOOLEAN_BY_TEXT.has(text.toLowerCase())) {
    return BOOLEAN_BY_TEXT.get(text.toLowerCase());
  }
  if ((types.includes("object") || types.includes("array")) && /^\s*[[{]/.test(text)) {
    return parseJsonOrText(text);
  }
  return text;
}

function isOrdinaryString(member: Schema): boolean {
  return typesOf(member).includes("string") && !NON_EMPTY_FORMATS.includes(member.format);
}
