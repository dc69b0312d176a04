/**
 * Turns an input into a request to its method's route. `route_protocol.ts` describes the result.
 *
 * @module
 */

import {
  isText,
  type MethodRoute,
  stripTag,
  tagOf,
  TAGS_IN_BODY,
  type TypedCallHeader,
  urlTextsOf,
} from "../route_protocol.ts";
import { untag } from "../tagged_json.ts";

/** The body of a request. */
interface BodyContent {
  readonly body?: string | Uint8Array | Blob | ReadableStream | undefined;
  readonly type?: string | undefined;
}

/** The parts of an HTTP request that depend on the method and its input. */
export interface RequestSpec extends BodyContent {
  /** @default {"GET"} */
  readonly method?: string | undefined;
  /** Path and query, below the client's URL. */
  readonly path: string;
  /** The value of the header `muon-call`. @default {the call is sent by its name} */
  readonly note?: string | undefined;
  /** @default {the browser may use its cache} */
  readonly cache?: "reload" | undefined;
}

/** The names of a service and of one of its methods. */
export type MethodName = Pick<TypedCallHeader, "service" | "method">;

/** A call for which a request is built. */
export interface RouteCall {
  readonly named: MethodName;
  /** The path of a call by name. */
  readonly path: string;
  /** The input, after `tag` has converted it. */
  readonly input: unknown;
  /** The field that is an upload, and its content. `input` has empty bytes in its place. @default {none} */
  readonly upload?: readonly [field: string, content: Blob | ReadableStream] | undefined;
}

type Fields = Record<string, unknown>;

/**
 * The maximum number of characters that the `muon-call` header may use to describe a body or a list. Proxies limit a
 * header to 8 kB.
 */
const MAX_DECLARATION_LENGTH = 2_000;
const MEDIA_TYPE = /^\w+\/[ -~]*(?<! )$/;

/**
 * Builds the request to a route for an input.
 *
 * @param needsItems Whether the header must have all items of a long list.
 * @throws {TypeError | URIError} If the route cannot carry the input.
 */
export function routeRequest(
  { named, path: pathByName, input, upload }: RouteCall,
  { http = "", body = "" }: MethodRoute,
  needsItems?: boolean,
): RequestSpec {
  const [method, pattern] = (http || `POST ${pathByName}`).split(" ") as [string, string];
  if (upload && upload[0] !== body) throw new TypeError(`${upload[0]} is no upload of this method`);
  const remainingFields: Fields = { ...isObject(input) && input };
  const declaredFields: [name: string, value: unknown][] = [];
  let tags = "";
  let query = "";
  const takeField = (name: string): unknown => {
    // Also look for the camel-case name, because protobuf lets a route say `user_id` for the field `userId`.
    const key = name in remainingFields
      ? name
      : name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    const value = remainingFields[key];
    delete remainingFields[key];
    return value;
  };
  const jsonBodyOf = (value: unknown): BodyContent => {
    let untaggedCount = 0;
    const json = JSON.stringify(value, (_, part) => {
      if (tagOf(part)) {
        tags += untaggedCount + tagOf(part)!;
        untaggedCount = 0;
      } else untaggedCount++;
      return stripTag(part);
    });
    tags = tags.length > MAX_DECLARATION_LENGTH ? TAGS_IN_BODY : tags + untaggedCount;
    return { body: tags === TAGS_IN_BODY ? JSON.stringify(value) : json, type: "application/json" };
  };
  const fieldBodyOf = (value: unknown): BodyContent => {
    const file: Fields = { ...isObject(value) && value };
    const dataField = Object.keys(file).find((key) => tagOf(file[key]) === "b");
    const content = dataField ? file[dataField] : value;
    const placeholder = dataField ? { ...file, [dataField]: "~b" } : tagOf(content) ? "~b" : "";
    const type = (file.contentType || file.type || "application/octet-stream") as string;
    const isRaw = isText(content) && (tagOf(content) ?? "b") === "b" && MEDIA_TYPE.test(type);
    if (!isRaw || JSON.stringify(placeholder).length > MAX_DECLARATION_LENGTH) return jsonBodyOf(value);
    declaredFields.push([body, placeholder]);
    return { body: untag(content) as string | Uint8Array, type };
  };

  const path = pattern.replace(/\/:(\w+)/g, (_, name: string) => {
    const value = takeField(name) ?? "";
    const text = `${stripTag(value)}`;
    // Declare a path parameter in the header even if it is a string, because a proxy may resolve the slashes and dots
    // in the path.
    declaredFields.push([name, value]);
    if (typeof value === "object" || /^\.{0,2}$/.test(text)) {
      throw new TypeError(`${name} cannot be a part of ${http}`);
    }
    return `/${encodeURIComponent(text)}`;
  });
  const hasQuery = body || method === "GET" || method === "DELETE";
  const isNonObjectInput = input !== "~" && !isObject(input);
  if (isNonObjectInput && (body || method === "GET")) throw new TypeError(`${http} needs an object`);
  const content = isNonObjectInput
    ? jsonBodyOf(input)
    : body
    ? fieldBodyOf(takeField(body))
    : hasQuery
    ? {}
    : jsonBodyOf(remainingFields);
  for (const [name, value] of Object.entries(hasQuery ? remainingFields : {})) {
    const isLong = !needsItems && Array.isArray(value) &&
      JSON.stringify(value).length > MAX_DECLARATION_LENGTH;
    const [kind = "object", secondKind] = new Set(
      isLong ? value.map((item) => tagOf(item) ?? typeof item) : [],
    );
    if (kind !== "object" && !secondKind) http += ` ${encodeURIComponent(name)}=${kind}`;
    else if (!isText(value) || tagOf(value)) declaredFields.push([name, value]);
    for (const text of urlTextsOf(value)) query += `&${encodeURIComponent(name)}=${encodeURIComponent(text)}`;
  }
  const fields = JSON.stringify(input === "~" ? input : Object.fromEntries(declaredFields));
  const callHeader = `${new URLSearchParams(
    { ...named, http, body, fields, tags } satisfies TypedCallHeader,
  )}`;
  // A Blob has a type of its own. A stream gets none, as `requestOf` explains, so the query carries `contentType`.
  const type = upload?.[1] instanceof Blob ? remainingFields.contentType as string | undefined : undefined;
  return {
    ...content,
    ...upload && { body: upload[1], type },
    method,
    path: path + query.replace("&", "?"),
    note: callHeader,
  };
}

function isObject(value: unknown): value is Fields {
  return !Array.isArray(value) && typeof value === "object" && value !== null;
}
