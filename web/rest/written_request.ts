/**
 * Distinguishes the request of a typed call from other requests that carry a copy of its `muon-call` header. A proxy
 * copies all headers into its login check, and a middleware may do the same. A request with a copied header is plain
 * REST.
 *
 * @module
 */

import type { BareRequest } from "../../runtime/base/http/host.ts";
import { pathOfUrl, withoutQuery } from "../../runtime/base/http/request_path.ts";

const ROUTE_PARAMETER_PATTERN = /(?<=\/):\w+/g;
/** Matches the characters that a proxy may treat as the end of a path segment, once it has decoded the path. */
const SEGMENT_SEPARATOR_PATTERN = /[/\\?#;]/;
/** Matches a percent escape, even if it was escaped several times. */
const PERCENT_ESCAPE_PATTERN = /%(?:25)*([\da-f]{2})/gi;
/** Matches the prefix that the browser client puts before a date, a bigint, or a string that begins with `~`. */
const TAG_PREFIX = /^~[a-z]?/;

/**
 * Whether a request has the HTTP method and the path for which the client wrote its `muon-call` header.
 *
 * @param prefix The path below which the routes are served. Without it, any path may come before the route's own.
 */
export function matchesTypedCallHeader(
  header: string,
  request: Pick<BareRequest, "method" | "url" | "path">,
  prefix?: string,
): boolean {
  const callParameters = new URLSearchParams(header);
  const [method, pattern = ""] =
    (callParameters.get("http") || `POST /${callParameters.get("service")}/${callParameters.get("method")}`)
      .split(" ");
  if (method !== (request.method === "HEAD" ? "GET" : request.method)) return false;
  // Treat the request as a typed call whatever its path, because a body that is tagged throughout (`tags=*`) is not
  // plain JSON.
  if (callParameters.get("tags") === "*" && request.method !== "GET") return true;
  const route = (prefix ?? "") + pattern;
  const values = parameterValuesOf(route, callParameters.get("fields"));
  // Treat an unreadable header as a typed call, so that the entry point refuses the request.
  if (values === undefined) return true;
  const hasOnlySimpleValues = !values.some((value) =>
    SEGMENT_SEPARATOR_PATTERN.test(percentDecode(value)) || /^\.\.?$/.test(percentDecode(value))
  );
  const writtenSegments = segmentsOf(route.replace(ROUTE_PARAMETER_PATTERN, () => values.shift() ?? ""));
  const sentSegments = segmentsOf(withoutQuery(request.path ?? pathOfUrl(request.url)));
  if (!hasOnlySimpleValues) {
    // A proxy may resolve the slashes and dots in a parameter's value, and the changed path must not reach another
    // method as plain REST. Resolving never adds a segment, so accept any path that consists of the written segments.
    const writtenSet = new Set(writtenSegments);
    return prefix === undefined || sentSegments.every((part) => writtenSet.has(part));
  }
  if (sentSegments.join("/") === writtenSegments.join("/")) return true;
  // Also accept a path that only ends with the route, so that a client with a wrong base URL cannot change data at
  // another route. If the prefix is known, a `GET` is exempt, because it may be a login check such as `/auth/me`, which
  // only reads.
  const routeSegments = writtenSegments.slice(segmentsOf(prefix ?? "").length);
  const mayHaveOtherPrefix = prefix === undefined || method !== "GET" && routeSegments.length > 0;
  return mayHaveOtherPrefix &&
    sentSegments.slice(sentSegments.length - routeSegments.length).join("/") === routeSegments.join("/");
}

/** Returns the values of a route's parameters, encoded as in the path; `undefined` if the header lacks a value. */
function parameterValuesOf(route: string, fields: string | null): string[] | undefined {
  try {
    const values = JSON.parse(fields ?? "{}");
    // Use each parameter name only once. No real route repeats a parameter, and a header that repeats one could expand
    // to a huge path.
    const names = new Set(route.match(ROUTE_PARAMETER_PATTERN));
    return Array.from(
      names,
      (name) => encodeURIComponent(values[name.slice(1)].toString().replace(TAG_PREFIX, "")),
    );
  } catch {
    return undefined;
  }
}

function segmentsOf(path: string): readonly string[] {
  return percentDecode(path).split(SEGMENT_SEPARATOR_PATTERN).filter((part) => part !== "");
}

/** Decodes the percent escapes of a text, into one character for each byte. */
function percentDecode(text: string): string {
  return text.replace(
    PERCENT_ESCAPE_PATTERN,
    (_, byte: string) => String.fromCharCode(Number.parseInt(byte, 16)),
  );
}
