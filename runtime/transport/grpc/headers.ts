/**
 * gRPC's headers as HTTP/2 fields, and the headers that muon's peers add.
 *
 * @module
 */

import { indexedField } from "../../http2/fields.ts";
import type { MuonError } from "../../model/errors.ts";
import type { Metadata } from "../../model/metadata.ts";
import type { HeaderField } from "../../system/host.ts";
import { headersRefusal } from "../metadata_limit.ts";
import { ID } from "./context.ts";
import { type HeaderFields, metadataFields, reservedKeyError } from "./wire.ts";

/** Identifies muon's client. The headers below count only with it, because other servers may forward them. */
export const USER_AGENT: HeaderField = indexedField("user-agent", "grpc-muon");
/** The input is a stream. muon's callers need no `.proto` file that says so. */
export const INPUT_STREAM: HeaderField = indexedField("muon-input", "stream");
/** The output is a stream. */
export const OUTPUT_STREAM: HeaderField = indexedField("muon-output", "stream");
/** The output is a single value. */
export const OUTPUT_VALUE: HeaderField = indexedField("muon-output", "value");
/** Like `grpc-timeout`, but only until the first message of a stream. */
export const FIRST_MESSAGE_TIMEOUT = "muon-timeout";
/**
 * Replaces `traceparent` for a call that starts a trace and is not sampled. Its value is the same for a whole connection,
 * and both sides derive the trace from it and the stream's id. This halves the CPU time of a small call.
 */
export const TRACE_SEED = "muon-trace";

/** The namespaces in which a call may run. With this prefix, no server takes the header for metadata. */
export const NAMESPACES = "grpc-muon-namespaces";

/** Messages may be compressed with gzip. */
export const GZIP: HeaderField = indexedField("grpc-encoding", "gzip");
/** This side reads gzip. */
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

/** Returns fields followed by metadata. */
export function withFields(fields: readonly HeaderField[], metadata: Metadata): readonly HeaderField[] {
  return metadata.size === 0 ? fields : appendPairs([...fields], metadataFields(metadata));
}

/** Returns an error if metadata cannot be sent. gRPC's peers do not tell their limit, so that of this process applies. */
export function metadataRefusal(
  metadata: Metadata,
  limit: number,
  of: "request" | "response",
): MuonError | undefined {
  if (metadata.size === 0) return undefined;
  const notProcessed = of === "request";
  return reservedKeyError(metadata, notProcessed) ??
    headersRefusal(metadata, { limit, id: ID, notProcessed });
}
