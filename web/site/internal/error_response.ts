/**
 * Converts error responses to the format that a site has chosen.
 *
 * @module
 */

import { declaredOf } from "../../../runtime/base/model/declared_detail.ts";
import { bodilessResponse, isBodiless, responseToHead } from "../../rest/empty_response.ts";
import { issuesOf } from "../../rest/errors.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import { redactForCaller } from "../../../runtime/base/log/redact.ts";
import { pathOf } from "../../rest/entry_checks.ts";
import { JSON_CODEC } from "../../rest/json.ts";
import type { BareAnswer } from "../../../runtime/base/http/host.ts";
import { isPromise } from "../../../runtime/base/util/async.ts";
import type { DispatcherOptions } from "../../dispatch/settings.ts";
import { isFromTypedClient } from "../../routing/by_name.ts";
import type { ErrorResponse, WebOptions } from "../options.ts";

/**
 * Returns the function with which an entry point applies the hook {@link WebOptions.errors}. If the hook fails, the
 * client gets the error in muon's format.
 */
export function createErrorFormatter(
  hook: NonNullable<WebOptions["errors"]>,
  log: Logger,
): DispatcherOptions["errorAnswer"] {
  return (response, request) => {
    if (isFromTypedClient(request)) return response;
    const error = response.error!;
    const { method } = request;
    const path = pathOf(request);
    const { type, data } = declaredOf(error) ?? {};
    try {
      const hookResult = hook({
        status: error.status,
        httpStatus: response.status,
        detail: redactForCaller(error.detail),
        type,
        data,
        issues: issuesOf(error),
        method,
        path,
        header: (name) => request.headers.get(name.toLowerCase()) ?? undefined,
      });
      if (hookResult === undefined) return response;
      return method === "HEAD"
        ? responseToHead(applyHookResult(hookResult, response))
        : applyHookResult(hookResult, response);
    } catch (thrown) {
      log.error("the function errors of web failed", { method, path, error: thrown });
      return response;
    }
  };
}

function applyHookResult(hookResult: ErrorResponse, defaultResponse: BareAnswer): BareAnswer {
  if (isPromise(hookResult)) hookResult.then(undefined, () => {});
  if (isPromise(hookResult) || hookResult instanceof Response) {
    throw new TypeError("It must return { status, body, headers }, and neither a promise nor a Response");
  }
  const { status = defaultResponse.status, body } = hookResult;
  if (!Number.isInteger(status) || status < 200 || status > 599) {
    throw new RangeError(`The status must be from 200 to 599: current value is ${status}`);
  }
  const hookHeaders = Object.fromEntries(new Headers(hookResult.headers));
  const response = { ...defaultResponse, status, headers: { ...defaultResponse.headers, ...hookHeaders } };
  if (isBodiless(status)) return bodilessResponse(response, status);
  if (body === undefined) return response;
  return {
    ...response,
    body: typeof body === "string" && "content-type" in hookHeaders ? body : JSON_CODEC.encode(body),
  };
}
