/**
 * What the browser's client and a door agree on for a call that is sent as the request of its route.
 *
 * The request is the one that any REST client sends. A URL has only texts, and JSON has no dates, bigints and bytes, so
 * the header `muon-call` says what they stand for. The header has the form of a query, with the names of {@link CallNote}.
 * The response has the same header, with {@link TAGGED_OUTPUT} or {@link STALE_ROUTE}. A cache may drop a header, so the body
 * says the same: an output begins with `TYPED_OUTPUT_MARK`, and an error has the member `repeat`, a {@link Repeat}.
 *
 * @module
 */

/** Where a door lists the routes of a service. */
export const ROUTES_PATH = "/.well-known/muon/routes";
/** The response comes from the door, and its values are tagged JSON. */
export const TAGGED_OUTPUT = "tagged";
/** The method has another route than the request says, and has not run. */
export const STALE_ROUTE = "stale";
/** The `tags` of a body that has too many for a header, and is sent as tagged JSON. */
export const TAGS_IN_BODY = "*";
/** The header of a response whose method is endless. */
export const ENDLESS_HEADER = "muon-endless";
/** The header of a response whose method has `resumeBy`. It is `true` if a call without an id may be repeated, too. */
export const RESUMES_HEADER = "muon-resumes";

/**
 * How a call may succeed if it is repeated.
 *
 * - `route`: at the route that the method has at this node.
 * - `later`: unchanged. Something else than the handler has interrupted its stream, which is endless or resumes.
 */
export type Repeat = "route" | "later";

/** How a method is called over HTTP, in the names of its options. */
export interface MethodRoute {
  /**
   * As `GET /users/:id`. Below a prefix, the route `/` is the prefix itself, so its path is empty.
   *
   * @default {`POST /SERVICE/METHOD`}
   */
  readonly http?: string | undefined;
  /** The field that gets the whole body. @default {the body has fields of the input} */
  readonly body?: string | undefined;
}

/** What a request says about itself. */
export type CallNote = {
  /** The service that the client means to call. */
  readonly service: string;
  /** The method that the client means to call. */
  readonly method: string;
  /**
   * The method's option `http`, as the client knows it; empty if there is none. Each list that is too long for `fields` follows
   * after a space, as `ids=string`: its name, and the tag or else the `typeof` of its items. A site that does not know this
   * form takes the route for stale, and the client then sends the lists in `fields`.
   */
  readonly http: string;
  /** The method's option `body`, likewise. */
  readonly body: string;
  /**
   * As tagged JSON, the fields of the path, and those of the query that are no texts; `undefined` for a call without an input. A field that is sent
   * as a raw body is there without its content: as an empty text, as empty bytes, or as a file with empty bytes.
   */
  readonly fields: string;
  /**
   * The tags that a JSON body has lost, as `2d0b1`. The values are counted in the order of the text, with lists and
   * objects: a number skips that many, and a letter is the tag of the next one, or `u` for `undefined`.
   */
  readonly tags: string;
};

/** Returns the texts with which a path or a query has a tagged value. A list repeats its field. */
export function textsOf(value: unknown): readonly string[] {
  return (Array.isArray(value) && value.length > 0 ? value : [value]).map((item) =>
    isText(item) ? `${plainOf(item)}` : JSON.stringify(item, (_, part) => plainOf(part))
  );
}

/** Returns the letter of a tagged text; `undefined` for a user's text, and for all that is no text. */
export function tagOf(value: unknown): string | undefined {
  return isText(value) && /^~(?!~)/.test(value) ? value[1] ?? "u" : undefined;
}

/** Returns a part of a tagged value as plain JSON has it. */
export function plainOf(part: unknown): unknown {
  if (!isText(part) || part[0] !== "~") return part;
  const text = part.slice(tagOf(part) ? 2 : 1);
  return part === "~" ? null : /^~n-?\d/.test(part) ? +text : text;
}

/** Whether a value is a string. */
export function isText(value: unknown): value is string {
  return typeof value === "string";
}
