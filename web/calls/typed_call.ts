/**
 * Calls of the typed client that arrive as the requests of their routes. Such a request differs from plain REST only in the
 * header `muon-call`.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/model/call.ts";
import { isObject } from "../../runtime/model/record/record.ts";
import { onlyReads } from "../../runtime/rest/body.ts";
import { isWrittenFor } from "../../runtime/rest/written_request.ts";
import {
  type CallNote,
  ENDLESS_HEADER,
  RESUMES_HEADER,
  STALE_ROUTE,
  TAGGED_OUTPUT,
  textsOf,
} from "../client/route_form.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import { pathOf, type Visit } from "../../runtime/rest/front_door.ts";
import { type Admitted, refuse } from "../../runtime/rest/rest_server.ts";
import type { BareAnswer, BareRequest } from "../../runtime/system/host.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import { joinVary } from "../../runtime/transport/http/vary.ts";
import { notAvailable } from "../routing/absences.ts";
import { calledByName, isTagged } from "../routing/by_name.ts";
import type { Backend } from "./backend.ts";
import { ErrorWithFacts } from "./typed_client.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { type ReadNote, typedInput } from "./typed_input.ts";

/** A backend, and where its methods are served. */
export interface MountedBackend {
  readonly backend: Backend;
  /** The path below which its methods are served, or `""`. */
  readonly prefix: string;
}

/** What the response to a typed `GET` has at the end of an `ETag`. */
const VARIANT = new RegExp(`-${TAGGED_OUTPUT}(?="?\\s*(?:,|$))`, "g");

/**
 * Returns what a request says about itself as a typed call; `undefined` if it is none. The header of another request, which a
 * proxy or a middleware has copied, does not count.
 *
 * @param prefix The path below which methods are served.
 */
export function noteOf(request: BareRequest, prefix: string): ReadNote | undefined {
  const header = request.headers.get(TYPED_CALL_HEADER);
  if (header === null || !isWrittenFor(header, request, prefix)) return undefined;
  const { service = "", method = "", http = "", body = "", fields = "{}", tags = "" } = Object.fromEntries(
    new URLSearchParams(header),
  );
  const parts = http.split(" ");
  const note = {
    service,
    method,
    http: parts.slice(0, 2).join(" ").replace(/ $/, " /"),
    body,
    fields,
    tags,
    lists: parts.slice(2).join("&"),
  };
  return onlyReads(request) && hasOtherQuery(request, note) ? undefined : note;
}

/** Whether a query lacks a value that a note has, as that for the next page of a list does. */
function hasOtherQuery({ url, path = pathOfUrl(url) }: BareRequest, { http, fields }: ReadNote): boolean {
  const query = Map.groupBy(new URLSearchParams(queryOf(path)), ([name]) => name);
  const textsAt = (name: string): unknown => query.get(name)?.map(([, text]) => text);
  const inPath = new Set(http.split("/"));
  try {
    const noted: unknown = JSON.parse(fields);
    return isObject(noted) &&
      Object.entries(noted).some(([name, value]) =>
        !inPath.has(`:${name}`) && JSON.stringify(textsAt(name)) !== JSON.stringify(textsOf(value))
      );
  } catch {
    // The method refuses a note that cannot be read.
    return false;
  }
}

/** Returns the text after the `?` of a path. */
export function queryOf(path: string): string {
  return path.includes("?") ? path.slice(path.indexOf("?") + 1) : "";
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

/** What differs between plain REST, a call by name and a typed call. */
export interface CallStyle extends Pick<Admitted, "headers"> {
  /** Returns a version of the method that reads its input and writes its output in this style. */
  adapt(version: ExposedMethod): ExposedMethod;
  /** Replaces `If-Match` with the tags as the method has set them. The method compares them itself. */
  readonly ifMatch?: string | undefined;
}

/** Returns the style in which a request calls a method. `byName` is set if a handler has chosen that method. */
export function callStyleOf(
  { request, headers }: Visit,
  method: ExposedMethod,
  { note, byName }: {
    readonly note: ReadNote | undefined;
    readonly byName: Pick<Admitted, "input"> | undefined;
  },
): CallStyle {
  const readsRequest = byName?.input === undefined;
  const forBrowser = withReconnectHeaders(headers, method);
  if (readsRequest && note !== undefined && isFor(note, method)) {
    const ifMatch = request.headers.get("if-match")?.replace(VARIANT, "");
    return { headers: typedHeaders(forBrowser), ifMatch, adapt: (version) => readTyped(version, note) };
  }
  if (byName === undefined) return { headers, adapt: (version) => version };
  return readsRequest && isTagged(request)
    ? { headers: forBrowser, adapt: (version) => calledByName(version, "browser") }
    : { headers, adapt: (version) => calledByName(version, "other") };
}

/** Adds the headers that tell the typed client whether it may open a stream again. */
function withReconnectHeaders(headers: Visit["headers"], method: ExposedMethod): Visit["headers"] {
  if (method.endless) headers = { ...headers, [ENDLESS_HEADER]: "true" };
  if (method.resumeBy === undefined) return headers;
  // A repeat may reach any version.
  const isIdempotent = (method.versions ?? [method]).every((one) =>
    one.method.metadata.idempotent === "true"
  );
  return { ...headers, [RESUMES_HEADER]: String(isIdempotent) };
}

function readTyped(method: ExposedMethod, note: ReadNote): ExposedMethod {
  return {
    ...calledByName(method, "browser"),
    readInput: (parts, how) => typedInput(note, parts, { ...how, hasOneSpelling: method.hasOneSpelling }),
    variant: TAGGED_OUTPUT,
  };
}

/** Adds the headers of a typed call's response. A cache must keep it apart from the response to plain REST. */
function typedHeaders(headers: Visit["headers"], mark: string = TAGGED_OUTPUT): Visit["headers"] {
  return { ...headers, [TYPED_CALL_HEADER]: mark, vary: joinVary(headers?.vary, TYPED_CALL_HEADER) };
}

/** Whether a request is a typed call that was written for a path which its method does not have, in any version. */
export function isStale(request: BareRequest, { backend: { routes }, prefix }: MountedBackend): boolean {
  const note = noteOf(request, prefix);
  const meant = note && routes.find(note.service, note.method);
  if (meant === undefined || meant.away) return false;
  // A contract cannot know that the route `/` has no slash below a prefix.
  const hasSlash = prefix !== "" && note!.http.endsWith(" /") && pathOf(request) === `${prefix}/`;
  return hasSlash || !(meant.versions ?? [meant]).some((one) => isFor(note!, one));
}

/** Refuses a typed call whose request does not lead to its method. If its route is stale, the client asks for the new one. */
export function refuseAstray(
  { request, path, headers }: Pick<Visit, "request" | "path" | "headers">,
  { backend, prefix }: MountedBackend,
): BareAnswer {
  const { service, method: member } = noteOf(request, prefix)!;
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
  // A gateway that has just started may not have seen the service yet.
  const repeat = meant === undefined ? "later" : isStale(request, { backend, prefix }) ? "route" : undefined;
  return refuse(request, repeat === undefined ? error : new ErrorWithFacts(error, { repeat }), {
    headers: typedHeaders(headers, repeat === "route" ? STALE_ROUTE : TAGGED_OUTPUT),
  });
}
