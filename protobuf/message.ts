/**
 * Converts a message type that protobuf-es generated to a schema with its own codec.
 *
 * @module
 */

import {
  create,
  type DescMessage,
  fromJson,
  type JsonValue,
  type MessageInitShape,
  type MessageShape,
  type Registry,
  toJson,
} from "@bufbuild/protobuf";
import { type Marshal, PROTOBUF, type TypeInfo } from "../runtime/codec/codec.ts";
import { valueText } from "../runtime/model/errors.ts";
import type { StandardSchemaV1 } from "../runtime/model/schema/schema.ts";
import { unreadable, unwritable } from "../runtime/protobuf/errors.ts";
import { fieldsOf, hasFields } from "../runtime/protobuf/message_type.ts";
import { isBytes, toBase64 } from "../runtime/util/bytes.ts";
import { warnOfNames } from "../runtime/util/unknown_options.ts";
import { binaryMarshal } from "./binary.ts";
import { detailEncoder } from "./details.ts";
import { fileOf, registryOf } from "./files.ts";
import { jsonSchemaOf } from "./json_schema.ts";

/** Options of {@link message}. */
export interface MessageOptions {
  /**
   * The types that a `google.protobuf.Any` may contain as JSON, and that the details of errors may have. It comes from
   * `createRegistry` of protobuf-es.
   *
   * @default {the types of the same file and of its imports}
   */
  readonly types?: Registry;
}

/** A Standard Schema that takes a plain object and returns a complete message. */
export interface MessageSchema<D extends DescMessage>
  extends StandardSchemaV1<MessageInitShape<D>, MessageShape<D>> {
  /** Encodes and decodes the messages. */
  readonly "~codec": TypeInfo;
}

/**
 * Creates the schema of a generated message, for a topic. Values are sent as protobuf by default. With another content
 * type, they are sent in their {@link https://protobuf.dev/programming-guides/json/ | JSON form}. The fields of a value
 * are checked when it is encoded.
 *
 * @throws {TypeError} If `desc` is not a generated message.
 *
 * @example
 * ```ts
 * export const userCreated = topic("user.created", message(UserCreatedSchema));
 * ```
 */
export function message<D extends DescMessage>(desc: D, options?: MessageOptions): MessageSchema<D>;
export function message(desc: DescMessage, options: MessageOptions = {}): MessageSchema<DescMessage> {
  warnOfNames(options, { names: ["types"], of: "message" });
  if (desc?.kind !== "message") {
    throw new TypeError(
      `message takes a schema from a *_pb.ts file of protobuf-es 2, such as UserSchema: current value is ${
        valueText(desc)
      }`,
    );
  }
  let { types } = options;
  let binary: Marshal | undefined;
  return {
    "~standard": {
      version: 1,
      vendor: "protobuf",
      validate: (value = {}) =>
        hasFields(value)
          ? { value: create(desc, value) }
          : { issues: [{ message: `expected a ${desc.typeName}` }] },
      jsonSchema: { input: () => jsonSchemaOf(desc, "input"), output: () => jsonSchemaOf(desc, "output") },
    },
    "~codec": {
      name: desc.typeName,
      file: () => fileOf(desc.file),
      detailEncoder(name) {
        const found = (types ??= registryOf(desc.file)).getMessage(name);
        return found && detailEncoder(found, types);
      },
      marshal(contentType, plain) {
        if (contentType === PROTOBUF || contentType === "application/octet-stream") {
          return binary ??= binaryMarshal(desc);
        }
        return jsonMarshal(desc, { plain, registry: types ??= registryOf(desc.file) });
      },
    },
  };
}

/** Sends the JSON form of messages with a codec that knows no types. */
function jsonMarshal(
  desc: DescMessage,
  { plain, registry }: { readonly plain: Marshal; readonly registry: Registry },
): Marshal {
  const json = (value: unknown = {}): JsonValue => {
    try {
      return toJson(desc, create(desc, fieldsOf(value)), { registry });
    } catch (cause) {
      throw unwritable(desc.typeName, cause);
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
        return fromJson(desc, jsonOf(value), { registry, ignoreUnknownFields: true });
      } catch (cause) {
        throw unreadable(desc.typeName, cause);
      }
    },
  };
}

/** Codecs also return bigints, bytes and dates. Converts them to their JSON form in protobuf. */
function jsonOf(value: unknown): JsonValue {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) return (value ?? null) as JsonValue;
  if (Array.isArray(value) || value instanceof Set) return Array.from(value, jsonOf);
  if (isBytes(value)) return toBase64(value);
  if (value instanceof Date) return value.toISOString();
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return Object.fromEntries(entries.map(([key, inner]) => [key, jsonOf(inner)]));
}
