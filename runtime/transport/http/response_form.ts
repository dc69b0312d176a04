/**
 * Which responses a caller can read: one value, a stream in envelopes, or a stream as text.
 *
 * @module
 */

import type { MuonError } from "../../model/errors.ts";
import { errorJsonForConnect, errorJsonForMuon, errorJsonWithFields } from "./errors.ts";
import { accepts, type CallHeaders } from "./headers.ts";
import { envelopedType, type MediaType, mediaType, plainType } from "./media_type.ts";
import { envelopeFormat, type StreamFormat } from "./stream_format.ts";
import { CONNECT_STREAM, GRPC_WEB } from "./stream_protocol.ts";
import { textStreamOf, wantsEventsAlone } from "./text_stream.ts";

/** Which responses the caller can read. It has `plain`, `stream` or both. */
export interface AnswerForm {
  /** Headers of a response with one value; `undefined` if the caller does not accept one. */
  readonly plain: Readonly<Record<string, string>> | undefined;
  /** Format of a stream; `undefined` if the caller does not accept one. */
  readonly stream: StreamFormat | undefined;
  /** Whether the caller reads an empty body as no value. @default {it gets `{}` if the content type is JSON} */
  readonly empty?: boolean;
  /** Whether a response without a value has status 204. @default {false} */
  readonly noContent?: boolean;
  /** Writes an error as JSON. @default {in Connect's format} */
  readonly errorText?: (error: MuonError) => string;
}

/** Content type of a request, and the responses that belong to it. */
export interface KnownType extends MediaType {
  /** What the caller can read if it sends no `Accept` header. */
  readonly form: AnswerForm;
  /** Connect's other content type for the same codec, and what a caller can read if `Accept` names it. */
  readonly other: { readonly name: string; readonly form: AnswerForm } | undefined;
}

/** Parses a `Content-Type` header. Returns `undefined` if the charset is not UTF-8. */
export function knownType(header: string): KnownType | undefined {
  const type = mediaType(header);
  if (type === undefined) return undefined;
  const { name, contentType, protocol } = type;
  const form: AnswerForm = protocol === undefined
    ? {
      plain: { "content-type": name },
      stream: contentType === "application/json" ? textStreamOf(null) : undefined,
    }
    : { plain: undefined, stream: envelopeFormat(protocol, type) };
  const streamed = envelopedType(contentType, CONNECT_STREAM);
  if (protocol === GRPC_WEB || streamed === undefined) return { ...type, form, other: undefined };
  const plain = plainType(contentType);
  const both: AnswerForm = {
    plain: { "content-type": plain },
    stream: envelopeFormat(CONNECT_STREAM, { name: streamed, base64: false }),
    empty: true,
  };
  return { ...type, form, other: { name: protocol === undefined ? streamed : plain, form: both } };
}

/**
 * Returns which responses the caller can read: the form of its request, and also the other form if `Accept` names it.
 * If it reads both, the response decides whether the call streams. So muon's clients need not know it in advance.
 */
export function formOf({ protocol, form, other }: KnownType, accept: string | null): AnswerForm {
  if (accept === null || accept === "*/*") return form;
  if (other !== undefined && accepts(accept, other.name)) return other.form;
  if (protocol !== undefined || form.stream === undefined) return form;
  const stream = textStreamOf(accept);
  if (wantsEventsAlone(accept)) return { ...form, plain: undefined, stream };
  return stream === form.stream ? form : { ...form, stream };
}

/**
 * Returns how errors are written for a caller. Connect's clients get no fields that Connect lacks: they name its version,
 * or use GET. muon's clients name the version, too, but accept a stream besides a value.
 */
export function errorWriterFor(
  method: string,
  { version, accept }: CallHeaders,
): (error: MuonError) => string {
  if (version !== null && accept?.includes(", application/connect+")) return errorJsonForMuon;
  return method === "GET" || version !== null ? errorJsonForConnect : errorJsonWithFields;
}
