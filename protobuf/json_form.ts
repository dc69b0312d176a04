/**
 * Sends messages in their JSON form, with a codec that knows no types.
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
import type { Marshal, OnDroppedKey } from "../runtime/codec/codec.ts";
import { messageOf } from "../runtime/model/errors.ts";
import { unreadable, unwritable } from "../runtime/protobuf/errors.ts";
import { type Fields, fieldsOf, hasFields } from "../runtime/protobuf/message_type.ts";
import { checkKeys } from "./dropped_keys.ts";
import { fieldsByOtherName, hasOwnJsonForm, isBare, isOwnJsonForm, jsonOf, oneofIn } from "./fields.ts";
import { objectFormOf } from "./object_form.ts";

/** Options of {@link jsonMarshal}. */
export interface JsonMarshalOptions {
  /** The codec. */
  readonly plain: Marshal;
  /** The types that an `Any` may contain. */
  readonly registry: Registry;
  /** Gets each key that is not sent although the `.proto` file has that name. */
  readonly report: OnDroppedKey | undefined;
}

/** Returns the encoder and decoder of a message type. */
export function jsonMarshal(desc: DescMessage, { plain, registry, report }: JsonMarshalOptions): Marshal {
  const json = (value: unknown = {}): JsonValue => {
    try {
      checkKeys(desc, value, report);
      return toJson(desc, create(desc, fieldsOf(value)), { registry });
    } catch (cause) {
      throw unwritable(desc.typeName, withCure(cause));
    }
  };
  return {
    encode: (value) => plain.encode(json(value)),
    text: plain.text && ((value) => plain.text!(json(value))),
    decode(bytes) {
      const value = plain.decode(bytes);
      if (value === undefined) return create(desc);
      try {
        // A newer caller may send fields that this side does not know yet.
        return fromJson(desc, jsonFormOf(desc, jsonOf(value), registry), {
          registry,
          ignoreUnknownFields: true,
        });
      } catch (cause) {
        throw unreadable(desc.typeName, withCure(cause));
      }
    },
  };
}

/** protobuf-es speaks of a registry, which muon's users know by another name. */
function withCure(error: unknown): unknown {
  const text = messageOf(error);
  if (!text.endsWith("is not in the type registry")) return error;
  return new Error(`${text}; name the type in the option types of message() or proto()`, { cause: error });
}

/**
 * A caller that has only the types of a service sends the object form. Converts the parts that `fromJson` would drop or
 * refuse, and leaves all checks to it. Changes the value itself.
 */
function jsonFormOf(desc: DescMessage, json: JsonValue, registry: Registry): JsonValue {
  if (hasOwnJsonForm(desc)) return isOwnJsonForm(desc, json) ? json : ownJsonFormOf(desc, json, registry);
  if (!hasFields(json)) return json;
  const message = json as Record<string, JsonValue>;
  for (const oneof of desc.oneofs) {
    const { case: name, value = null } = oneofIn(message, oneof) ?? {};
    const field = oneof.fields.find(({ localName }) => localName === name);
    // A plain field beside it wins: it may come from the path of a route.
    const isSet = oneof.fields.some((one) =>
      Object.hasOwn(message, one.name) || Object.hasOwn(message, one.jsonName)
    );
    if (field !== undefined && !isSet) message[field.jsonName] = value as JsonValue;
  }
  for (const { localName, jsonName, name } of desc.fields) {
    // They differ for a field with the option `json_name`, or with a name that JavaScript reserves.
    if (localName === jsonName || localName === name || !Object.hasOwn(message, localName)) continue;
    const isTaken = desc.fields.some((other) => other.name === localName || other.jsonName === localName);
    if (isTaken || Object.hasOwn(message, jsonName) || Object.hasOwn(message, name)) continue;
    message[jsonName] = message[localName]!;
  }
  for (const key of Object.keys(message)) {
    const value = message[key]!;
    if (typeof value === "number" ? Number.isFinite(value) : typeof value !== "object" || value === null) {
      continue;
    }
    const field = (desc.field as Record<string, DescField | undefined>)[key] ??
      fieldsByOtherName(desc).get(key);
    if (field?.kind !== "field") continue;
    if (field.fieldKind !== "list" && field.fieldKind !== "map") {
      message[key] = itemOf(field, value, registry);
    } else if (typeof value === "object") {
      const items = value as Record<string, JsonValue>;
      for (const at of Object.keys(items)) items[at] = itemOf(field, items[at]!, registry);
    }
  }
  return message;
}

function itemOf(field: DescField, json: JsonValue, registry: Registry): JsonValue {
  if (field.message !== undefined && !isBare(field)) return jsonFormOf(field.message, json, registry);
  const isFloat = field.scalar !== undefined ? field.scalar <= ScalarType.FLOAT : field.message !== undefined;
  return isFloat && typeof json === "number" && !Number.isFinite(json) ? String(json) : json;
}

function ownJsonFormOf(desc: DescMessage, json: JsonValue, registry: Registry): JsonValue {
  const { value, issues } = objectFormOf(desc, json, () => registry);
  // Otherwise any object would pass as the time 0.
  const isKnown = (key: string): boolean =>
    key === "$typeName" || desc.members.some(({ localName }) => localName === key);
  const keys = Object.keys(json as Fields);
  const isMessage = issues.length === 0 && keys.length > 0 && keys.every(isKnown);
  return isMessage ? toJson(desc, create(desc, value as Fields), { registry }) : json;
}
