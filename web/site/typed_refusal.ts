/**
 * Gives the refusals of a site the form that the typed client reads.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import { STATUSES, statusOf } from "../../runtime/model/status.ts";
import { ROUTES_PATH } from "../client/route_form.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import { withoutBodyHeaders } from "../routing/passage.ts";

/** How far the call of a typed client has come. Once it is `refused`, the door takes it no more. */
export interface CallProgress {
  stage: "in middleware" | "at the door" | "refused";
}

/**
 * Returns a response as an error of muon. A redirect usually leads to a login page.
 *
 * @param path The path of the request.
 */
export async function forTypedClient(
  response: Response,
  path: string,
  call: CallProgress,
): Promise<Response> {
  // A route of the application has passed the call on, and another door has responded.
  if (call.stage === "in middleware" && response.status >= 400 && response.headers.has(TYPED_CALL_HEADER)) {
    return response;
  }
  const code = response.status < 400 ? 401 : response.status;
  // Only these statuses are refusals. After a failure, as of a timeout or a proxy, the call may still run somewhere.
  if (call.stage === "in middleware" && (code < 500 || code === 503)) call.stage = "refused";
  const notProcessed = call.stage === "in middleware" ? undefined : call.stage === "refused";
  const isText = /^(?:text\/plain|application\/json|$)/.test(response.headers.get("content-type") ?? "") &&
    !response.headers.has("content-encoding");
  const text = isText ? await response.text() : await response.body?.cancel() ?? "";
  const status = code === 413 ? "resource_exhausted" : statusOf(code);
  const why = text.slice(0, 1_000) || `a middleware has responded with ${response.status}`;
  // The caller has not written this request, and would look for the cause at its method.
  const detail = path.endsWith(ROUTES_PATH)
    ? `a middleware has refused GET ${path.slice(0, 200)}: ${why}`
    : why;
  const error = errorIn(text) ?? new MuonError(status, detail, { id: "muon.api", code }).toJSON();
  const headers = withoutBodyHeaders(response.headers);
  headers.append("vary", TYPED_CALL_HEADER);
  // A live page waits for a login check that has failed.
  const repeat = notProcessed !== false && code >= 500 ? "later" : undefined;
  return Response.json({ ...error, notProcessed, repeat }, { status: code, headers });
}

/** A middleware may have asked another method, and pass its error on. */
function errorIn(text: string): object | undefined {
  try {
    const error = JSON.parse(text);
    return STATUSES.includes(error.status) && typeof error.detail === "string" ? error : undefined;
  } catch {
    return undefined;
  }
}

/** Lets the page of a typed call read a refusal that has not passed the middleware. Its preflight has allowed the page. */
export function corsFor({ headers }: BareRequest): Readonly<Record<string, string>> | undefined {
  const origin = headers.get("origin");
  return origin === null
    ? undefined
    : { "access-control-allow-origin": origin, "access-control-allow-credentials": "true", vary: "origin" };
}
