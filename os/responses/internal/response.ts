/**
 * Records a handler's response, and replays it to a later call.
 *
 * @module
 */

import { cbor } from "../../../runtime/codec/cbor/cbor.ts";
import type { Marshal } from "../../../runtime/codec/codec.ts";
import type { Context } from "../../../runtime/base/model/context.ts";
import {
  type ErrorDetail,
  MuonError,
  ofCall,
  type ResponseMetadata,
  type Status,
  withReason,
} from "../../../runtime/base/model/errors.ts";
import { type Metadata, NEXT_COOKIE, SET_COOKIE } from "../../../runtime/base/model/metadata.ts";

type MetadataPairs = readonly (readonly [string, string])[];

/** A response as it is stored. */
export interface StoredResponse {
  /** The output, unless there is an `error`. */
  readonly output?: unknown;
  /** The error that the handler threw. `inner` is true if the error came from a call that the handler made. */
  readonly error?: {
    readonly id: string;
    readonly code: number;
    readonly status: Status;
    readonly detail: string;
    readonly details?: readonly ErrorDetail[];
    readonly answered?: boolean;
    readonly notProcessed?: boolean;
    readonly inner?: boolean;
    /** Whether the caller got an error from muon itself, which leaves it unknown how far the handler got. */
    readonly own?: boolean;
  };
  /** The headers that the handler set. */
  readonly header?: MetadataPairs;
  /** The trailers that the handler set. */
  readonly trailer?: MetadataPairs;
}

let marshal: Marshal | undefined;

/** Returns the CBOR codec for stored responses. Its depth limit is the deepest nesting that a service can allow. */
function codec(): Marshal {
  return marshal ??= cbor({ maxDepth: 1_000 }).bind();
}

/**
 * Encodes a value as CBOR. The bytes share no memory with the value or with the codec.
 *
 * @throws {TypeError} If CBOR cannot write the value.
 */
export function encodeStoredValue(value: object): Uint8Array {
  return new Uint8Array(codec().encode(value));
}

/** Decodes CBOR. The value shares no memory with the bytes. */
export function decodeStoredValue<T>(bytes: Uint8Array): T {
  return codec().decode(new Uint8Array(bytes)) as T;
}

/**
 * Returns a function that reports the headers and trailers set from this point on. Call `watchMetadata` before the
 * handler. What outer interceptors have already set is left out, because it belongs to one call only.
 */
export function watchMetadata(context: Context): () => Required<Pick<StoredResponse, "header" | "trailer">> {
  const call = context as Context & ResponseMetadata;
  const { header, trailer } = call;
  return () => ({
    header: addedMetadata(header, call.header),
    trailer: addedMetadata(trailer, call.trailer),
  });
}

function addedMetadata(before: Metadata, after: Metadata): MetadataPairs {
  return [...after].filter(([key, value]) => before.get(key) !== value).map(([key, value]) => {
    const earlierCookies = key === SET_COOKIE && before.has(key) ? before.get(key) + NEXT_COOKIE : "";
    return [key, value.startsWith(earlierCookies) ? value.slice(earlierCookies.length) : value];
  });
}

/** Replays a stored response: sets its headers and trailers, and returns its output or throws its error. */
export function replayResponse(
  { output, error, header = [], trailer = [] }: StoredResponse,
  context: Context,
): unknown {
  if (header.length > 0) context.setHeader(header);
  if (trailer.length > 0) context.setTrailer(trailer);
  if (error === undefined) return output;
  const replayedError = new MuonError(error.status, error.detail, error);
  if (error.own) withReason(replayedError, "outcome_unknown");
  throw error.inner ? ofCall(replayedError) : replayedError;
}
