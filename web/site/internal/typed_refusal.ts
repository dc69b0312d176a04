/**
 * Converts the refusals of a site's middleware to the format that the typed client reads.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../../runtime/base/model/call.ts";
import { STATUSES, statusOf } from "../../../runtime/base/model/status.ts";
import { ROUTES_PATH } from "../../client/route_protocol.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { BareRequest } from "../../../runtime/base/http/host.ts";
import { withoutBodyHeaders } from "../../routing/middleware_view.ts";

/** How far a call of the typed client has progressed. Once its stage is `refused`, the entry point no longer accepts it. */
export interface CallProgress {
  stage: "in middleware" | "at the door" | "refused";
}

/**
 * Converts a middleware's response to a muon error. A redirect becomes 401, because it usually leads to a login page.
 *
 * @param path The path of the request.
 */
export async function toTypedClientError(
  response: Response,
  path: string,
  call: CallProgress,
): Promise<Response> {
  // Keep the response if a route of the application has forwarded the call, and another muon entry point has responded.
  if (call.stage === "in middleware" && response.status >= 400 && response.headers.has(TYPED_CALL_HEADER)) {
    return response;
  }
  const httpStatus = response.status < 400 ? 401 : response.status;
  // Only a status below 500, or 503, is a certain refusal. After another failure, such as a timeout or a proxy error,
  // the call may still run somewhere.
  if (call.stage === "in middleware" && (httpStatus < 500 || httpStatus === 503)) call.stage = "refused";
  const notProcessed = call.stage === "in middleware" ? undefined : call.stage === "refused";
  const isText = /^(?:text\/plain|application\/json|$)/.test(response.headers.get("content-type") ?? "") &&
    !response.headers.has("content-encoding");
  const text = isText ? await response.text() : await response.body?.cancel() ?? "";
  const status = httpStatus === 413 ? "resource_exhausted" : statusOf(httpStatus);
  const reason = text.slice(0, 1_000) || `a middleware has responded with ${response.status}`;
  // Name the request for the routes in the error. The caller did not write this request, and would otherwise look for
  // the cause in the called method.
  const detail = path.endsWith(ROUTES_PATH)
    ? `a middleware has refused GET ${path.slice(0, 200)}: ${reason}`
    : reason;
  const error = parseMuonError(text) ??
    new MuonError(status, detail, { id: "muon.api", code: httpStatus }).toJSON();
  const headers = withoutBodyHeaders(response.headers);
  headers.append("vary", TYPED_CALL_HEADER);
  // Let the client retry after a server failure, so that a page with an open stream waits until a failed login check
  // works again.
  const repeatHint = notProcessed !== false && httpStatus >= 500 ? "later" : undefined;
  return Response.json({ ...error, notProcessed, repeat: repeatHint }, { status: httpStatus, headers });
}

/** Parses a muon error in a response body. A middleware may have called another method, and pass on its error. */
function parseMuonError(text: string): object | undefined {
  try {
    const error = JSON.parse(text);
    return STATUSES.includes(error.status) && typeof error.detail === "string" ? error : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns the CORS headers that let the page of a typed call read a refusal that has not passed through the middleware.
 * This is safe because the call's preflight has already allowed the page.
 */
export function refusalCorsHeaders({ headers }: BareRequest): Readonly<Record<string, string>> | undefined {
  const origin = headers.get("origin");
  return origin === null
    ? undefined
    : { "access-control-allow-origin": origin, "access-control-allow-credentials": "true", vary: "origin" };
}
