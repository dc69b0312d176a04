/**
 * The protocols that send messages in envelopes and end a response with a last envelope: Connect's streams and gRPC-Web.
 * Sources: {@link https://connectrpc.com/docs/protocol#streaming-rpcs | Connect, streaming RPCs},
 * {@link https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-WEB.md | gRPC-Web}.
 *
 * @module
 */

import type { MuonError } from "../../base/model/errors.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { utf8 } from "../../base/util/bytes.ts";
import { MUON_ERROR, writeErrorFields } from "../internal/error_fields.ts";
import { metadataFields, reservedKeyError, statusFields } from "../internal/grpc_wire.ts";
import { encodeValue } from "../internal/header_values.ts";
import { errorJson, MAX_DETAILS } from "./errors.ts";

/** How a response ended. */
export interface StreamEnd {
  /** The error; `undefined` if the call succeeded. */
  readonly error: MuonError | undefined;
  /** The trailers. */
  readonly trailer: Metadata;
}

/** What differs between Connect's streams and gRPC-Web. */
export interface StreamProtocol {
  /** The prefix of the protocol's content types. The name of the codec follows it. */
  readonly typePrefix: string;
  /** Header that names the compression of the messages. */
  readonly encodingHeader: string;
  /** Header that names the compressions that the sender can read. */
  readonly acceptEncodingHeader: string;
  /** The flag that marks the last envelope of a response. */
  readonly endFlag: number;
  /** Returns an error if the protocol cannot carry these trailers. */
  trailerError?(trailer: Metadata): MuonError | undefined;
  /** Returns the content of the last envelope. Connect writes the error with `errorText`. */
  writeEnd(end: StreamEnd, errorText?: (error: MuonError) => string): Uint8Array;
}

/** Connect's streams. The last envelope is JSON, whatever the codec. */
export const CONNECT_STREAM: StreamProtocol = {
  typePrefix: "application/connect+",
  encodingHeader: "connect-content-encoding",
  acceptEncodingHeader: "connect-accept-encoding",
  endFlag: 2,

  writeEnd({ error, trailer }, errorText = errorJson) {
    const metadata = trailerRecord(trailer);
    if (error === undefined) return utf8(JSON.stringify(trailer.size === 0 ? {} : { metadata }));
    metadata[MUON_ERROR] = [writeErrorFields(error)];
    return utf8(`{"error":${errorText(error)},"metadata":${JSON.stringify(metadata)}}`);
  },
};

/** gRPC-Web. The last envelope has gRPC's trailers, written as HTTP/1.1 headers. */
export const GRPC_WEB: StreamProtocol = {
  typePrefix: "application/grpc-web+",
  encodingHeader: "grpc-encoding",
  acceptEncodingHeader: "grpc-accept-encoding",
  endFlag: 0x80,

  trailerError: (trailer) => reservedKeyError(trailer, false),

  writeEnd({ error, trailer }) {
    const fields = [...statusFields(error, MAX_DETAILS), ...metadataFields(trailer)];
    return utf8(fields.map((field, i) => i % 2 === 0 ? `${field}: ` : `${field}\r\n`).join(""));
  },
};

/** Returns trailers in the format of the last envelope of a Connect stream: a list of values for each key. */
export function trailerRecord(trailer: Metadata): Record<string, string[]> {
  return Object.fromEntries(Array.from(trailer, ([key, value]) => [key, [encodeValue(value)]]));
}
