/**
 * Tells the request of a typed call from other requests that have its header `muon-call`. A proxy copies all headers to its
 * login check, and so may a middleware. Such a request is plain REST.
 *
 * @module
 */

import type { BareRequest } from "../system/host.ts";
import { pathOfUrl, withoutQuery } from "../system/request_path.ts";

const PARAMETER = /(?<=\/):\w+/g;
/** What a proxy may take for the end of a part, once it has decoded a path. */
const SEPARATOR = /[/\\?#;]/;
/** An escape, also one that is escaped again. */
const ESCAPE = /%(?:25)*([\da-f]{2})/gi;
/** What the browser's client puts before a date or a bigint, and before a text that begins with `~`. */
const TAG = /^~[a-z]?/;

/**
 * Whether a request has the HTTP method and the path for which the client has written a header `muon-call`.
 *
 * @param prefix The path below which the routes are served. Without it, any path may come before the route's own.
 */
export function isWrittenFor(
  header: string,
  request: Pick<BareRequest, "method" | "url" | "path">,
  prefix?: string,
): boolean {
  const note = new URLSearchParams(header);
  const [method, pattern = ""] = (note.get("http") || `POST /${note.get("service")}/${note.get("method")}`)
    .split(" ");
  if (method !== (request.method === "HEAD" ? "GET" : request.method)) return false;
  // Such a body is no plain JSON.
  if (note.get("tags") === "*" && request.method !== "GET") return true;
  const route = (prefix ?? "") + pattern;
  const values = valuesIn(route, note.get("fields"));
  // The door refuses a typed call whose header cannot be read.
  if (values === undefined) return true;
  const isPlain = !values.some((value) => SEPARATOR.test(decoded(value)) || /^\.\.?$/.test(decoded(value)));
  const written = partsOf(route.replace(PARAMETER, () => values.shift() ?? ""));
  const sent = partsOf(withoutQuery(request.path ?? pathOfUrl(request.url)));
  if (!isPlain) {
    // A proxy may resolve the slashes and dots of a value, which must not lead the call to another method. It adds no part.
    const known = new Set(written);
    return prefix === undefined || sent.every((part) => known.has(part));
  }
  if (sent.join("/") === written.join("/")) return true;
  // A client with a wrong URL must not change data at another route. A login check such as `/auth/me` only reads.
  const own = written.slice(partsOf(prefix ?? "").length);
  const mayBeMoved = prefix === undefined || method !== "GET" && own.length > 0;
  return mayBeMoved && sent.slice(sent.length - own.length).join("/") === own.join("/");
}

/** Returns the values of a route's parameters as its path has them; `undefined` if the header lacks one. */
function valuesIn(route: string, fields: string | null): string[] | undefined {
  try {
    const values = JSON.parse(fields ?? "{}");
    // No route has a parameter twice, and a header that repeats one could stand for a huge path.
    const names = new Set(route.match(PARAMETER));
    return Array.from(names, (name) => encodeURIComponent(values[name.slice(1)].toString().replace(TAG, "")));
  } catch {
    return undefined;
  }
}

function partsOf(path: string): readonly string[] {
  return decoded(path).split(SEPARATOR).filter((part) => part !== "");
}

/** Returns a text with one character for each byte. */
function decoded(text: string): string {
  return text.replace(ESCAPE, (_, byte: string) => String.fromCharCode(Number.parseInt(byte, 16)));
}
