/**
 * Calls of the typed client that arrive as the requests of their routes. Such a request differs from plain REST only in the
 * header `muon-call`.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import { type CallNote, STALE_ROUTE, TAGGED_OUTPUT } from "../browser/route_form.ts";
import {
  type BareAnswer,
  type BareRequest,
  joinVary,
  MuonError,
  refuse,
  type Visit,
} from "../serving/rest.ts";
import { notAvailable } from "./absences.ts";
import type { Backend } from "./backend.ts";
import type { ExposedMethod } from "./routes.ts";
import { typedInput } from "./typed_input.ts";

/** Returns what a request says about itself as a typed call; `undefined` if it is none. */
export function noteOf({ headers }: Pick<BareRequest, "headers">): CallNote | undefined {
  const header = headers.get(TYPED_CALL_HEADER);
  if (header === null) return undefined;
  const { service = "", method = "", http = "", body = "", fields = "{}", tags = "" } = Object.fromEntries(
    new URLSearchParams(header),
  );
  return { service, method, http, body, fields, tags };
}

/** Whether a call is meant for a method, and was written for the route that the method has. */
export function isFor(note: CallNote, target: ExposedMethod | undefined): boolean {
  if (target?.service !== note.service || ![target.member, target.endpoint].includes(note.method)) {
    return false;
  }
  return (httpOf(target) ?? "") === note.http &&
    (target.versions ?? [target]).some(({ body = "" }) => body === note.body);
}

/** Returns the option `http` of a method, if it is a valid route. */
export function httpOf({ route }: ExposedMethod): string | undefined {
  return route && `${route.method} ${route.path}`;
}

/** Returns a method that reads its input as a typed call declares it. */
export function readTyped(method: ExposedMethod, note: CallNote): ExposedMethod {
  return {
    ...method,
    readInput: (parts, how) => typedInput(note, parts, { ...how, hasOneSpelling: method.hasOneSpelling }),
    variant: TAGGED_OUTPUT,
  };
}

/** Adds the headers of a typed call's response. A cache must keep it apart from the response to plain REST. */
export function typedHeaders(
  headers: Visit["headers"],
  mark: string = TAGGED_OUTPUT,
): NonNullable<Visit["headers"]> {
  return { ...headers, [TYPED_CALL_HEADER]: mark, vary: joinVary(headers?.vary, TYPED_CALL_HEADER) };
}

/** Whether a request is a typed call that was written for a route which its method has no longer, in any version. */
export function isStale(request: BareRequest, { routes }: Backend): boolean {
  const note = noteOf(request);
  const meant = note && routes.find(note.service, note.method);
  return meant !== undefined && !meant.away && !(meant.versions ?? [meant]).some((one) => isFor(note!, one));
}

/** Refuses a typed call whose request does not lead to its method. If its route is stale, the client asks for the new one. */
export function refuseAstray(
  { request, path, headers }: Pick<Visit, "request" | "path" | "headers">,
  backend: Backend,
): BareAnswer {
  const note = noteOf(request)!;
  const { service, method: member } = note;
  const meant = backend.routes.find(service, member);
  if (meant?.away || backend.absences?.awaited.has(service)) {
    return refuse(request, notAvailable(service), { headers });
  }
  const name = `${service}.${member}`.slice(0, 200);
  const sent = `${request.method} ${path.slice(0, 200)}`;
  const options = { id: "muon.api", notProcessed: true };
  const error = meant === undefined
    ? new MuonError("not_found", `${name} is not served here: it needs a route or expose`, options)
    : new MuonError(
      "invalid_argument",
      `${sent} is no path of ${name}: it may be the route of another method`,
      options,
    );
  return refuse(request, error, {
    headers: typedHeaders(headers, isStale(request, backend) ? STALE_ROUTE : TAGGED_OUTPUT),
  });
}
