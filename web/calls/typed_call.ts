/**
 * Handles calls of the typed client that arrive as requests to their routes. Such a request differs from plain REST
 * only in the header `muon-call`.
 *
 * @module
 */

import { TYPED_CALL_HEADER } from "../../runtime/base/model/call.ts";
import { isObject } from "../../runtime/base/model/record/record.ts";
import { isGetOrHead } from "../rest/body.ts";
import { matchesTypedCallHeader } from "../rest/written_request.ts";
import {
  ENDLESS_HEADER,
  RESUMES_HEADER,
  STALE_ROUTE,
  TAGGED_OUTPUT,
  type TypedCallHeader,
  urlTextsOf,
} from "../client/route_protocol.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { type AdmittedRequest, pathOf } from "../rest/entry_checks.ts";
import { refuseRestRequest, type RestCallOptions } from "../rest/rest_server.ts";
import type { BareAnswer, BareRequest } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import { joinVary } from "../../runtime/transport/http_calls.ts";
import { serviceUnavailableError } from "../routing/missing_services.ts";
import { adaptForCallByName, isTaggedCallByName } from "../routing/by_name.ts";
import type { Backend } from "./backend.ts";
import { ErrorWithFacts } from "./typed_call_policy.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { type ParsedCallHeader, typedInput } from "./typed_input.ts";

/** A backend, and where its methods are served. */
export interface MountedBackend {
  readonly backend: Backend;
  /** The path below which its methods are served, or `""`. */
  readonly prefix: string;
}

/** Matches the suffix that is added to the `ETag` of the response to a typed `GET`. */
const ETAG_SUFFIX = new RegExp(`-${TAGGED_OUTPUT}(?="?\\s*(?:,|$))`, "g");

/**
 * Parses the `muon-call` header of a request. Returns `undefined` if the request is not a typed call. A header that a
 * proxy or a middleware has copied from another request does not count.
 *
 * @param prefix The path below which methods are served.
 */
export function parseTypedCallHeader(request: BareRequest, prefix: string): ParsedCallHeader | undefined {
  const header = request.headers.get(TYPED_CALL_HEADER);
  if (header === null || !matchesTypedCallHeader(header, request, prefix)) return undefined;
  const { service = "", method = "", http = "", body = "", fields = "{}", tags = "" } = Object.fromEntries(
    new URLSearchParams(header),
  );
  const routeParts = http.split(" ");
  const callHeader = {
    service,
    method,
    http: routeParts.slice(0, 2).join(" ").replace(/ $/, " /"),
    body,
    fields,
    tags,
    longListTypes: routeParts.slice(2).join("&"),
  };
  return isGetOrHead(request) && hasOtherQuery(request, callHeader) ? undefined : callHeader;
}

/**
 * Whether the query differs from the values in the `muon-call` header. This happens if the header was copied to another
 * request, such as the request for the next page of a list.
 */
function hasOtherQuery(
  { url, path = pathOfUrl(url) }: BareRequest,
  { http, fields }: ParsedCallHeader,
): boolean {
  const query = Map.groupBy(new URLSearchParams(queryOf(path)), ([name]) => name);
  const textsAt = (name: string): unknown => query.get(name)?.map(([, text]) => text);
  const inPath = new Set(http.split("/"));
  try {
    const declaredFields: unknown = JSON.parse(fields);
    return isObject(declaredFields) &&
      Object.entries(declaredFields).some(([name, value]) =>
        !inPath.has(`:${name}`) && JSON.stringify(textsAt(name)) !== JSON.stringify(urlTextsOf(value))
      );
  } catch {
    // Treat an unreadable header as a typed call, which is refused when its input is read.
    return false;
  }
}

/** Returns the text after the `?` of a path. */
export function queryOf(path: string): string {
  return path.includes("?") ? path.slice(path.indexOf("?") + 1) : "";
}

/** Whether a `muon-call` header names this method, and was written for the route that the method has. */
export function isHeaderForMethod(callHeader: TypedCallHeader, target: ExposedMethod | undefined): boolean {
  if (
    target?.service !== callHeader.service || ![target.member, target.endpoint].includes(callHeader.method)
  ) {
    return false;
  }
  return (httpOf(target) ?? "") === callHeader.http &&
    (target.versions ?? [target]).some(({ body = "" }) => body === callHeader.body);
}

/** Returns the option `http` of a method, if it is a valid route. */
export function httpOf({ route }: ExposedMethod): string | undefined {
  return route && `${route.method} ${route.path}`;
}

/** The handling that differs between plain REST, a call by name and a typed call. */
export interface CallStyle extends Pick<RestCallOptions, "headers"> {
  /** Returns a version of the method that reads its input and writes its output in this style. */
  adapt(version: ExposedMethod): ExposedMethod;
  /**
   * The `If-Match` header without the suffix of typed responses. The method compares the entity tags itself, so it
   * needs them as it has set them.
   */
  readonly ifMatch?: string | undefined;
}

