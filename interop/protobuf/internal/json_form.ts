/**
 * Sends protobuf messages in their JSON form, through a codec that does not know their types.
 *
 * @module
 */

import {
  create,
  type DescField,
  type DescMessage,
  fromJson,
  type JsonValue,
  type Registry,
  ScalarType,
  toJson,
} from "@bufbuild/protobuf";
import type { Marshal } from "../../../runtime/codec/codec.ts";
import { messageOf } from "../../../runtime/base/model/errors.ts";
import { decodeError, encodeError } from "../../../runtime/codec/errors.ts";
import { type Fields, fieldsOf, hasFields } from "../derived/message_type.ts";
import { checkKeys } from "./dropped_keys.ts";
import {
  fieldsByAlias,
  hasSpecialJsonForm,
  isSpecialJsonForm,
  isUnwrappedField,
  oneofIn,
  toProtoJsonValue,
} from "./fields.ts";
import { objectFormOf } from "./object_form.ts";

/** Options of {@link jsonMarshal}. */
export interface JsonMarshalOptions {
  /** The codec that serializes the JSON form. */
  readonly plain: Marshal;
  /** The types that an `Any` may contain. */
  readonly registry: Registry;
}

/** Returns the encoder and decoder of a message type. */
export function jsonMarshal(desc: DescMessage, { plain, registry }: JsonMarshalOptions): Marshal {
  const toJsonForm = (value: unknown = {}): JsonValue => {
    try {
      checkKeys(desc, value);
      return toJson(desc, create(desc, fieldsOf(value)), { registry });
    } catch (cause) {
      throw encodeError(desc.typeName, withTypesAdvice(cause));
    }
  };
  return {
    encode: (value) => plain.encode(toJsonForm(value)),
    text: plain.text && ((value) => plain.text!(toJsonForm(value))),
    decode(bytes) {
      const value = plain.decode(bytes);
      if (value === undefined) return create(desc);
      try {
        // Ignore unknown fields, because a newer caller may send fields that this side does not know yet.
        return fromJson(desc, jsonFormOf(desc, toProtoJsonValue(value), registry), {
          registry,
          ignoreUnknownFields: true,
        });
      } catch (cause) {
        throw decodeError(desc.typeName, withTypesAdvice(cause));
      }
    },
  };
}

/** Adds advice to protobuf-es's error about its "type registry", which muon's users know as the option `types`. */
function withTypesAdvice(error: unknown): unknown {
  const text = messageOf(error);
  if (!text.endsWith("is not in the type registry")) return error;
  return new Error(`${text}; name the type in the option types of message() or proto()`, { cause: error });
}

/**
 * Converts a decoded value into protobuf's JSON form, modifying it in place. A caller that has only the TypeScript
 * types of a service sends the generated (object) form. Only the parts that `fromJson` would drop or refuse are
 * converted; all validation is left to `fromJson`.
 */
function jsonFormOf(desc: DescMessage, json: JsonValue, registry: Registry): JsonValue {
  if (hasSpecialJsonForm(desc)) {
    return isSpecialJsonForm(desc, json) ? json : specialJsonFormOf(desc, json, registry);
  }
  if (!hasFields(json)) return json;
  const message = json as Record<string, JsonValue>;
  for (const oneof of desc.oneofs) {
    const { case: name, value = null } = oneofIn(message, oneof) ?? {};
    const field = oneof.fields.find(({ localName }) => localName === name);
    // If a member of the `oneof` is also set as a plain field, that field wins, because it may come from the path of a
    // route.
    const isSet = oneof.fields.some((member) =>
      Object.hasOwn(message, member.name) || Object.hasOwn(message, member.jsonName)
    );
    if (field !== undefined && !isSet) message[field.jsonName] = value as JsonValue;
  }
  for (const { localName, jsonName, name } of desc.fields) {
    // Copy a value from the generated name to the JSON name if they differ. They do for a field with the option
    // `json_name`, or with a name that JavaScript reserves.
    if (localName === jsonName || localName === name || !Object.hasOwn(message, localName)) continue;
    const isNameOfOtherField = desc.fields.some((other) =>
      other.name === localName || other.jsonName === localName
    );
    if (isNameOfOtherField || Object.hasOwn(message, jsonName) || Object.hasOwn(message, name)) continue;
    message[jsonName] = message[localName]!;
  }
  for (const key of Object.keys(message)) {
    const value = message[key]!;
    if (typeof value === "number" ? Number.isFinite(value) : typeof value !== "object" || value === null) {
      continue;
    }
    const field = (desc.field as Record<string, DescField | undefined>)[key] ??
      fieldsByAlias(desc).get(key);
    if (field?.kind !== "field") continue;
    if (field.fieldKind !== "list" && field.fieldKind !== "map") {
      message[key] = itemJsonFormOf(field, value, registry);
    } else if (typeof value === "object") {
      const items = value as Record<string, JsonValue>;
      for (const itemKey of Object.keys(items)) {
        items[itemKey] = itemJsonFormOf(field, items[itemKey]!, registry);
      }
    }
  }
  return message;
}

function itemJsonFormOf(field: DescField, json: JsonValue, registry: Registry): JsonValue {
  if (field.message !== undefined && !isUnwrappedField(field)) {
    return jsonFormOf(field.message, json, registry);
  }
  const isFloat = field.scalar !== undefined ? field.scalar <= ScalarType.FLOAT : field.message !== undefined;
  return isFloat && typeof json === "number" && !Number.isFinite(json) ? String(json) : json;
}

function specialJsonFormOf(desc: DescMessage, json: JsonValue, registry: Registry): JsonValue {
  const { value, issues } = objectFormOf(desc, json, () => registry);
  // Convert only an object whose keys are all fields of the type. Otherwise any object would be accepted, for example
  // as the `Timestamp` 0.
  const isKnown = (key: string): boolean =>
    key === "$typeName" || desc.members.some(({ localName }) => localName === key);
  const keys = Object.keys(json as Fields);
  const isMessage = issues.length === 0 && keys.length > 0 && keys.every(isKnown);
  return isMessage ? toJson(desc, create(desc, value as Fields), { registry }) : json;
}
