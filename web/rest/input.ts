/**
 * Builds the input of a call from the path, the query and the body of a request.
 *
 * @module
 */

import { LIMITS, type Limits } from "../../runtime/base/model/policy.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import { type Replacement, replaceScalars } from "../../runtime/base/schema/json_input.ts";
import { type Schema, Shape, valuesOf } from "../../runtime/base/schema/json_shape.ts";
import { sizeOf } from "../../runtime/base/schema/value_size.ts";
import { decodeBody, isJsonContentType, type Reading, type RequestBody } from "./body.ts";
import { fieldLimitError, invalidFieldError, refusal } from "./errors.ts";
import { objectFromFields } from "./internal/field_tree.ts";
import { acceptsAnyString, convertUpload } from "./field_value.ts";
import { readUrlEncodedFields } from "./fields.ts";
import { jsonForInputs } from "./json.ts";
import { checkPathSpellings } from "./path_spelling.ts";

export type { Schema };

/** Describes the input of a method, and how it is read from a request. */
export interface InputTarget {
  /** The JSON Schema of the input. It determines the types to which the strings in the path and the query are converted. */
  readonly input: Schema;
  /** The field that gets the whole body. @default {the body has fields of the input} */
  readonly body?: string | undefined;
  /**
   * Whether a JSON body is parsed even if the field that `body` names takes a string or bytes. This is how the input of
   * a workflow is read. @default {false}
   */
  readonly bodyIsValue?: boolean | undefined;
  /**
   * Returns whether a body is the whole input, although `body` names a field.
   * @default {the body always goes to that field}
   */
  readonly isWholeInput?: ((body: RequestBody, how: Reading) => boolean) | undefined;
  /**
   * Reads the input of a request that declares the types of its values itself, as a request of the typed client does.
   * @default {the schema gives texts their types}
   */
  readonly readInput?: ((parts: RequestParts, how: Reading) => unknown) | undefined;
}

/** The parts of a request from which the input of a call is built. */
export interface RequestParts {
  /** Parameters of the path. @default {none} */
  readonly path?: Readonly<Record<string, string>>;
  /** The text after `?`. @default {""} */
  readonly query?: string;
  /** Whether query parameters that are not fields of the input are dropped. @default {false: the schema decides} */
  readonly onlyFields?: boolean;
  /** The body of the request. @default {none} */
  readonly body?: RequestBody | undefined;
  /** The finished input, if a handler has already built it from the request. The other parts are then ignored. */
  readonly known?: unknown;
  /**
   * Whether the path overrides the query, and the query the body, as for the messages of a socket.
   * @default {false: a field with two different values is refused}
   */
  readonly urlOverrides?: boolean | undefined;
}

/**
 * Returns the input of a call as JSON. A field may be in the path, the query or the body.
 *
 * @throws {MuonError} `invalid_argument` with the name of a field that cannot be converted, or that has two different
 *   values; `resource_exhausted` if a limit is exceeded.
 *
 * @example
 * ```ts
 * const input = { type: "object", properties: { id: { type: "string" }, limit: { type: "integer" } } };
 * restInputOf({ input }, { path: { id: "42" }, query: "limit=3" }); // the bytes of {"limit":3,"id":"42"}
 * ```
 */
export function restInputOf(
  target: InputTarget,
  parts: RequestParts,
  limits: Required<Limits> = LIMITS,
): Uint8Array {
  const input = fieldsOrJsonOf(target, parts, limits);
  return ArrayBuffer.isView(input) ? input as Uint8Array : jsonForInputs(limits).encode(input);
}

/**
 * Like {@link restInputOf}, but returns a flat object as it is, without encoding it as JSON. The fields of most URLs form a
 * flat object.
 */
