/**
 * Reads the input of a typed call from the request of its route. `route_form.ts` of the browser's client describes the
 * request. The client declares the types, so the method gets exactly what the client was given, whatever its schema says.
 * A declared value must have the spelling that the request shows, so that a guard has seen what the method gets.
 *
 * @module
 */

import { isObject } from "../../runtime/model/record/record.ts";
import { isJson, type Reading, type RequestBody } from "../../runtime/rest/body.ts";
import { refusal, unsupported, wrongField } from "../../runtime/rest/errors.ts";
import type { InputTarget, RequestParts } from "../../runtime/rest/input.ts";
import { checkSpellings } from "../../runtime/rest/path_spelling.ts";
import { type CallNote, TAGS_IN_BODY, textsOf } from "../client/route_form.ts";
import { tag } from "../client/tagged_json.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { textOf } from "../../runtime/rest/field_value.ts";
import { readFields } from "../../runtime/rest/fields.ts";
import { jsonWithin } from "../../runtime/rest/json.ts";
import { utf8 } from "../../runtime/util/bytes.ts";
import { untagged } from "./typed_client.ts";

/** A note whose `http` is only the route. */
export interface ReadNote extends CallNote {
  /** The query that names the long lists, with the kinds of their items. */
  readonly lists: string;
}

type Field = readonly [name: string, value: unknown];

/**
 * Returns the input of a typed call, with tags.
 *
 * @throws {MuonError} `invalid_argument` if the request does not fit its note, or has a field twice.
 */
export function typedInput(
  note: ReadNote,
  { path = {}, query = "", body }: RequestParts,
  how: Reading & Pick<InputTarget, "hasOneSpelling">,
): unknown {
  const declared = untagged(decoded(utf8(note.fields), how));
  const noted = new Map(isObject(declared) ? Object.entries(declared) : []);
  const pairs = readFields(query, { ...how.limits, charset: "utf-8" });
  const inQuery = new Map(Array.from(
    Map.groupBy(pairs, ([name]) => name),
    ([name, all]) => [name, all.map(([, value]) => textOf(value, name))],
  ));
  for (const [name, kind] of new Map(new URLSearchParams(note.lists))) {
    noted.set(name, inQuery.get(name)?.map((text) => itemOf(text, kind, how)));
  }
  let fields = [
    ...Object.entries(path).map(([name, text]) => pathField(name, text, noted)),
    ...Array.from(inQuery, ([name, texts]) => urlField(name, texts, noted)),
  ];
  if (body !== undefined && note.body !== "" && noted.has(note.body)) {
    fields.push([note.body, rawValue(body, noted.get(note.body), how.shape.field(note.body)?.file?.type)]);
    noted.delete(note.body);
  } else if (body?.bytes.length) {
    const value = jsonValue(body, note.tags, how);
    if (note.body !== "") fields.push([note.body, value]);
    else if (isPlain(value)) fields = fields.concat(Object.entries(value));
    else if (fields.length === 0 && noted.size === 0) return tag(value);
    else throw refusal("invalid_argument", "the body must be a JSON object");
  }
  for (const name of noted.keys()) throw wrongField(name, "has not arrived in the path or the query");
  checkEachOnce(fields, how);
  if (how.hasOneSpelling) checkSpellings(Object.fromEntries(fields), path, how.shape);
  return tag(declared === undefined && fields.length === 0 ? undefined : Object.fromEntries(fields));
}

/**
 * Returns an item that the typed client has sent over a WebSocket, with tags.
 *
 * @throws {MuonError} `invalid_argument` if the item has other values than the path, or the socket's URL has a query.
 */
export function typedItem(
  { path = {}, query = "", body }: RequestParts,
  how: Reading & Pick<InputTarget, "hasOneSpelling">,
): unknown {
  // A guard may have read the query, whose fields replace those of a plain message.
  if (query !== "") throw refusal("invalid_argument", "the URL of a typed WebSocket must have no query");
  const item = untagged(decoded(body!.bytes, how));
  if (Object.keys(path).length === 0) return tag(item);
  if (!isPlain(item)) {
    throw refusal("invalid_argument", "an item must be an object with the fields of the path");
  }
  const rest = new Map(Object.entries(item));
  const inPath = Object.entries(path).map(([name, text]) =>
    pathField(rest.has(name) ? name : how.shape.nameOf(name), text, rest)
  );
  const fields = [...inPath, ...rest];
  checkEachOnce(fields, how);
  if (how.hasOneSpelling) checkSpellings(Object.fromEntries(fields), path, how.shape);
  return tag(Object.fromEntries(fields));
}

