/**
 * Begins each output for the typed client with {@link TYPED_OUTPUT_MARK}.
 *
 * @module
 */

import { TYPED_OUTPUT_MARK } from "../model/call.ts";
import type { BareAnswer } from "../system/host.ts";
import type { AnswerForm } from "../transport/http/response_form.ts";
import { concat, utf8 } from "../util/bytes.ts";

/** Marks the response of a call, if it is a single value. */
export function withTypedMark(answer: BareAnswer): BareAnswer {
  const { status, headers, body } = answer;
  if (status !== 200 || headers["content-type"] !== "application/json") return answer;
  if (typeof body === "string") return { ...answer, body: TYPED_OUTPUT_MARK + body };
  return body instanceof Uint8Array ? { ...answer, body: marked(body) } : answer;
}

/** Returns a form that marks each item of a stream. */
export function markingItems(form: AnswerForm): AnswerForm {
  const { stream } = form;
  if (stream === undefined) return form;
  return {
    ...form,
    stream: { ...stream, item: (body, compressed) => stream.item(marked(body), compressed) },
  };
}

function marked(json: Uint8Array): Uint8Array {
  return concat([utf8(TYPED_OUTPUT_MARK), json]);
}
