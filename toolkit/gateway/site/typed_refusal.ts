/**
 * Gives the refusals of a site the form that the typed client reads.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../../runtime/model/call.ts";
import { STATUSES, statusOf } from "../../../runtime/model/status.ts";
import { ROUTES_PATH } from "../../browser/route_form.ts";
import { type BareRequest, MuonError } from "../../serving/rest.ts";
import { withoutBodyHeaders } from "./passage.ts";

/**
 * Returns a response as an error of muon. A redirect usually leads to a login page.
 *
 * @param request Its path, and whether it has not reached its method.
 */
export async function forTypedClient(
  response: Response,
  { path, notProcessed }: { readonly path: string; readonly notProcessed: boolean },
): Promise<Response> {
  const code = response.status < 400 ? 401 : response.status;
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
  return Response.json({ ...error, notProcessed }, { status: code, headers });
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
