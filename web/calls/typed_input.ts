/**
 * Reads the input of a typed call from the request to its route. `route_protocol.ts` of the browser client describes the
 * request. The client declares the types, so the method gets exactly the value that the client was given, whatever its
 * schema says. A declared value must match its text in the URL, so that a guard has seen the same value that the method
 * gets.
 *
 * @module
 */

import { isObject } from "../../runtime/base/model/record/record.ts";
import { isJsonContentType, type Reading, type RequestBody } from "../rest/body.ts";
import { invalidFieldError, refusal, unsupportedMediaError } from "../rest/errors.ts";
import type { RequestParts } from "../rest/input.ts";
import { checkPathSpellings } from "../rest/path_spelling.ts";
import { TAGS_IN_BODY, type TypedCallHeader, urlTextsOf } from "../client/route_protocol.ts";
import { tag } from "../client/tagged_json.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { fieldTextOf } from "../rest/field_value.ts";
import { readUrlEncodedFields } from "../rest/fields.ts";
import { jsonForInputs } from "../rest/json.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import { untagInput } from "./typed_call_policy.ts";

/** A parsed `muon-call` header. Its `http` holds only the route, and the long lists are moved to `longListTypes`. */
export interface ParsedCallHeader extends TypedCallHeader {
  /** The names of the long lists and the types of their items, in the format of a query: `ids=string`. */
  readonly longListTypes: string;
}

type Field = readonly [name: string, value: unknown];

/**
 * Returns the input of a typed call as a tagged value.
 *
 * @throws {MuonError} `invalid_argument` if the request does not match its `muon-call` header, or has a field twice.
 */
export function typedInput(
  callHeader: ParsedCallHeader,
  { path = {}, query = "", body }: RequestParts,
  decoding: Reading,
): unknown {
  const declared = untagInput(parseJson(utf8(callHeader.fields), decoding));
  const declaredFields = new Map(isObject(declared) ? Object.entries(declared) : []);
  const queryFields = readUrlEncodedFields(query, { ...decoding.limits, charset: "utf-8" });
  const queryTexts = new Map(Array.from(
    Map.groupBy(queryFields, ([name]) => name),
    ([name, pairsOfName]) => [name, pairsOfName.map(([, value]) => fieldTextOf(value, name))],
  ));
  for (const [name, kind] of new Map(new URLSearchParams(callHeader.longListTypes))) {
    declaredFields.set(name, queryTexts.get(name)?.map((text) => itemOf(text, kind, decoding)));
  }
  let fields = [
    ...Object.entries(path).map(([name, text]) => pathField(name, text, declaredFields)),
    ...Array.from(queryTexts, ([name, texts]) => urlField(name, texts, declaredFields)),
  ];
  if (body !== undefined && callHeader.body !== "" && declaredFields.has(callHeader.body)) {
    fields.push([
      callHeader.body,
      rawValue(body, declaredFields.get(callHeader.body), decoding.shape.field(callHeader.body)?.file?.type),
    ]);
    declaredFields.delete(callHeader.body);
  } else if (body?.bytes.length) {
    const value = jsonValue(body, callHeader.tags, decoding);
    if (callHeader.body !== "") fields.push([callHeader.body, value]);
    else if (isPlainObject(value)) fields = fields.concat(Object.entries(value));
    else if (fields.length === 0 && declaredFields.size === 0) return tag(value);
    else throw refusal("invalid_argument", "the body must be a JSON object");
  }
  for (const name of declaredFields.keys()) {
    throw invalidFieldError(name, "has not arrived in the path or the query");
  }
  checkNoDuplicateFields(fields, decoding);
  checkPathSpellings(Object.fromEntries(fields), path, decoding.shape);
  return tag(declared === undefined && fields.length === 0 ? undefined : Object.fromEntries(fields));
}

/**
 * Returns an item that the typed client has sent over a WebSocket, as a tagged value.
 *
 * @throws {MuonError} `invalid_argument` if the item's fields differ from the parameters of the path, or the socket's
 *   URL has a query.
 */
export function typedItem(
  { path = {}, query = "", body }: RequestParts,
  decoding: Reading,
): unknown {
  // Refuse a query, because a guard may have read it and assume that its fields override those of each message, as on a
  // plain socket.
  if (query !== "") throw refusal("invalid_argument", "the URL of a typed WebSocket must have no query");
  const item = untagInput(parseJson(body!.bytes, decoding));
  if (Object.keys(path).length === 0) return tag(item);
  if (!isPlainObject(item)) {
    throw refusal("invalid_argument", "an item must be an object with the fields of the path");
  }
  const remainingFields = new Map(Object.entries(item));
  const inPath = Object.entries(path).map(([name, text]) =>
    pathField(remainingFields.has(name) ? name : decoding.shape.nameOf(name), text, remainingFields)
  );
  const fields = [...inPath, ...remainingFields];
  checkNoDuplicateFields(fields, decoding);
  checkPathSpellings(Object.fromEntries(fields), path, decoding.shape);
  return tag(Object.fromEntries(fields));
}

