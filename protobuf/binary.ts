/**
 * Encodes and decodes generated messages in protobuf's binary format.
 *
 * @module
 */

import { create, type DescMessage, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Marshal } from "../runtime/codec/codec.ts";
import { unreadable, unwritable } from "../runtime/protobuf/errors.ts";
import { initOf } from "./init.ts";

/** Creates the encoder and decoder of a message type. */
export function binaryMarshal(desc: DescMessage): Marshal {
  return {
    encode(value) {
      try {
        return toBinary(desc, create(desc, initOf(value)));
      } catch (cause) {
        throw unwritable(desc.typeName, cause);
      }
    },
    decode(bytes) {
      try {
        return fromBinary(desc, bytes);
      } catch (cause) {
        throw unreadable(desc.typeName, cause);
      }
    },
  };
}
