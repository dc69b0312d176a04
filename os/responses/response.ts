/**
 * Records what a handler responds, and gives it to a later call.
 *
 * @module
 */

import { cbor } from "../../runtime/codec/cbor/cbor.ts";
import type { Marshal } from "../../runtime/codec/codec.ts";
import type { Context } from "../../runtime/model/context.ts";
import {
  type ErrorDetail,
  MuonError,
  ofCall,
  type ResponseMetadata,
  type Status,
  withReason,
} from "../../runtime/model/errors.ts";
import { type Metadata, NEXT_COOKIE, SET_COOKIE } from "../../runtime/model/metadata.ts";

type Pairs = readonly (readonly [string, string])[];

/** A response as it is stored. */
export interface Response {
  /** The output, unless there is an `error`. */
  readonly output?: unknown;
  /** What the handler threw. `inner`: it is the error of a call that the handler made. */
  readonly error?: {
    readonly id: string;
    readonly code: number;
    readonly status: Status;
    readonly detail: string;
    readonly details?: readonly ErrorDetail[];
    readonly answered?: boolean;
    readonly notProcessed?: boolean;
    readonly inner?: boolean;
    /** Whether the caller got an error of muon, which does not say how far the handler came. */
    readonly own?: boolean;
  };
  /** The headers that the handler set. */
  readonly header?: Pairs;
  /** The trailers that it set. */
  readonly trailer?: Pairs;
}

let marshal: Marshal | undefined;

/** The deepest nesting that a service can allow. */
function codec(): Marshal {
  return marshal ??= cbor({ maxDepth: 1_000 }).bind();
}

/**
 * Returns bytes that share no memory with the value, or with the codec.
 *
 * @throws {TypeError} If CBOR cannot write the value.
 */
export function encode(value: object): Uint8Array {
  return new Uint8Array(codec().encode(value));
}

/** Returns a value that shares no memory with the bytes. */
export function decode<T>(bytes: Uint8Array): T {
  return codec().decode(new Uint8Array(bytes)) as T;
}

/**
 * Call it before the handler. The result returns the headers and trailers that were set since. Those of outer
 * interceptors belong to one call.
 */
export function watchMetadata(context: Context): () => Required<Pick<Response, "header" | "trailer">> {
  const call = context as Context & ResponseMetadata;
  const { header, trailer } = call;
  return () => ({ header: added(header, call.header), trailer: added(trailer, call.trailer) });
}

function added(before: Metadata, after: Metadata): Pairs {
  return [...after].filter(([key, value]) => before.get(key) !== value).map(([key, value]) => {
    const cookies = key === SET_COOKIE && before.has(key) ? before.get(key) + NEXT_COOKIE : "";
    return [key, value.startsWith(cookies) ? value.slice(cookies.length) : value];
  });
}

/** Does what the handler did: sets its headers and trailers, and returns its output or throws its error. */
export function replay({ output, error, header = [], trailer = [] }: Response, context: Context): unknown {
  if (header.length > 0) context.setHeader(header);
  if (trailer.length > 0) context.setTrailer(trailer);
  if (error === undefined) return output;
  const thrown = new MuonError(error.status, error.detail, error);
  if (error.own) withReason(thrown, "outcome_unknown");
  throw error.inner ? ofCall(thrown) : thrown;
}
