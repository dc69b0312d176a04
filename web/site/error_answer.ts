/**
 * Gives errors the form of a site's contract.
 *
 * @module
 */

import { declaredOf } from "../../runtime/model/declared_detail.ts";
import { isBodiless } from "../../runtime/model/http_response.ts";
import { emptyAnswer, headAnswer } from "../../runtime/rest/empty_answer.ts";
import { issuesOf } from "../../runtime/rest/errors.ts";
import type { Logger } from "../../runtime/system/log.ts";
import { redactForCaller } from "../../runtime/system/redact.ts";
import { pathOf } from "../../runtime/rest/front_door.ts";
import { JSON_CODEC } from "../../runtime/rest/json.ts";
import type { BareAnswer } from "../../runtime/system/host.ts";
import { isPromise } from "../../runtime/util/async.ts";
import type { DispatcherOptions } from "../dispatch/settings.ts";
import { isFromTypedClient } from "../routing/by_name.ts";
import type { ErrorResponse, WebOptions } from "./options.ts";

/** Returns the step of a door that applies {@link WebOptions.errors}. If the hook fails, the client gets muon's form. */
export function errorAnswerBy(
  hook: NonNullable<WebOptions["errors"]>,
  log: Logger,
): DispatcherOptions["errorAnswer"] {
  return (answer, request) => {
    if (isFromTypedClient(request)) return answer;
    const error = answer.error!;
    const { method } = request;
    const path = pathOf(request);
    const { type, data } = declaredOf(error) ?? {};
    try {
      const chosen = hook({
        status: error.status,
        httpStatus: answer.status,
        detail: redactForCaller(error.detail),
        type,
        data,
        issues: issuesOf(error),
        method,
        path,
        header: (name) => request.headers.get(name.toLowerCase()) ?? undefined,
      });
      if (chosen === undefined) return answer;
      return method === "HEAD" ? headAnswer(answerOf(chosen, answer)) : answerOf(chosen, answer);
    } catch (thrown) {
      log.error("the function errors of web failed", { method, path, error: thrown });
      return answer;
    }
  };
}

function answerOf(chosen: ErrorResponse, usual: BareAnswer): BareAnswer {
  if (isPromise(chosen)) chosen.then(undefined, () => {});
  if (isPromise(chosen) || chosen instanceof Response) {
    throw new TypeError("It must return { status, body, headers }, and neither a promise nor a Response");
  }
  const { status = usual.status, body } = chosen;
  if (!Number.isInteger(status) || status < 200 || status > 599) {
    throw new RangeError(`The status must be from 200 to 599: current value is ${status}`);
  }
  const own = Object.fromEntries(new Headers(chosen.headers));
  const answer = { ...usual, status, headers: { ...usual.headers, ...own } };
  if (isBodiless(status)) return emptyAnswer(answer, status);
  if (body === undefined) return answer;
  return {
    ...answer,
    body: typeof body === "string" && "content-type" in own ? body : JSON_CODEC.encode(body),
  };
}
