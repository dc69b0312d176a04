/**
 * Finds the envelope of a message by its content type.
 *
 * @module
 */

import { BSON_RPC } from "./bson_rpc.ts";
import { BSON_RPC_ALIAS, BYTES_TYPE, JSON_TYPE, PROTOBUF_TYPE } from "./content_types.ts";
import type { Envelope, RpcEnvelope } from "./envelope.ts";
import { GRPC_FRAME, GRPC_JSON_FRAME } from "./grpc_frame.ts";
import { JSON_RPC } from "./json_rpc.ts";
import { PROTO_RPC } from "./proto_rpc.ts";

/** Content types that always have an envelope. */
const ALWAYS_ENVELOPED: ReadonlyMap<string, Envelope> = new Map<string, Envelope>([
  [JSON_RPC.contentType, JSON_RPC],
  [PROTO_RPC.contentType, PROTO_RPC],
  [BSON_RPC.contentType, BSON_RPC],
  [BSON_RPC_ALIAS, BSON_RPC],
  ["application/grpc", GRPC_FRAME],
  ["application/grpc+proto", GRPC_FRAME],
  ["application/grpc+json", GRPC_JSON_FRAME],
]);

/** Content types that have an envelope only in the first generation of Go Micro's protocol. */
const FIRST_GENERATION_ENVELOPES: ReadonlyMap<string, RpcEnvelope> = new Map<string, RpcEnvelope>([
  [JSON_TYPE, JSON_RPC],
  [PROTOBUF_TYPE, PROTO_RPC],
  [BYTES_TYPE, PROTO_RPC],
]);

/**
 * Returns the envelope of a body; `undefined` if the body is the input itself.
 *
 * @param contentType Content type without parameters.
 * @param isFirstGeneration Whether the message uses the first generation of Go Micro's protocol, in which the body names the
 *   endpoint.
 */
export function envelopeOf(contentType: string, isFirstGeneration: boolean): Envelope | undefined {
  return ALWAYS_ENVELOPED.get(contentType) ??
    (isFirstGeneration ? FIRST_GENERATION_ENVELOPES.get(contentType) : undefined);
}

/**
 * Returns the envelope that the first generation of Go Micro's protocol uses for a content type; `undefined` if that
 * generation does not support the type.
 */
export function firstEnvelopeOf(contentType: string): RpcEnvelope | undefined {
  return FIRST_GENERATION_ENVELOPES.get(contentType);
}
