/**
 * Content types of Go Micro's messages.
 *
 * @module
 */

/** JSON. */
export const JSON_TYPE = "application/json";
/** Protobuf messages. */
export const PROTOBUF_TYPE = "application/protobuf";
/** Raw bytes. */
export const BYTES_TYPE = "application/octet-stream";
/** JSON in an envelope that names the endpoint. */
export const JSON_RPC_TYPE = "application/json-rpc";
/** Protobuf messages in an envelope that names the endpoint. */
export const PROTO_RPC_TYPE = "application/proto-rpc";
/** BSON in an envelope that names the endpoint. */
export const BSON_RPC_TYPE = "application/bson-rpc";
/** Another name under which programs in Go register BSON-RPC. */
export const BSON_RPC_ALIAS = "application/bsonrpc";
/** Plain BSON, or BSON-RPC if the body has two documents. */
export const BSON_TYPE = "application/bson";

/** Returns a content type in lower case and without parameters. */
export function essence(contentType: string | null): string {
  return contentType === null ? "" : contentType.split(";", 1)[0]!.trim().toLowerCase();
}