export function fieldsOrJsonOf(
  target: InputTarget,
  { path = {}, query = "", onlyFields = false, body, known: readyInput, urlOverrides }: RequestParts,
  limits: Required<Limits>,
): Uint8Array | Fields {
  const shape = Shape.of(target.input);
  if (readyInput !== undefined) return checkAndEncode(readyInput, { shape, limits });
  if (target.readInput !== undefined) {
    return checkAndEncode(target.readInput({ path, query, body }, { shape, limits }), { shape, limits });
  }
  if (body !== undefined && query === "" && target.isWholeInput?.(body, { shape, limits })) {
    return checkAndEncode(decodeBody(body, { shape, limits }), { shape, limits });
  }
  if (query === "" && !body?.bytes.length && target.body === undefined && needsNoConversion(shape, path)) {
    return checkAndEncode(path, { shape, limits });
  }
  const parameters = Object.entries(path);
  const isBodyWholeInput = query === "" && parameters.length === 0 && target.body === undefined;
  const needsCheck = limits.maxItems < Infinity || shape.contains(ENUM_NAME_CHECK.appliesTo);
  if (isBodyWholeInput && !needsCheck && body?.bytes.length && isJsonContentType(body.contentType)) {
    return body.bytes;
  }
  const queryFields = query === "" ? [] : readUrlEncodedFields(query, limits);
  const decodingOptions = { shape, limits };
  const mergeOptions = { shape, refusesConflicts: !urlOverrides };
  // Read the URL's fields in advance if the schema has a tagged union. The tag may be in another part of the request
  // than the fields whose types it decides.
  const hasTags = shape.contains(isTagged);
  const urlValues = hasTags
    ? mergeFields(
      objectFromFields(queryFields, decodingOptions),
      objectFromFields(parameters, decodingOptions),
      decodingOptions,
    ) as Fields
    : {};
  const bodyDecoding = { shape, limits, elsewhere: urlValues };
  let input = target.body === undefined ? body && decodeBody(body, bodyDecoding) : undefined;
  const urlDecoding = {
    shape,
    limits,
    elsewhere: hasTags && isNonBinaryObject(input)
      ? mergeFields(input, urlValues, decodingOptions)
      : urlValues,
  };
  if (query !== "") {
    const fields = objectFromFields(queryFields, urlDecoding);
    const isNonObjectInput = input === undefined
      ? !shape.isAny && !shape.types.has("object")
      : !isObject(input);
    if (onlyFields || isNonObjectInput) {
      for (const name of Object.keys(fields)) if (!shape.fields.has(name)) delete fields[name];
    }
    input = mergeFields(input, fields, mergeOptions);
  }
  if (body !== undefined && target.body !== undefined) {
    const fieldDecoding = { shape: shape.narrowed(urlValues).field(target.body) ?? Shape.ANY, limits };
    const value = target.bodyIsValue ? bodyValue(body, fieldDecoding) : bodyField(body, fieldDecoding);
    if (value !== undefined) input = mergeFields(input, { [shape.nameOf(target.body)]: value }, mergeOptions);
  }
  if (parameters.length > 0) {
    input = mergeFields(input, objectFromFields(parameters, urlDecoding), mergeOptions);
    checkPathSpellings(input, path, shape);
  }
  return checkAndEncode(input === undefined ? {} : input, decodingOptions);
}

type Fields = Readonly<Record<string, unknown>>;

/** Caches, for each input shape, the names of the fields that take only a string and so need no conversion. */
const TEXT_FIELDS = new WeakMap<Shape, ReadonlySet<string>>();

/** Whether the parameters of a path need no conversion. */
function needsNoConversion(shape: Shape, path: Fields): boolean {
  let names = TEXT_FIELDS.get(shape);
  if (names === undefined) {
    const textFieldNames = [...shape.fields].filter(([, field]) => isPlainText(field)).map(([name]) => name);
    TEXT_FIELDS.set(shape, names = new Set(shape.contains(isTagged) ? [] : textFieldNames));
  }
  for (const name in path) if (!names.has(name)) return false;
  return true;
}

function isPlainText(shape: Shape): boolean {
  return !shape.isAny && shape.members.length === 1 && shape.types.size === 1 && acceptsAnyString(shape);
}

function isTagged(shape: Shape): boolean {
  return shape.tags.length > 0;
}

function bodyField(body: RequestBody, decoding: Reading): unknown {
  const { shape } = decoding;
  const isRaw = shape.isBytes || shape.file !== undefined && shape.hasBytes || shape.types.has("string");
  if (!isRaw) return decodeBody(body, decoding);
  return convertUpload({ bytes: body.bytes, type: body.contentType ?? undefined }, {
    shape,
    name: "the body",
  });
}

/**
 * Parses a JSON body as the value of the body field. Falls back to the raw body if the field cannot take the parsed
 * value, as when the field is a string and the JSON is an object.
 */
function bodyValue(body: RequestBody, decoding: Reading): unknown {
  const { types, file } = decoding.shape;
  const value = body.contentType !== null && isJsonContentType(body.contentType)
    ? tryParseJsonBody(body, decoding)
    : undefined;
  const type = value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
  const fits = file !== undefined && isObject(value)
    ? file.data in value ||
      isProtobufMessage(decoding.shape, file.data) &&
        Object.keys(value).every((key) => decoding.shape.field(key) !== undefined)
    : type === "string" || types.has(type) ||
      types.has("integer") && (type === "number" || type === "bigint");
  return fits ? value : bodyField(body, decoding);
}

/**
 * Whether a file's shape is a protobuf message, whose JSON may lack the bytes field because empty bytes are left out.
 * Such a schema requires no field, and gives bytes no `format`.
 */
