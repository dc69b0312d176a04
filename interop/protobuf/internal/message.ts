/**
 * Converts a message type that protobuf-es generated to a schema with its own codec.
 *
 * @module
 */

import {
  create,
  type DescMessage,
  type MessageInitShape,
  type MessageShape,
  type Registry,
} from "@bufbuild/protobuf";
import { type Marshal, PROTOBUF, type TypeInfo } from "../../../runtime/codec/codec.ts";
import { valueText } from "../../../runtime/base/model/errors.ts";
import type { StandardResult, StandardSchemaV1 } from "../../../runtime/base/schema/schema.ts";
import { type Fields, hasFields } from "../derived/message_type.ts";
import { checkOptionNames } from "../../../runtime/base/util/unknown_options.ts";
import { binaryMarshal, refuseLossyDecoder } from "./binary.ts";
import { detailEncoder } from "./details.ts";
import { fileOf, registryOf } from "./files.ts";
import { jsonMarshal } from "./json_form.ts";
import { jsonSchemaOf } from "./json_schema.ts";
import { objectFormOf } from "./object_form.ts";

/** Options of {@link message}. */
export interface MessageOptions {
  /**
   * The message types that a `google.protobuf.Any` may contain as JSON, and that the details of errors may have. Create
   * the registry with `createRegistry` of protobuf-es.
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
 * Creates the schema of a generated message, which can be used wherever muon takes a schema. The schema checks each
 * field, and also accepts the {@link https://protobuf.dev/programming-guides/json/ | JSON form}. Calls and events are
 * sent as protobuf by default, and in the JSON form with another content type.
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
  checkOptionNames(options, { names: ["types"], of: "message" });
  if (desc?.kind !== "message") {
    throw new TypeError(
      `message takes a schema from a *_pb.ts file of protobuf-es 2, such as UserSchema: current value is ${
        valueText(desc)
      }`,
    );
  }
  refuseLossyDecoder(desc);
  let { types } = options;
  const registry = (): Registry => types ??= registryOf(desc.file);
  let binary: Marshal | undefined;
  const validate = (input: unknown = {}): StandardResult<MessageShape<DescMessage>> => {
    const { value, issues } = objectFormOf(desc, input, registry);
    return issues.length > 0 ? { issues } : { value: create(desc, value as Fields) };
  };
  return {
    "~standard": {
      version: 1,
      vendor: "protobuf",
      validate,
      jsonSchema: { input: () => jsonSchemaOf(desc, "input"), output: () => jsonSchemaOf(desc, "output") },
    },
    "~codec": {
      name: desc.typeName,
      file: () => fileOf(desc.file),
      detailEncoder(name) {
        const detailType = registry().getMessage(name);
        return detailType && detailEncoder(detailType, registry());
      },
      marshal(contentType, plain) {
        if (contentType !== PROTOBUF && contentType !== "application/octet-stream") {
          return jsonMarshal(desc, { plain, registry: registry() });
        }
        // Cache the binary codec, because it is requested for each event.
        return binary ??= binaryMarshal(desc);
      },
      objectForm: (input) => objectFormOf(desc, input, registry).value,
      restore(input) {
        const { value } = objectFormOf(desc, input, registry);
        return hasFields(value) ? create(desc, value) : undefined;
      },
    },
  };
}
