/**
 * Encodes the details of errors as generated messages.
 *
 * @module
 */

import { type DescMessage, fromJson, type JsonValue, type Registry, toBinary } from "@bufbuild/protobuf";
import type { DetailEncoder } from "../../../runtime/base/model/detail_types.ts";
import { binaryMarshal } from "./binary.ts";

/**
 * Returns an encoder for an error's detail. It accepts a generated message, a plain object with the message's fields,
 * or the message's JSON form.
 */
export function detailEncoder(desc: DescMessage, registry: Registry): DetailEncoder {
  const isField = (key: string): boolean =>
    key === "$typeName" || key === "$unknown" || desc.members.some(({ localName }) => localName === key);
  return (value) => {
    try {
      return toBinary(desc, fromJson(desc, value as JsonValue, { registry }));
    } catch (error) {
      // Fall back to the object form only if all keys are fields of the message, because the binary encoder would
      // silently drop other keys.
      if (!Object.keys(Object(value)).every(isField)) throw error;
      return binaryMarshal(desc).encode(value);
    }
  };
}