function isProtobufMessage(shape: Shape, bytesField: string): boolean {
  return shape.members.every(({ required }) => required === undefined) &&
    shape.field(bytesField)!.members.every((member) =>
      member.contentEncoding === "base64" && member.format === undefined
    );
}

/** Parses a body as JSON. Returns `undefined` if the body is not JSON. */
export function tryParseJsonBody({ bytes }: RequestBody, { limits }: Reading): unknown {
  try {
    return jsonForInputs(limits).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Adds fields to an input. Where both have an object under the same name, the two objects are merged. */
function mergeFields(
  input: unknown,
  fields: Fields,
  { shape, refusesConflicts }: { readonly shape: Shape; readonly refusesConflicts?: boolean | undefined },
): unknown {
  const [firstFieldName] = Object.keys(fields);
  if (input === undefined || firstFieldName === undefined) return input === undefined ? fields : input;
  if (!isObject(input)) {
    const name = firstFieldName.slice(0, 200);
    throw refusal(
      "invalid_argument",
      `the body must be a JSON object, because ${name} is in the path or the query`,
    );
  }
  // Key the fields by their declared names. Otherwise `user_id` in the body would override `userId` from the path.
  const valuesByName = new Map(Object.entries(input).map(([name, value]) => [shape.nameOf(name), value]));
  for (const [name, value] of Object.entries(fields)) {
    const existingValue = valuesByName.get(name);
    const areBothObjects = isNonBinaryObject(existingValue) && isNonBinaryObject(value);
    if (refusesConflicts && !areBothObjects && existingValue !== undefined && !isSame(existingValue, value)) {
      throw invalidFieldError(name, "has two values in the path, the query and the body");
    }
    valuesByName.set(
      name,
      areBothObjects
        ? mergeFields(existingValue, value, {
          shape: shape.field(name) ?? shape.others ?? Shape.ANY,
          refusesConflicts,
        })
        : value,
    );
  }
  return Object.fromEntries(valuesByName);
}

/** Whether two parts of a request give a field the same value. A URL has only texts, so `7` is the same as `"7"`. */
function isSame(a: unknown, b: unknown): boolean {
  if (Array.isArray(a) && Array.isArray(b)) {
    return a.length === b.length && a.every((item, at) => isSame(item, b[at]));
  }
  return typeof a === "object" || typeof b === "object" ? a === b : String(a) === String(b);
}

function isNonBinaryObject(value: unknown): value is Fields {
  return isObject(value) && !ArrayBuffer.isView(value);
}

/**
 * Refuses a name that a protobuf enum does not have. Protobuf would treat the field as unset, because the caller may
 * have a newer schema, but in a REST request the name is a person's typo.
 */
const ENUM_NAME_CHECK: Replacement = {
  appliesTo: ({ isProtobuf, members }) =>
    isProtobuf && members.length === 1 && Array.isArray(members[0]!.enum),
  replace(value, { shape, path }) {
    const names = valuesOf(shape.members[0]!)!;
    if (typeof value !== "string" || names.includes(value)) return value;
    throw invalidFieldError(path(), `must be one of ${names.slice(0, 50).join(", ")}`);
  },
};

function checkAndEncode(input: unknown, { shape, limits }: Reading): Uint8Array | Fields {
  const { maxItems } = limits;
  if (maxItems < Infinity && sizeOf(input, maxItems) > maxItems) throw fieldLimitError("maxItems", maxItems);
  replaceScalars(shape, input, ENUM_NAME_CHECK);
  const flatInput = flatCopyOf(input);
  if (flatInput !== undefined) return flatInput;
  try {
    return jsonForInputs(limits).encode(input);
  } catch (error) {
    // Encoding can fail through the client's fault: a nested field name and the JSON in its value may together be too
    // deep, and `1e999` is not a finite number.
    throw refusal("invalid_argument", (error as Error).message.slice(0, 400));
  }
}

/** Copies a plain object whose fields are all scalars that JSON would not change; `undefined` for any other value. */
function flatCopyOf(input: unknown): Fields | undefined {
  if (!isObject(input) || (Object.getPrototypeOf(input) ?? Object.prototype) !== Object.prototype) {
    return undefined;
  }
  const copy: Record<string, unknown> = {};
  for (const name of Object.keys(input)) {
    const value = input[name];
    const isUnchangedByJson = typeof value === "string" || typeof value === "boolean" ||
      Number.isSafeInteger(value) && !Object.is(value, -0);
    // Leave an object with a name that objects inherit, such as `__proto__`, to the codec.
    if (!isUnchangedByJson || name in copy) return undefined;
    copy[name] = value;
  }
  return copy;
}
