/**
 * The codec for the inputs and outputs of Go Micro's BSON-RPC. The transport `mucp` adds the envelope.
 *
 * @module
 */

import { decodeError } from "../../runtime/codec/errors.ts";
import { type Replacement, replaceScalars } from "../../runtime/base/schema/json_input.ts";
import { Shape } from "../../runtime/base/schema/json_shape.ts";
import { type AnySchema, jsonSchema } from "../../runtime/base/schema/schema.ts";
import { EMPTY, utf8 } from "../../runtime/base/util/bytes.ts";
import { readDocument, writeDocument } from "./go_bson.ts";
import { serializable } from "../../runtime/base/util/serializable.ts";
import type { Codec, Marshal } from "../../runtime/codec/codec.ts";

/** The name of the single field of a document that wraps a value which is not an object, as in Go. */
const WRAPPED_VALUE_KEY = "_Val_";

/**
 * Restores bytes and bigints with the help of the schema. Go writes strings and bytes in the same way, and also all
 * sizes of integers, so only the schema can distinguish them.
 */
const RESTORE_TYPES_BY_SCHEMA: Replacement = {
  appliesTo: ({ types, isAny }) => !isAny && (types.has("Uint8Array") || types.has("bigint")),
  replace(value, { shape: { types } }) {
    if (typeof value === "string") {
      return types.has("Uint8Array") && !types.has("string") ? utf8(value) : value;
    }
    return types.has("bigint") && !types.has("number") && !types.has("integer") && Number.isInteger(value)
      ? BigInt(value)
      : value;
  },
};

/** Creates the codec of `application/bson-rpc`. */
export function createBsonRpcCodec({ maxDepth }: { readonly maxDepth: number }): Codec {
  const marshalsBySchema = new WeakMap<AnySchema, Marshal>();
  const marshal: Marshal = {
    ...marshalOf(undefined, maxDepth),
    forSchema(schema) {
      if (!marshalsBySchema.has(schema)) {
        marshalsBySchema.set(schema, marshalOf(Shape.of(jsonSchema(schema, "input").schema), maxDepth));
      }
      return marshalsBySchema.get(schema)!;
    },
  };
  return { contentType: "application/bson-rpc", bind: () => marshal };
}

function marshalOf(shape: Shape | undefined, maxDepth: number): Marshal {
  const wrapperShape = shape && Shape.of({ properties: { [WRAPPED_VALUE_KEY]: { anyOf: shape.members } } });
  return {
    encode(value) {
      const data = serializable(value, { format: "BSON", maxDepth });
      if (data === undefined) return EMPTY;
      const isDocument = Array.isArray(data) || Object.prototype.toString.call(data) === "[object Object]";
      return isDocument
        ? writeDocument(data as object, shape)
        : writeDocument({ [WRAPPED_VALUE_KEY]: data }, wrapperShape);
    },
    decode(bytes) {
      if (bytes.length === 0) return undefined;
      const value = decodeDocument(bytes, { maxDepth, isList: shape?.types.has("array") === true });
      return shape === undefined ? value : replaceScalars(shape, value, RESTORE_TYPES_BY_SCHEMA);
    },
  };
}

function decodeDocument(
  bytes: Uint8Array,
  { maxDepth, isList }: { readonly maxDepth: number; readonly isList: boolean },
): unknown {
  try {
    const { fields, rest } = readDocument(bytes, maxDepth);
    if (rest.length > 0) throw new RangeError(`${rest.length} bytes follow the document`);
    const keys = Object.keys(fields);
    if (keys.length === 1 && keys[0] === WRAPPED_VALUE_KEY) return fields[WRAPPED_VALUE_KEY];
    // BSON writes a list as a document with the keys 0, 1, 2 and so on.
    return isList && keys.every((key, index) => key === String(index)) ? Object.values(fields) : fields;
  } catch (cause) {
    throw decodeError("BSON", cause);
  }
}
