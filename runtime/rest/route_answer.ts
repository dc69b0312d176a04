/**
 * Gives the response of a route its final status: the one that the method chose, 304, or 206.
 *
 * @module
 */

import { CHOSEN_STATUS, DOWNLOAD_LENGTH, isBodiless, isChoosableStatus } from "../model/http_response.ts";
import { exposeHeaders } from "../system/cors.ts";
import type { BareAnswer, BareRequest } from "../system/host.ts";
import { onlyReads } from "./body.ts";
import { decodeValue } from "../transport/header_values.ts";
import { withConditions } from "./conditional.ts";
import { emptyAnswer, headAnswer } from "./empty_answer.ts";
import type { Schema } from "./input.ts";
import { withRange } from "./ranges.ts";
import { withTypedMark } from "./typed_mark.ts";

/** How a method responds. */
export interface OutputTarget {
  /** JSON Schema of its output, if that is sent as a file. @default {it is sent as JSON} */
  readonly download?: Schema | undefined;
  /**
   * The statuses that it declares, which may be none.
   *
   * @default {the caller wants only the output, and gets 200 or 204 whatever the method chooses}
   */
  readonly statuses?: readonly number[] | undefined;
  /** Is added to the `etag` of a response for the typed client. @default {the response is for plain REST} */
  readonly variant?: string | undefined;
}

/** Returns what a client gets for the response of a call. */
export function routeAnswer(request: BareRequest, ofCall: BareAnswer, target: OutputTarget): BareAnswer {
  let answer = withLocationAsUrl(withoutChoices(ofCall));
  const status = statusFor(request, ofCall, target);
  if (status !== answer.status) {
    answer = isBodiless(status) ? emptyAnswer(answer, status) : { ...answer, status };
  }
  if (target.variant !== undefined) answer = withTypedMark(answer);
  if (onlyReads(request)) {
    if (target.variant !== undefined) answer = withVariant(answer, target.variant);
    if (answer.status === 200 || answer.status === 206) {
      answer = withConditions(request, answer, ofCall.headers.etag);
    }
    if (answer.status === 200 && target.download !== undefined) answer = withRange(request, answer);
  }
  if (answer.headers !== ofCall.headers) {
    const headers = { ...answer.headers };
    exposeHeaders(headers);
    answer = { ...answer, headers };
  }
  return request.method === "HEAD" ? headAnswer(answer) : answer;
}

function statusFor(
  request: BareRequest,
  { status, headers }: BareAnswer,
  { statuses }: OutputTarget,
): number {
  if (status >= 400 || statuses === undefined) return status;
  const chosen = Number(headers[CHOSEN_STATUS]);
  if (isChoosableStatus(chosen)) return chosen;
  // After other HTTP methods, `location` may name what they have created.
  const redirects = status === 204 && headers.location !== undefined && onlyReads(request);
  return statuses[0] ?? (redirects ? 302 : status);
}

/** A browser revalidates what it has cached for a URL even if `Vary` does not fit, and would keep the other form. */
function withVariant(answer: BareAnswer, variant: string): BareAnswer {
  const { etag } = answer.headers;
  if (etag === undefined) return answer;
  return { ...answer, headers: { ...answer.headers, etag: etag.replace(/"?$/, `-${variant}$&`) } };
}

/** Metadata that is not ASCII travels as an encoded word, which no browser follows. */
function withLocationAsUrl(answer: BareAnswer): BareAnswer {
  const { location } = answer.headers;
  if (typeof location !== "string") return answer;
  const url = decodeValue(location).replace(/[^\x21-\x7e]+/g, encodeURIComponent);
  return { ...answer, headers: { ...answer.headers, location: url } };
}

/** Removes the headers that are meant for this server. */
function withoutChoices(answer: BareAnswer): BareAnswer {
  if (!(CHOSEN_STATUS in answer.headers || DOWNLOAD_LENGTH in answer.headers)) return answer;
  const { [CHOSEN_STATUS]: _status, [DOWNLOAD_LENGTH]: _length, ...headers } = answer.headers;
  return { ...answer, headers };
}
