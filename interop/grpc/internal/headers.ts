/**
 * gRPC's headers as HTTP/2 fields, and the headers that muon's peers add.
 *
 * @module
 */

import { indexedField } from "../../../runtime/base/http/http2/fields.ts";
import type { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Metadata } from "../../../runtime/base/model/metadata.ts";
import type { HeaderField } from "../../../runtime/base/http/host.ts";
import {
  type HeaderFields,
  headersRefusal,
  metadataFields,
  reservedKeyError,
} from "../../../runtime/transport/driver.ts";
import { GRPC_ERROR_ID } from "../context.ts";

/**
 * Identifies muon's client. muon's other headers are honoured only together with this one, because other servers may
 * forward them.
 */
export const USER_AGENT: HeaderField = indexedField("user-agent", "grpc-muon");
/** Says that the call's input is a stream, so that muon's callers need no `.proto` file. */
export const INPUT_STREAM: HeaderField = indexedField("muon-input", "stream");
/** Says that the call's output is a stream. */
export const OUTPUT_STREAM: HeaderField = indexedField("muon-output", "stream");
/** Says that the call's output is a single value. */
export const OUTPUT_VALUE: HeaderField = indexedField("muon-output", "value");
/** Name of a header like `grpc-timeout` whose timeout applies only until the first message of a stream. */
export const FIRST_MESSAGE_TIMEOUT = "muon-timeout";
/**
 * Name of the header that replaces `traceparent` for a call that starts a trace and is not sampled. Its value is the
 * same for a whole connection, and both sides derive the trace from that value and the stream's id. This halves the CPU
 * time of a small call.
 */
export const TRACE_SEED = "muon-trace";

/**
 * Name of the header with the namespaces in which a call may run. Because of the prefix `grpc-`, no server treats the
 * header as metadata.
 */
export const NAMESPACES_HEADER_NAME = "grpc-muon-namespaces";

/** Says that this side's messages may be compressed with gzip. */
export const GZIP_ENCODING_FIELD: HeaderField = indexedField("grpc-encoding", "gzip");
/** Says that this side accepts messages that are compressed with gzip. */
export const ACCEPT_GZIP: HeaderField = indexedField("grpc-accept-encoding", "gzip");

/** Appends alternating names and values to a list. Returns the list. */
export function appendPairs(fields: HeaderField[], pairs: HeaderFields): HeaderField[] {
  for (let i = 0; i < pairs.length; i += 2) fields.push({ name: pairs[i]!, value: pairs[i + 1]! });
  return fields;
}

/** Returns fields as alternating names and values. */
export function pairsOf(fields: readonly HeaderField[]): HeaderFields {
  return fields.flatMap(({ name, value }) => [name, value]);
}

/** Returns the given header fields, followed by the header fields of the metadata. */
export function withFields(fields: readonly HeaderField[], metadata: Metadata): readonly HeaderField[] {
  return metadata.size === 0 ? fields : appendPairs([...fields], metadataFields(metadata));
}

/**
 * Returns an error if metadata cannot be sent. This process's size limit applies, because gRPC peers do not announce
 * theirs.
 */
export function metadataRefusal(
  metadata: Metadata,
  limit: number,
  direction: "request" | "response",
): MuonError | undefined {
  if (metadata.size === 0) return undefined;
  const notProcessed = direction === "request";
  return reservedKeyError(metadata, notProcessed) ??
    headersRefusal(metadata, { limit, id: GRPC_ERROR_ID, notProcessed });
}