function pathField(name: string, text: string, declaredFields: Map<string, unknown>): Field {
  const field = urlField(name, [text], declaredFields);
  if (Array.isArray(field[1]) || isPlainObject(field[1])) {
    throw invalidFieldError(name, "is a part of the path: it has no parts");
  }
  return field;
}

/** Parses an item of a long list, with the type that the client has declared for the list. */
function itemOf(text: string, kind: string, decoding: Reading): unknown {
  if (kind === "string") return text;
  if (kind === "number" || kind === "boolean") return parseJson(utf8(text), decoding);
  return kind === "u" ? undefined : untagInput(`~${kind}${text}`);
}

/**
 * Returns a field of the path or the query with its declared value, after checking that this value matches the texts in
 * the URL. Removes the field from `declaredFields`.
 */
function urlField(name: string, texts: readonly string[], declaredFields: Map<string, unknown>): Field {
  const value = declaredFields.has(name) ? declaredFields.get(name) : texts[0];
  declaredFields.delete(name);
  if (JSON.stringify(urlTextsOf(tag(value))) === JSON.stringify(texts)) return [name, value];
  throw invalidFieldError(name, "is not what the typed client has sent");
}

/** @param placeholder The field's value as the header declares it, without the content that the body carries. */
function rawValue(
  { bytes, contentType }: RequestBody,
  placeholder: unknown,
  declaredTypeField: string | undefined,
): unknown {
  if (typeof placeholder === "string") return fieldTextOf({ bytes }, "the body");
  if (!isPlainObject(placeholder)) return bytes;
  const dataField = Object.keys(placeholder).find((key) => ArrayBuffer.isView(placeholder[key]));
  const typeField = declaredTypeField ?? (placeholder.contentType ? "contentType" : "type");
  // The type of a file must equal the `Content-Type` header, because that is where a guard reads it.
  if (dataField !== undefined && (placeholder[typeField] || contentType) === contentType) {
    return { ...placeholder, [dataField]: bytes };
  }
  throw refusal("invalid_argument", "the body must be a file whose type is the header Content-Type");
}

function jsonValue({ bytes, contentType }: RequestBody, tags: string, decoding: Reading): unknown {
  if (!isJsonContentType(contentType)) {
    throw unsupportedMediaError("the typed client sends JSON as application/json");
  }
  const value = parseJson(bytes, decoding);
  return tags === TAGS_IN_BODY ? untagInput(value) : applyTags(value, tags);
}

/** Restores the types of the values in plain JSON, according to {@link TypedCallHeader.tags}. */
function applyTags(plainJson: unknown, tags: string): unknown {
  const tagByPosition = new Map<number, string>();
  let length = 0;
  for (const [, skipped, tagLetter] of tags.matchAll(/(\d+)([a-z]?)/g)) {
    length += Number(skipped);
    if (tagLetter) tagByPosition.set(length++, tagLetter);
  }
  let valuePosition = 0;
  const visitValue = (value: unknown): unknown => {
    const tagLetter = tagByPosition.get(valuePosition++);
    if (Array.isArray(value)) return value.map(visitValue);
    if (isObject(value)) {
      return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, visitValue(item)]));
    }
    if (tagLetter !== undefined) {
      return tagLetter === "u" && value === null ? undefined : untagInput(`~${tagLetter}${value}`);
    }
    // Convert an untagged bigint back to a number: muon's codec reads a large integer as a bigint.
    return typeof value === "bigint" ? Number(value) : value;
  };
  const typedValue = visitValue(plainJson);
  if (tagByPosition.size === 0 || valuePosition === length) return typedValue;
  throw refusal("invalid_argument", "the body has other fields than the typed client has sent");
}

/**
 * Refuses a field that is sent twice, even under two names: protobuf accepts both `user_id` and `userId`. Otherwise a
 * guard could see one value, and the method the other.
 */
function checkNoDuplicateFields(fields: readonly Field[], { shape }: Reading): void {
  const seenNames = new Set<string>();
  for (const [name] of fields) {
    if (seenNames.has(shape.nameOf(name))) throw invalidFieldError(name, "is sent twice");
    seenNames.add(shape.nameOf(name));
  }
}

function parseJson(json: Uint8Array, { limits }: Reading): unknown {
  try {
    return jsonForInputs(limits).decode(json);
  } catch (error) {
    throw refusal("invalid_argument", `cannot read the input: ${MuonError.from(error).detail}`);
  }
}

function isPlainObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return isObject(value) && Object.getPrototypeOf(value) === Object.prototype;
}
