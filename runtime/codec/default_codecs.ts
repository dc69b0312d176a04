/**
 * The codecs that every process has.
 *
 * @module
 */

import { cbor, type CborMarshal } from "./cbor/cbor.ts";
import type { Codec } from "./codec.ts";
import { Codecs, type Packer } from "./codecs.ts";
import { json } from "./json.ts";
import { raw } from "./raw.ts";

/**
 * Creates muon's codecs: CBOR, JSON, and bytes, which are also used for protobuf.
 *
 * @param customCodecs Codecs that the program adds.
 * @param limits `maxDepth`: how deep values may be nested.
 * @param createPacker Adds packed CBOR. It is passed in, so that bundles without muon.v1 do not include its code.
 */
export function createCodecs(
  customCodecs: readonly Codec[],
  { maxDepth }: { readonly maxDepth: number },
  createPacker?: (cbor: CborMarshal) => Packer,
): Codecs {
  const cborCodec = cbor({ maxDepth });
  return new Codecs(
    [cborCodec, json({ maxDepth }), raw(), raw("application/protobuf"), ...customCodecs],
    createPacker?.(cborCodec.bind()),
  );
}
