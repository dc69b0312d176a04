/**
 * A message can be written in two forms. The object form is that of the generated types: a field has its name in camel
 * case, and a `oneof` is `{ case, value }`. In {@link https://protobuf.dev/programming-guides/json/ | the JSON form}, a
 * field may also have its name from the `.proto` file, and the member of a `oneof` is a plain field.
 *
 * @module
 */

import type { DescField, DescMessage, DescOneof, JsonValue } from "@bufbuild/protobuf";
import { isWrapperDesc } from "@bufbuild/protobuf/wkt";
import { type Fields, hasFields, valueIn } from "../derived/message_type.ts";
import { isBytes, toBase64 } from "../../../runtime/base/util/bytes.ts";

const fieldsByAliasCache = new WeakMap<DescMessage, ReadonlyMap<string, DescField>>();

/** Returns a message type's fields by their alternative names: the names that are not keys in the generated type. */
export function fieldsByAlias(desc: DescMessage): ReadonlyMap<string, DescField> {
  let fields = fieldsByAliasCache.get(desc);
  if (fields === undefined) {
    const keys = new Set(desc.members.map(({ localName }) => localName));
    fields = new Map(
      desc.fields.flatMap((field) =>
        [field.name, field.jsonName, field.localName].filter((name) => !keys.has(name))
          .map((name) => [name, field] as const)
      ),
    );
    fieldsByAliasCache.set(desc, fields);
  }
  return fields;
}

/** Returns the `{ case, value }` of a `oneof`, if the message has that object. */
export function oneofIn(message: Fields, { localName }: DescOneof): Fields | undefined {
  const oneof = message[localName];
  return hasFields(oneof) ? oneof : undefined;
}

/**
 * Returns the value of a field from a message in the generated (object) form, also if the field is a member of a
 * `oneof`.
 */
export function fieldValueOf(message: Fields, field: DescField): unknown {
  if (field.oneof === undefined) return valueIn(message, field.localName);
  const oneof = oneofIn(message, field.oneof);
  return oneof?.case === field.localName ? oneof.value : undefined;
}

/**
 * Whether the generated type holds a plain value instead of a message in this field. That is the case for wrapper types
 * and for `Struct`.
 */
export function isUnwrappedField({ message, fieldKind, oneof, parent }: DescField): boolean {
  if (message?.typeName === "google.protobuf.Struct") return parent.typeName !== "google.protobuf.Value";
  return fieldKind === "message" && oneof === undefined && isWrapperDesc(message);
}

/**
 * The well-known types that have a special JSON form. Each function returns whether an object without `$typeName` is in
 * that form.
 */
const SPECIAL_JSON_FORMS: ReadonlyMap<string, (object: Fields) => boolean> = new Map<
  string,
  (object: Fields) => boolean
>([
  ["google.protobuf.Timestamp", () => false],
  ["google.protobuf.Duration", () => false],
  ["google.protobuf.FieldMask", () => false],
  ["google.protobuf.ListValue", () => false],
  ["google.protobuf.Any", (object) => "@type" in object],
  ["google.protobuf.Value", (object) => !isValueMessage(object)],
  [
    "google.protobuf.Struct",
    ({ fields = {}, ...others }) =>
      Object.values(others).some((other) => other !== undefined) || !hasFields(fields) ||
      !Object.values(fields).every(isValueMessage),
  ],
]);

function isValueMessage(value: unknown): boolean {
  if (!hasFields(value) || !hasFields(value.kind)) return false;
  if (/^(null|number|string|bool|struct|list)Value$/.test(String(value.kind.case))) return true;
  // Also accept a `Value` that is not set: JSON serialization turns its `{ case: undefined }` into `{}`.
  return Object.values(value.kind).every((part) => part === undefined) &&
    Object.keys(value).every((key) => key === "kind" || key === "$typeName");
}

/**
 * Whether a message type has a special JSON form, such as the string of a `Timestamp`, instead of an object with its
 * fields.
 */
export function hasSpecialJsonForm(desc: DescMessage): boolean {
  return SPECIAL_JSON_FORMS.has(desc.typeName) || isWrapperDesc(desc);
}

/** For a type with a special JSON form (see {@link hasSpecialJsonForm}), whether a value is in that form. */
export function isSpecialJsonForm(desc: DescMessage, value: unknown): boolean {
  if (!hasFields(value)) return true;
  return value.$typeName !== desc.typeName && SPECIAL_JSON_FORMS.get(desc.typeName)?.(value) === true;
}

/**
 * Converts a decoded value to protobuf's JSON form. muon's codecs may also return bigints, bytes and dates, which that
 * form writes as strings.
 */
export function toProtoJsonValue(value: unknown): JsonValue {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return (value ?? null) as JsonValue;
  if (Array.isArray(value) || value instanceof Set) return Array.from(value, toProtoJsonValue);
  if (isBytes(value)) return toBase64(value);
  if (value instanceof Date) return value.toISOString();
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return Object.fromEntries(entries.map(([key, inner]) => [key, toProtoJsonValue(inner)]));
}
