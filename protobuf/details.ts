/**
 * Encodes the details of errors as generated messages.
 *
 * @module
 */

import { type DescMessage, fromJson, type JsonValue, type Registry, toBinary } from "@bufbuild/protobuf";
import type { DetailEncoder } from "../runtime/model/detail_types.ts";
import { binaryMarshal } from "./binary.ts";

/** Returns an encoder that takes a message, a plain object with its fields, or its JSON form. */
export function detailEncoder(desc: DescMessage, registry: Registry): DetailEncoder {
  const isField = (key: string): boolean =>
    key === "$typeName" || key === "$unknown" || desc.members.some(({ localName }) => localName === key);
  return (value) => {
    try {
      return toBinary(desc, fromJson(desc, value as JsonValue, { registry }));
    } catch (error) {
      // The encoder would drop other keys.
      if (!Object.keys(Object(value)).every(isField)) throw error;
      return binaryMarshal(desc).encode(value);
    }
  };
}