/** Returns the style in which a request calls a method. `byName` is set if a handler has chosen that method. */
export function callStyleOf(
  { request, headers }: AdmittedRequest,
  method: ExposedMethod,
  { note: callHeader, byName }: {
    readonly note: ParsedCallHeader | undefined;
    readonly byName: Pick<RestCallOptions, "input"> | undefined;
  },
): CallStyle {
  const readsRequest = byName?.input === undefined;
  const browserHeaders = withReconnectHeaders(headers, method);
  if (readsRequest && callHeader !== undefined && isHeaderForMethod(callHeader, method)) {
    const ifMatch = request.headers.get("if-match")?.replace(ETAG_SUFFIX, "");
    return {
      headers: typedHeaders(browserHeaders),
      ifMatch,
      adapt: (version) => adaptForTypedCall(version, callHeader),
    };
  }
  if (byName === undefined) return { headers, adapt: (version) => version };
  return readsRequest && isTaggedCallByName(request)
    ? { headers: browserHeaders, adapt: (version) => adaptForCallByName(version, "browser") }
    : { headers, adapt: (version) => adaptForCallByName(version, "other") };
}

/** Adds the headers that tell the typed client whether it may open a stream again. */
function withReconnectHeaders(
  headers: AdmittedRequest["headers"],
  method: ExposedMethod,
): AdmittedRequest["headers"] {
  if (method.endless) headers = { ...headers, [ENDLESS_HEADER]: "true" };
  if (method.resumeBy === undefined) return headers;
  // Require that all versions are idempotent, because a repeated call may reach any version.
  const isIdempotent = (method.versions ?? [method]).every((version) =>
    version.method.metadata.idempotent === "true"
  );
  return { ...headers, [RESUMES_HEADER]: String(isIdempotent) };
}

function adaptForTypedCall(method: ExposedMethod, callHeader: ParsedCallHeader): ExposedMethod {
  return {
    ...adaptForCallByName(method, "browser"),
    upload: method.upload,
    readInput: (parts, decoding) => typedInput(callHeader, parts, decoding),
    variant: TAGGED_OUTPUT,
  };
}

/**
 * Adds the headers of a response to a typed call. `Vary` makes a cache keep this response apart from the response to
 * plain REST.
 */
function typedHeaders(
  headers: AdmittedRequest["headers"],
  mark: string = TAGGED_OUTPUT,
): AdmittedRequest["headers"] {
  return { ...headers, [TYPED_CALL_HEADER]: mark, vary: joinVary(headers?.vary, TYPED_CALL_HEADER) };
}

/** Whether a request is a typed call that was written for a path which its method does not have, in any version. */
export function hasStaleRoute(
  request: BareRequest,
  { backend: { routes }, prefix }: MountedBackend,
): boolean {
  const callHeader = parseTypedCallHeader(request, prefix);
  const intendedMethod = callHeader && routes.find(callHeader.service, callHeader.method);
  if (intendedMethod === undefined || intendedMethod.away) return false;
  // A trailing slash after the prefix counts as stale. The route `/` is served at the prefix itself, which a client
  // with a contract cannot know.
  const hasSlash = prefix !== "" && callHeader!.http.endsWith(" /") && pathOf(request) === `${prefix}/`;
  return hasSlash ||
    !(intendedMethod.versions ?? [intendedMethod]).some((version) => isHeaderForMethod(callHeader!, version));
}

/**
 * Refuses a typed call whose request does not lead to its method. If the route is stale, the error makes the client
 * fetch the new route.
 */
export function refuseMisroutedCall(
  { request, path, headers }: Pick<AdmittedRequest, "request" | "path" | "headers">,
  { backend, prefix }: MountedBackend,
): BareAnswer {
  const { service, method: member } = parseTypedCallHeader(request, prefix)!;
  const intendedMethod = backend.routes.find(service, member);
  if (intendedMethod?.away || backend.absences?.awaited.has(service)) {
    return refuseRestRequest(request, serviceUnavailableError(service), { headers });
  }
  const name = `${service}.${member}`.slice(0, 200);
  const requestLine = `${request.method} ${path.slice(0, 200)}`;
  const options = { id: "muon.api", notProcessed: true };
  const error = intendedMethod === undefined
    ? new MuonError("not_found", `${name} is not served here: it needs a route or expose`, options)
    : new MuonError(
      "invalid_argument",
      `${requestLine} is no path of ${name}: it may be the route of another method`,
      options,
    );
  // Let the client retry an unknown method later, because a gateway that has just started may not have seen the service
  // yet.
  const repeatHint = intendedMethod === undefined
    ? "later"
    : hasStaleRoute(request, { backend, prefix })
    ? "route"
    : undefined;
  return refuseRestRequest(
    request,
    repeatHint === undefined ? error : new ErrorWithFacts(error, { repeat: repeatHint }),
    {
      headers: typedHeaders(headers, repeatHint === "route" ? STALE_ROUTE : TAGGED_OUTPUT),
    },
  );
}
