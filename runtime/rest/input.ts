/**
 * Builds the input of a call from the path, the query and the body of a request.
 *
 * @module
 */

import { LIMITS, type Limits } from "../model/policy.ts";
import { isObject } from "../model/record/record.ts";
import { type Replacement, replaceScalars } from "../model/schema/json_input.ts";
import { type Schema, Shape, valuesOf } from "../model/schema/json_shape.ts";
import { sizeOf } from "../model/schema/large_values.ts";
import { decodeBody, isJson, type Reading, type RequestBody } from "./body.ts";
import { overLimit, refusal, wrongField } from "./errors.ts";
import { objectOf } from "./field_tree.ts";
import { fileOf, takesAnyText } from "./field_value.ts";
import { readFields } from "./fields.ts";
import { jsonWithin } from "./json.ts";
import { checkSpellings } from "./path_spelling.ts";

export type { Schema };

/** What a method takes. */
export interface InputTarget {
  /** JSON Schema of its input, which gives the texts of the path and the query their types. */
  readonly input: Schema;
  /** The field that gets the whole body. @default {the body has fields of the input} */
  readonly body?: string | undefined;
  /** Whether JSON in that body is a value even for a text or bytes, as the input of a workflow is. @default {false} */
  readonly bodyIsValue?: boolean | undefined;
  /** Whether a number in its path has only one spelling. @default {false} */
  readonly hasOneSpelling?: boolean | undefined;
  /** Whether a body is the whole input, although `body` names a field. @default {it never is} */
  readonly isWholeInput?: ((body: RequestBody, how: Reading) => boolean) | undefined;
  /** Reads the input of a request that declares its own types. @default {the schema gives texts their types} */
  readonly readInput?: ((parts: RequestParts, how: Reading) => unknown) | undefined;
}

/** The parts of a request. */
export interface RequestParts {
  /** Parameters of the path. @default {none} */
  readonly path?: Readonly<Record<string, string>>;
  /** The text after `?`. @default {""} */
  readonly query?: string;
  /** Whether names of the query that are no fields are left out. @default {false: the schema decides} */
  readonly onlyFields?: boolean;
  /** Its body. @default {none} */
  readonly body?: RequestBody | undefined;
  /** The input, if a handler has made it from the request. It replaces the other parts. */
  readonly known?: unknown;
  /** Whether a field must not have different values in the path, the query and the body. @default {false} */
  readonly refusesConflicts?: boolean | undefined;
}

/**
 * Returns the input of a call as JSON. The path takes precedence over the query, and the query over the body.
 *
 * @throws {MuonError} `invalid_argument` that names a part which cannot arrive; `resource_exhausted` beyond the limits.
 *
 * @example
 * ```ts
 * const input = { type: "object", properties: { id: { type: "string" }, limit: { type: "integer" } } };
 * inputOf({ input }, { path: { id: "42" }, query: "limit=3" }); // the bytes of {"limit":3,"id":"42"}
 * ```
 */
export function inputOf(
  target: InputTarget,
  parts: RequestParts,
  limits: Required<Limits> = LIMITS,
): Uint8Array {
  const input = fieldsOrJsonOf(target, parts, limits);
  return ArrayBuffer.isView(input) ? input as Uint8Array : jsonWithin(limits).encode(input);
}

/** As {@link inputOf}, but a flat object, such as the fields of most URLs, stays a value. */
export function fieldsOrJsonOf(
  target: InputTarget,
  { path = {}, query = "", onlyFields = false, body, known, refusesConflicts }: RequestParts,
  limits: Required<Limits>,
): Uint8Array | Fields {
  const shape = Shape.of(target.input);
  if (known !== undefined) return checked(known, { shape, limits });
  if (target.readInput !== undefined) {
    return checked(target.readInput({ path, query, body }, { shape, limits }), { shape, limits });
  }
  if (body !== undefined && query === "" && target.isWholeInput?.(body, { shape, limits })) {
    return checked(decodeBody(body, { shape, limits }), { shape, limits });
  }
  if (query === "" && !body?.bytes.length && target.body === undefined && takesAsTexts(shape, path)) {
    return checked(path, { shape, limits });
  }
  const parameters = Object.entries(path);
  const isWhole = query === "" && parameters.length === 0 && target.body === undefined;
  const needsCheck = limits.maxItems < Infinity || shape.contains(ENUMS.where);
  if (isWhole && !needsCheck && body?.bytes.length && isJson(body.contentType)) return body.bytes;
  const inQuery = query === "" ? [] : readFields(query, limits);
  const how = { shape, limits };
  const merging = { shape, refusesConflicts };
  // The tag of a union may be in another part of the request than the fields whose types it decides.
  const hasTags = shape.contains(isTagged);
  const inUrl = hasTags ? merged(objectOf(inQuery, how), objectOf(parameters, how), how) as Fields : {};
  const forBody = { shape, limits, elsewhere: inUrl };
  let input = target.body === undefined ? body && decodeBody(body, forBody) : undefined;
  const forUrl = {
    shape,
    limits,
    elsewhere: hasTags && isPlain(input) ? merged(input, inUrl, how) : inUrl,
  };
  if (query !== "") {
    const fields = objectOf(inQuery, forUrl);
    const isNoObject = input === undefined ? !shape.isAny && !shape.types.has("object") : !isObject(input);
    if (onlyFields || isNoObject) {
      for (const name of Object.keys(fields)) if (!shape.fields.has(name)) delete fields[name];
    }
    input = merged(input, fields, merging);
  }
  if (body !== undefined && target.body !== undefined) {
    const forField = { shape: shape.narrowed(inUrl).field(target.body) ?? Shape.ANY, limits };
    const value = target.bodyIsValue ? bodyValue(body, forField) : bodyField(body, forField);
    if (value !== undefined) input = merged(input, { [shape.nameOf(target.body)]: value }, merging);
  }
  if (parameters.length > 0) input = merged(input, objectOf(parameters, forUrl), merging);
  if (target.hasOneSpelling) checkSpellings(input, path, shape);
  return checked(input === undefined ? {} : input, how);
}

