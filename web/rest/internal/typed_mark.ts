/**
 * Begins each output for the typed client with {@link TYPED_OUTPUT_MARK}.
 *
 * @module
 */

import { TYPED_OUTPUT_MARK } from "../../../runtime/base/model/call.ts";
import type { BareAnswer } from "../../../runtime/base/http/host.ts";
import type { AnswerForm } from "../../../runtime/transport/http_calls.ts";
import { concat, utf8 } from "../../../runtime/base/util/bytes.ts";

/** Prefixes the body of a response with the mark, if the body is a single JSON value. */
export function withTypedMark(response: BareAnswer): BareAnswer {
  const { status, headers, body } = response;
  if (status !== 200 || headers["content-type"] !== "application/json") return response;
  if (typeof body === "string") return { ...response, body: TYPED_OUTPUT_MARK + body };
  return body instanceof Uint8Array ? { ...response, body: prependMark(body) } : response;
}

/** Returns a response format that prefixes each item of a stream with the mark. */
export function withTypedItemMarks(format: AnswerForm): AnswerForm {
  const { stream } = format;
  if (stream === undefined) return format;
  return {
    ...format,
    stream: { ...stream, item: (body, compressed) => stream.item(prependMark(body), compressed) },
  };
}

function prependMark(json: Uint8Array): Uint8Array {
  return concat([utf8(TYPED_OUTPUT_MARK), json]);
}
