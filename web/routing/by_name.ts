/**
 * Handles calls of a method by its name. Only some options of the method's route apply to such calls.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/base/model/call.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import { isJsonContentType, type Reading, type RequestBody } from "../rest/body.ts";
import { matchesTypedCallHeader } from "../rest/written_request.ts";
import { ROUTES_PATH } from "../client/route_protocol.ts";
import { TAGGED_JSON } from "../client/tagged_json.ts";
import { pathOf } from "../rest/entry_checks.ts";
import { tryParseJsonBody } from "../rest/input.ts";
import type { BareRequest } from "../../runtime/base/http/host.ts";
import type { ExposedMethod } from "./routes.ts";

/** Who calls by name: the typed client of a page, a program at a sidecar, or any other client of a gateway. */
export type NameCaller = "browser" | "program" | "other";

/** Returns a method with the options that apply if it is called by its name. */
export function adaptForCallByName(method: ExposedMethod, caller: NameCaller): ExposedMethod {
  if (caller === "browser") {
    return {
      ...method,
      tagged: true,
      body: undefined,
      upload: undefined,
      download: undefined,
      statuses: undefined,
    };
  }
  const takesWholeInput = method.body !== undefined && (caller === "program" || method.bodyIsValue);
  return {
    ...method,
    // A program calls the method, not the route, so it must get the output and never a redirect. So ignore the route's
    // `statuses` and `serverSentEvents`.
    ...caller === "program" && { statuses: undefined, serverSentEvents: false },
    ...takesWholeInput && { isWholeInput: (body, decoding) => isWholeInput(body, method, decoding) },
  };
}

/** Whether a request is a call by name in tagged JSON, as a typed client sends it if it knows no routes. */
export function isTaggedCallByName({ method, headers }: BareRequest): boolean {
  return method === "POST" && headers.get("content-type") === TAGGED_JSON &&
    headers.get(TYPED_CALL_HEADER) === null;
}

/**
 * Whether a request comes from the typed client: as a call by name, as a call at a route, or as the request for the
 * list of routes.
 */
export function isFromTypedClient(request: BareRequest): boolean {
  const callHeader = request.headers.get(TYPED_CALL_HEADER);
  // Accept any prefix, because the client's URL may be wrong, or a middleware may rewrite the path.
  return callHeader !== null && matchesTypedCallHeader(callHeader, request) || isTaggedCallByName(request) ||
    pathOf(request).endsWith(ROUTES_PATH);
}

/**
 * Whether a body is a JSON object with the fields of the input. Any other body becomes the value of the field that
 * `body` names.
 */
function isWholeInput(
  body: RequestBody,
  { body: field, bodyIsValue }: ExposedMethod,
  decoding: Reading,
): boolean {
  const { shape } = decoding;
  const value = isJsonContentType(body.contentType) ? tryParseJsonBody(body, decoding) : undefined;
  if (!isObject(value)) return false;
  const names = Object.keys(value).map((name) => shape.nameOf(name));
  if (!names.every((name) => shape.fields.has(name))) return false;
  // Recognize the whole input by the body field. For a workflow, `id` also counts, because the run's id may be its only
  // field.
  const identifyingField = bodyIsValue && !names.includes(field!) ? "id" : shape.nameOf(field!);
  return names.includes(identifyingField) && !names.every((name) => shape.field(field!)?.fields.has(name));
}