type Fields = Readonly<Record<string, unknown>>;

/** The fields of each input that take nothing but a text, as it is. */
const TEXT_FIELDS = new WeakMap<Shape, ReadonlySet<string>>();

/** Whether the parameters of a path need no conversion. */
function takesAsTexts(shape: Shape, path: Fields): boolean {
  let names = TEXT_FIELDS.get(shape);
  if (names === undefined) {
    const texts = [...shape.fields].filter(([, field]) => isPlainText(field)).map(([name]) => name);
    TEXT_FIELDS.set(shape, names = new Set(shape.contains(isTagged) ? [] : texts));
  }
  for (const name in path) if (!names.has(name)) return false;
  return true;
}

function isPlainText(shape: Shape): boolean {
  return !shape.isAny && shape.members.length === 1 && shape.types.size === 1 && takesAnyText(shape);
}

function isTagged(shape: Shape): boolean {
  return shape.tags.length > 0;
}

function bodyField(body: RequestBody, how: Reading): unknown {
  const { shape } = how;
  const isRaw = shape.isBytes || shape.file !== undefined && shape.hasBytes || shape.types.has("string");
  if (!isRaw) return decodeBody(body, how);
  return fileOf({ bytes: body.bytes, type: body.contentType ?? undefined }, { shape, name: "the body" });
}

/** Reads JSON as a value. A body stays raw if the field could not take its value, as a text cannot take an object. */
function bodyValue(body: RequestBody, how: Reading): unknown {
  const { types, file } = how.shape;
  const value = body.contentType !== null && isJson(body.contentType) ? jsonIn(body, how) : undefined;
  const type = value === null ? "null" : Array.isArray(value) ? "array" : typeof value;
  const fits = file !== undefined && isObject(value)
    ? file.data in value ||
      isMessage(how.shape, file.data) && Object.keys(value).every((key) => how.shape.field(key) !== undefined)
    : type === "string" || types.has(type) ||
      types.has("integer") && (type === "number" || type === "bigint");
  return fits ? value : bodyField(body, how);
}

/** The JSON form of a protobuf message leaves out empty bytes. Its schema requires no field, and gives bytes no format. */
function isMessage(shape: Shape, bytesField: string): boolean {
  return shape.members.every(({ required }) => required === undefined) &&
    shape.field(bytesField)!.members.every((one) =>
      one.contentEncoding === "base64" && one.format === undefined
    );
}

/** Returns the value of a body; `undefined` if the body is not JSON. */
export function jsonIn({ bytes }: RequestBody, { limits }: Reading): unknown {
  try {
    return jsonWithin(limits).decode(bytes);
  } catch {
    return undefined;
  }
}

/** Adds fields to an input. Objects that both have are merged. */
function merged(
  input: unknown,
  fields: Fields,
  { shape, refusesConflicts }: Pick<Reading, "shape"> & Pick<RequestParts, "refusesConflicts">,
): unknown {
  const [first] = Object.keys(fields);
  if (input === undefined || first === undefined) return input === undefined ? fields : input;
  if (!isObject(input)) {
    const name = first.slice(0, 200);
    throw refusal(
      "invalid_argument",
      `the body must be a JSON object, because ${name} is in the path or the query`,
    );
  }
  // By their declared names: else `user_id` in the body would replace `userId` of the path.
  const all = new Map(Object.entries(input).map(([name, value]) => [shape.nameOf(name), value]));
  for (const [name, value] of Object.entries(fields)) {
    const before = all.get(name);
    const both = isPlain(before) && isPlain(value);
    if (refusesConflicts && !both && before !== undefined && before !== value) {
      throw wrongField(name, "has two values in the path, the query and the body");
    }
    all.set(
      name,
      both
        ? merged(before, value, { shape: shape.field(name) ?? shape.others ?? Shape.ANY, refusesConflicts })
        : value,
    );
  }
  return Object.fromEntries(all);
}

function isPlain(value: unknown): value is Fields {
  return isObject(value) && !ArrayBuffer.isView(value);
}

/** Protobuf reads a name that an enum lacks as no value, because the caller may be newer. A person has mistyped it. */
const ENUMS: Replacement = {
  where: ({ isProtobuf, members }) => isProtobuf && members.length === 1 && Array.isArray(members[0]!.enum),
  replace(value, { shape, path }) {
    const names = valuesOf(shape.members[0]!)!;
    if (typeof value !== "string" || names.includes(value)) return value;
    throw wrongField(path(), `must be one of ${names.slice(0, 50).join(", ")}`);
  },
};

function checked(input: unknown, { shape, limits }: Reading): Uint8Array | Fields {
  const { maxItems } = limits;
  if (maxItems < Infinity && sizeOf(input, maxItems) > maxItems) throw overLimit("maxItems", maxItems);
  replaceScalars(shape, input, ENUMS);
  const flat = flatCopyOf(input);
  if (flat !== undefined) return flat;
  try {
    return jsonWithin(limits).encode(input);
  } catch (error) {
    // The name of a field and the JSON in it may be too deep together, and `1e999` is no number.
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
    const isKept = typeof value === "string"
      ? value.isWellFormed()
      : typeof value === "boolean" || Number.isSafeInteger(value) && !Object.is(value, -0);
    // The codec decides about inherited names, such as `__proto__`.
    if (!isKept || name in copy || !name.isWellFormed()) return undefined;
    copy[name] = value;
  }
  return copy;
}
