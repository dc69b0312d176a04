/**
 * Calls of a method by its name, to which the options of its route apply only in part.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { isJson, type Reading, type RequestBody } from "../../runtime/rest/body.ts";
import { isWrittenFor } from "../../runtime/rest/written_request.ts";
import { ROUTES_PATH } from "../client/route_form.ts";
import { TAGGED_JSON } from "../client/tagged_json.ts";
import { pathOf } from "../../runtime/rest/front_door.ts";
import { jsonIn } from "../../runtime/rest/input.ts";
import type { BareRequest } from "../../runtime/system/host.ts";
import type { ExposedMethod } from "./routes.ts";

/** Who calls by name: the typed client of a page, a program at a sidecar, or any other client of a gateway. */
export type NameCaller = "browser" | "program" | "other";

/** Returns a method with the options that apply if it is called by its name. */
export function calledByName(method: ExposedMethod, caller: NameCaller): ExposedMethod {
  if (caller === "browser") {
    return { ...method, tagged: true, body: undefined, download: undefined, statuses: undefined };
  }
  const takesWholeInput = method.body !== undefined && (caller === "program" || method.bodyIsValue);
  return {
    ...method,
    // A program calls a method, not its route: it must get the output, and no redirect.
    ...caller === "program" && { statuses: undefined, serverSentEvents: false },
    ...takesWholeInput && { isWholeInput: (body, how) => isWholeInput(body, method, how) },
  };
}

/** Whether a request is a call of a typed client that knows no routes. */
export function isTagged({ method, headers }: BareRequest): boolean {
  return method === "POST" && headers.get("content-type") === TAGGED_JSON &&
    headers.get(TYPED_CALL_HEADER) === null;
}

/** Whether a request comes from the typed client: as a call by name, as a call at a route, or for the routes. */
export function isFromTypedClient(request: BareRequest): boolean {
  const note = request.headers.get(TYPED_CALL_HEADER);
  // With any prefix: the client's URL may be wrong, or a middleware may move the request.
  return note !== null && isWrittenFor(note, request) || isTagged(request) ||
    pathOf(request).endsWith(ROUTES_PATH);
}

/** Whether a body is a JSON object with the fields of the input. Any other body still goes to the field of `body`. */
function isWholeInput(body: RequestBody, { body: field, bodyIsValue }: ExposedMethod, how: Reading): boolean {
  const { shape } = how;
  const value = isJson(body.contentType) ? jsonIn(body, how) : undefined;
  if (!isObject(value)) return false;
  const names = Object.keys(value).map((name) => shape.nameOf(name));
  if (!names.every((name) => shape.fields.has(name))) return false;
  // A workflow may have no input or data besides the id of its run.
  const mark = bodyIsValue && !names.includes(field!) ? "id" : shape.nameOf(field!);
  return names.includes(mark) && !names.every((name) => shape.field(field!)?.fields.has(name));
}
