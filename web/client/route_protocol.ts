/**
 * The protocol between the browser client and an entry point, for a call that is sent as a request to its method's
 * route.
 *
 * The request is the same that any REST client sends. A URL has only strings, and JSON has no dates, bigints and bytes,
 * so the header `muon-call` declares the real types. The header has the format of a query, with the fields of
 * {@link TypedCallHeader}. The response has the same header, with the value {@link TAGGED_OUTPUT} or {@link STALE_ROUTE}. A
 * cache may drop a header, so the body repeats this information: an output begins with `TYPED_OUTPUT_MARK`, and an
 * error has the field `repeat`, a {@link RepeatHint}.
 *
 * @module
 */

/** The path at which an entry point lists the routes of a service. */
export const ROUTES_PATH = "/.well-known/muon/routes";
/** The value of `muon-call` in a response that comes from muon's entry point, and whose values are tagged JSON. */
export const TAGGED_OUTPUT = "tagged";
/**
 * The value of `muon-call` in a response which says that the method has another route than the request used, and has
 * not run.
 */
export const STALE_ROUTE = "stale";
/** The value of `tags` for a body that has too many tags for a header, and is sent as tagged JSON instead. */
export const TAGS_IN_BODY = "*";
/** The response header which says that the method's stream is endless. */
export const ENDLESS_HEADER = "muon-endless";
/**
 * The response header which says that the method has `resumeBy`. Its value is `true` if the call may also be repeated
 * without an event id.
 */
export const RESUMES_HEADER = "muon-resumes";

/**
 * How a call may succeed if it is repeated.
 *
 * - `route`: repeat the call at the route that the method has at this node.
 * - `later`: repeat the call unchanged. Something other than the handler has interrupted its stream, which is endless
 *   or resumable.
 */
export type RepeatHint = "route" | "later";

/** How a method is called over HTTP. The fields have the names of the method's options. */
export interface MethodRoute {
  /**
   * The route, such as `GET /users/:id`. Below a prefix, the route `/` is the prefix itself, so its path is empty.
   *
   * @default {`POST /SERVICE/METHOD`}
   */
  readonly http?: string | undefined;
  /** The field that gets the whole body. @default {the body has fields of the input} */
  readonly body?: string | undefined;
}

/** The content of the request header `muon-call`: the method that the client calls, and the types of the input's values. */
export type TypedCallHeader = {
  /** The service that the client means to call. */
  readonly service: string;
  /** The method that the client means to call. */
  readonly method: string;
  /**
   * The method's option `http`, as the client knows it; empty if there is none. Each list that is too long for `fields`
   * is appended after a space, as in `ids=string`: the list's name, and the tag of its items or else their `typeof`. A
   * site that does not know this format treats the route as stale, and the client then sends the lists in `fields`.
   */
  readonly http: string;
  /** The method's option `body`, as the client knows it; empty if there is none. */
  readonly body: string;
  /**
   * The fields of the path, and the fields of the query that are not strings, as tagged JSON. It is the tagged
   * `undefined` for a call without an input. A field that is sent as a raw body appears without its content: as an
   * empty string, as empty bytes, or as a file with empty bytes.
   */
  readonly fields: string;
  /**
   * The tags that were removed from the JSON body, such as `2d0b1`. The values, including lists and objects, are
   * counted in the order of the text. A number skips that many values, and a letter is the tag of the next value, or
   * `u` for `undefined`.
   */
  readonly tags: string;
};

/** Returns the strings that represent a tagged value in a path or a query. A list gives one string for each item. */
export function urlTextsOf(value: unknown): readonly string[] {
  return (Array.isArray(value) && value.length > 0 ? value : [value]).map((item) =>
    isText(item) ? `${stripTag(item)}` : JSON.stringify(item, (_, part) => stripTag(part))
  );
}

/**
 * Returns the type letter of a tagged string; `undefined` for an ordinary string, and for any value that is not a
 * string.
 */
export function tagOf(value: unknown): string | undefined {
  return isText(value) && /^~(?!~)/.test(value) ? value[1] ?? "u" : undefined;
}

/** Removes the tag from one scalar of a tagged value, and returns the scalar as plain JSON would have it. */
export function stripTag(part: unknown): unknown {
  if (!isText(part) || part[0] !== "~") return part;
  const text = part.slice(tagOf(part) ? 2 : 1);
  return part === "~" ? null : /^~n-?\d/.test(part) ? +text : text;
}

/** Whether a value is a string. */
export function isText(value: unknown): value is string {
  return typeof value === "string";
}
