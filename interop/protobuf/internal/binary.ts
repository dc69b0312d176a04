/**
 * Encodes and decodes generated messages in protobuf's binary format.
 *
 * @module
 */

import {
  create,
  type DescField,
  type DescMessage,
  fromBinary,
  ScalarType,
  toBinary,
} from "@bufbuild/protobuf";
import { getTextEncoding } from "@bufbuild/protobuf/wire";
import { Edition, FeatureSet_FieldPresence as Presence, isWrapperDesc } from "@bufbuild/protobuf/wkt";
import { installCommand } from "../../../runtime/base/system/installer.ts";
import { PackageError } from "../../../runtime/base/system/packages.ts";
import type { Marshal } from "../../../runtime/codec/codec.ts";
import { decodeError, encodeError } from "../../../runtime/codec/errors.ts";
import { type Field, fieldsOf, MessageType } from "../derived/message_type.ts";
import { type FieldType, SCALARS } from "../derived/scalars.ts";
import { checkKeys, keyCheckOf } from "./dropped_keys.ts";

const SCALARS_BY_ID = new Map(Object.values(SCALARS).map((type) => [type.id, type]));
const messageTypes = new WeakMap<DescMessage, MessageType>();

/**
 * Returns the encoder and decoder of a message type. muon's own codec handles proto3. protobuf-es handles types that
 * contain proto2, editions, wrappers or a `Struct`, which have special rules.
 */
export function binaryMarshal(desc: DescMessage): Marshal {
  if (messageTypes.has(desc) || isPlainProto3(desc)) return messageType(desc);
  return {
    encode(value = {}) {
      try {
        checkKeys(desc, value);
        return toBinary(desc, create(desc, fieldsOf(value)));
      } catch (cause) {
        throw encodeError(desc.typeName, cause);
      }
    },
    decode(bytes) {
      try {
        return fromBinary(desc, bytes);
      } catch (cause) {
        throw decodeError(desc.typeName, cause);
      }
    },
  };
}

/**
 * Refuses protobuf-es before 2.17, whose decoder drops U+FEFF from the start of a string. `loadPackage` cannot check this
 * package, because generated code imports it statically.
 */
export function refuseLossyDecoder({ typeName }: DescMessage): void {
  if (getTextEncoding().decodeUtf8(Uint8Array.of(0xef, 0xbb, 0xbf)) !== "") return;
  throw new PackageError(
    `${typeName} needs @bufbuild/protobuf 2.17.0 or later. Run: ${installCommand(["@bufbuild/protobuf@2"])}`,
  );
}

function isPlainProto3(root: DescMessage): boolean {
  const reachableTypes = new Set([root]);
  for (const desc of reachableTypes) {
    if (desc.file.edition !== Edition.EDITION_PROTO3 || desc.typeName === "google.protobuf.Struct") {
      return false;
    }
    if (isWrapperDesc(desc)) return false;
    for (const { message } of desc.fields) if (message !== undefined) reachableTypes.add(message);
  }
  return true;
}

function messageType(desc: DescMessage): MessageType {
  const cached = messageTypes.get(desc);
  if (cached !== undefined) return cached;
  const type = new MessageType(desc.typeName, { generated: true, checkKeys: keyCheckOf(desc) });
  messageTypes.set(desc, type);
  return type.define(desc.fields.map(fieldOf));
}

function fieldOf(field: DescField): Field {
  const commonProperties = { number: field.number, key: field.localName, type: valueType(field) };
  if (field.fieldKind === "list") return { ...commonProperties, repeated: field.packed || "expanded" };
  if (field.fieldKind === "map") return { ...commonProperties, mapKey: SCALARS_BY_ID.get(field.mapKey) };
  return {
    ...commonProperties,
    optional: field.presence !== Presence.IMPLICIT,
    oneof: field.oneof?.localName,
  };
}

function valueType(field: DescField): FieldType {
  if (field.message !== undefined) return messageType(field.message);
  // A field without a scalar type is an enum, which is encoded as an int32.
  const type = SCALARS_BY_ID.get(field.scalar ?? ScalarType.INT32)!;
  const asString = "longAsString" in field && field.longAsString;
  return asString ? { ...type, zero: "0", read: (reader) => String(type.read(reader)) } : type;
}
