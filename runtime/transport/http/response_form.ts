/**
 * Decides which response formats a caller can read: one value, a stream in envelopes, or a stream as text.
 *
 * @module
 */

import type { MuonError } from "../../base/model/errors.ts";
import { errorJsonForConnect, errorJsonForMuon, errorJsonWithFields } from "./errors.ts";
import { accepts, type CallHeaders } from "./headers.ts";
import { envelopedType, type MediaType, mediaType, plainType } from "./media_type.ts";
import { envelopeFormat, type StreamFormat } from "./stream_format.ts";
import { CONNECT_STREAM, GRPC_WEB } from "./stream_protocol.ts";
import { acceptsOnlyServerSentEvents, textStreamOf } from "./text_stream.ts";

/** The response formats that a caller can read. At least one of `plain` and `stream` is set. */
export interface AnswerForm {
  /** Headers of a response with a single value; `undefined` if the caller does not accept such a response. */
  readonly plain: Readonly<Record<string, string>> | undefined;
  /** Format of a streamed response; `undefined` if the caller does not accept a stream. */
  readonly stream: StreamFormat | undefined;
  /** Whether the caller reads an empty body as no value. @default {it gets `{}` if the content type is JSON} */
  readonly empty?: boolean;
  /** Whether a response without a value has status 204. @default {false} */
  readonly noContent?: boolean;
  /** Writes an error as JSON. @default {in Connect's format} */
  readonly errorText?: (error: MuonError) => string;
}

/** The content type of a request, and the response formats that go with it. */
export interface KnownType extends MediaType {
  /** The response formats that the caller can read if it sends no `Accept` header. */
  readonly form: AnswerForm;
  /**
   * Connect's other content type for the same codec (streaming instead of unary, or the reverse), and the response
   * formats that a caller can read if `Accept` names that type.
   */
  readonly other: { readonly name: string; readonly form: AnswerForm } | undefined;
}

/**
 * Parses a `Content-Type` header, and adds the response formats for it. Returns `undefined` if the charset is not
 * UTF-8.
 */
export function knownType(header: string): KnownType | undefined {
  const type = mediaType(header);
  if (type === undefined) return undefined;
  const { name, contentType, protocol } = type;
  const responseFormat: AnswerForm = protocol === undefined
    ? {
      plain: { "content-type": name },
      stream: contentType === "application/json" ? textStreamOf(null) : undefined,
    }
    : { plain: undefined, stream: envelopeFormat(protocol, type) };
  const streamContentType = envelopedType(contentType, CONNECT_STREAM);
  if (protocol === GRPC_WEB || streamContentType === undefined) {
    return { ...type, form: responseFormat, other: undefined };
  }
  const plain = plainType(contentType);
  const valueOrStream: AnswerForm = {
    plain: { "content-type": plain },
    stream: envelopeFormat(CONNECT_STREAM, { name: streamContentType, base64: false }),
    empty: true,
  };
  return {
    ...type,
    form: responseFormat,
    other: { name: protocol === undefined ? streamContentType : plain, form: valueOrStream },
  };
}

/**
 * Returns the response formats that the caller can read: the format of its request, and also the other format if
 * `Accept` names it. If the caller reads both, the response decides whether the call streams, so muon's clients need
 * not know that in advance.
 */
export function formOf({ protocol, form, other }: KnownType, accept: string | null): AnswerForm {
  if (accept === null || accept === "*/*") return form;
  if (other !== undefined && accepts(accept, other.name)) return other.form;
  if (protocol !== undefined || form.stream === undefined) return form;
  const stream = textStreamOf(accept);
  if (acceptsOnlyServerSentEvents(accept)) return { ...form, plain: undefined, stream };
  return stream === form.stream ? form : { ...form, stream };
}

/**
 * Returns the function that writes errors for a caller. Connect's clients get only the fields that Connect defines.
 * They are recognized by Connect's version header, or by using GET. muon's clients send that header too, but accept
 * both a stream and a single value.
 */
export function errorWriterFor(
  method: string,
  { version, accept }: CallHeaders,
): (error: MuonError) => string {
  if (version !== null && accept?.includes(", application/connect+")) return errorJsonForMuon;
  return method === "GET" || version !== null ? errorJsonForConnect : errorJsonWithFields;
}
