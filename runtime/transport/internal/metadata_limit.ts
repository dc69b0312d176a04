/**
 * Limits for metadata.
 *
 * @module
 */

import { MuonError, withReason } from "../../base/model/errors.ts";
import type { Metadata } from "../../base/model/metadata.ts";
import { isTrace, TRACEPARENT } from "../../base/model/trace.ts";

/**
 * Most entries of metadata in the headers of a message. Runtimes limit the number of all headers: Deno's fetch accepts
 * 100 in a response, Deno's server 128 in a request, and Bun 200.
 */
export const MAX_HEADERS = 80;

/** A limit for metadata, and fields of the error if it is exceeded. */
export interface MetadataLimit {
  /** Most bytes of keys and values that the other side accepts. */
  readonly limit: number;
  /** Who reports the error. */
  readonly id: string;
  /** Whether the metadata belongs to a call, which then did not run. @default {false} */
  readonly notProcessed?: boolean;
}

/** Returns the error for metadata that is larger than the other side accepts. */
export function tooMuchMetadata(size: number, { limit, id, notProcessed = false }: MetadataLimit): MuonError {
  const error = new MuonError(
    "resource_exhausted",
    `the metadata has ${size} bytes, and the peer takes ${limit} (its limit maxMetadata)`,
    { id, notProcessed },
  );
  return withReason(error, "metadata_too_large");
}

/** Returns the error for metadata with too many entries. */
export function tooManyEntries(
  count: number,
  { limit, id, notProcessed = false }: MetadataLimit,
): MuonError {
  const error = new MuonError("resource_exhausted", `the metadata has ${count} entries, more than ${limit}`, {
    id,
    notProcessed,
  });
  return withReason(error, "metadata_too_large");
}

/** Returns how many bytes of metadata count against its limit. The trace does not count. */
export function countedBytes(metadata: Metadata): number {
  const traceparent = metadata.get(TRACEPARENT);
  const trace = isTrace(TRACEPARENT, traceparent) ? TRACEPARENT.length + traceparent!.length : 0;
  return metadata.byteLength - trace;
}

/** Returns an error if metadata cannot be sent as headers, otherwise `undefined`. */
export function headersRefusal(metadata: Metadata, within: MetadataLimit): MuonError | undefined {
  if (metadata.size === 0) return undefined;
  const size = isTrace(TRACEPARENT, metadata.get(TRACEPARENT)) ? metadata.size - 1 : metadata.size;
  if (size > MAX_HEADERS) return tooManyEntries(size, { ...within, limit: MAX_HEADERS });
  const bytes = countedBytes(metadata);
  return bytes > within.limit ? tooMuchMetadata(bytes, within) : undefined;
}

/**
 * Returns the error for a response with HTTP status 431. The server is healthy, but refused the request without reading
 * it. A retry would fail too.
 */
export function headTooLong(options: { readonly id: string }): MuonError {
  return new MuonError(
    "resource_exhausted",
    "the server responded with HTTP 431: the request's headers, in which metadata travels, are more than its server reads: " +
      "call with less metadata, or raise that server's limit",
    { ...options, notProcessed: true },
  );
}