function pathField(name: string, text: string, noted: Map<string, unknown>): Field {
  const field = urlField(name, [text], noted);
  if (Array.isArray(field[1]) || isPlain(field[1])) {
    throw wrongField(name, "is a part of the path: it has no parts");
  }
  return field;
}

/** Reads an item of a long list, whose kind the client has named. */
function itemOf(text: string, kind: string, how: Reading): unknown {
  if (kind === "string") return text;
  if (kind === "number" || kind === "boolean") return decoded(utf8(text), how);
  return kind === "u" ? undefined : untagged(`~${kind}${text}`);
}

/** Removes the field from `noted`. */
function urlField(name: string, texts: readonly string[], noted: Map<string, unknown>): Field {
  const value = noted.has(name) ? noted.get(name) : texts[0];
  noted.delete(name);
  if (JSON.stringify(textsOf(tag(value))) === JSON.stringify(texts)) return [name, value];
  throw wrongField(name, "is not what the typed client has sent");
}

/** @param empty The value without its content. */
function rawValue(
  { bytes, contentType }: RequestBody,
  empty: unknown,
  declared: string | undefined,
): unknown {
  if (typeof empty === "string") return textOf({ bytes }, "the body");
  if (!isPlain(empty)) return bytes;
  const data = Object.keys(empty).find((key) => ArrayBuffer.isView(empty[key]));
  const typeField = declared ?? (empty.contentType ? "contentType" : "type");
  // A guard reads the type of a file in the header.
  if (data !== undefined && (empty[typeField] || contentType) === contentType) {
    return { ...empty, [data]: bytes };
  }
  throw refusal("invalid_argument", "the body must be a file whose type is the header Content-Type");
}

function jsonValue({ bytes, contentType }: RequestBody, tags: string, how: Reading): unknown {
  if (!isJson(contentType)) throw unsupported("the typed client sends JSON as application/json");
  const value = decoded(bytes, how);
  return tags === TAGS_IN_BODY ? untagged(value) : withTags(value, tags);
}

/** Gives the values of plain JSON the types that {@link CallNote.tags} says. */
function withTags(whole: unknown, tags: string): unknown {
  const letters = new Map<number, string>();
  let length = 0;
  for (const [, skipped, letter] of tags.matchAll(/(\d+)([a-z]?)/g)) {
    length += Number(skipped);
    if (letter) letters.set(length++, letter);
  }
  let count = 0;
  const visit = (value: unknown): unknown => {
    const letter = letters.get(count++);
    if (Array.isArray(value)) return value.map(visit);
    if (isObject(value)) {
      return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, visit(item)]));
    }
    if (letter !== undefined) {
      return letter === "u" && value === null ? undefined : untagged(`~${letter}${value}`);
    }
    // muon reads a large whole number as a bigint.
    return typeof value === "bigint" ? Number(value) : value;
  };
  const typed = visit(whole);
  if (letters.size === 0 || count === length) return typed;
  throw refusal("invalid_argument", "the body has other fields than the typed client has sent");
}

/** Protobuf takes `user_id` and `userId`. A guard must not see one value, and the method the other. */
function checkEachOnce(fields: readonly Field[], { shape }: Reading): void {
  const names = new Set<string>();
  for (const [name] of fields) {
    if (names.has(shape.nameOf(name))) throw wrongField(name, "is sent twice");
    names.add(shape.nameOf(name));
  }
}

function decoded(json: Uint8Array, { limits }: Reading): unknown {
  try {
    return jsonWithin(limits).decode(json);
  } catch (error) {
    throw refusal("invalid_argument", `cannot read the input: ${MuonError.from(error).detail}`);
  }
}

function isPlain(value: unknown): value is Readonly<Record<string, unknown>> {
  return isObject(value) && Object.getPrototypeOf(value) === Object.prototype;
}
