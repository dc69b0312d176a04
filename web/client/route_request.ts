/**
 * Writes an input as the request of its method's route. `route_form.ts` describes the result.
 *
 * @module
 */

import {
  type CallNote,
  isText,
  type MethodRoute,
  plainOf,
  tagOf,
  TAGS_IN_BODY,
  textsOf,
} from "./route_form.ts";
import { untag } from "./tagged_json.ts";

/** The body of a request. */
interface Content {
  readonly body?: string | Uint8Array | undefined;
  readonly type?: string | undefined;
}

/** What differs between the requests for an input. */
export interface Written extends Content {
  /** @default {"GET"} */
  readonly method?: string | undefined;
  /** Path and query, below the client's URL. */
  readonly path: string;
  /** The value of the header `muon-call`. @default {the call is sent by its name} */
  readonly note?: string | undefined;
  /** @default {the browser may use its cache} */
  readonly cache?: "reload" | undefined;
}

/** A method of a service. */
export type Named = Pick<CallNote, "service" | "method">;

/** A call. */
export interface Asked {
  readonly named: Named;
  /** The path of a call by name. */
  readonly path: string;
  /** The result of `tag`. */
  readonly input: unknown;
}

type Fields = Record<string, unknown>;

/** Most characters that the header says about a body or a list. Proxies limit a header to 8 kB. */
const LONGEST_NOTE = 2_000;
const MEDIA_TYPE = /^\w+\/[ -~]*(?<! )$/;

/**
 * Returns the request of a route for an input.
 *
 * @param needsItems Whether the header must have all items of a long list.
 * @throws {TypeError | URIError} If the route cannot carry the input.
 */
export function routeRequest(
  { named, path: byName, input }: Asked,
  { http = "", body = "" }: MethodRoute,
  needsItems?: boolean,
): Written {
  const [method, pattern] = (http || `POST ${byName}`).split(" ") as [string, string];
  const rest: Fields = { ...isObject(input) && input };
  const noted: [name: string, value: unknown][] = [];
  let tags = "";
  let query = "";
  const take = (name: string): unknown => {
    // Protobuf lets a route say `user_id` for the field `userId`.
    const key = name in rest ? name : name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    const value = rest[key];
    delete rest[key];
    return value;
  };
  const asJson = (value: unknown): Content => {
    let skipped = 0;
    const json = JSON.stringify(value, (_, part) => {
      if (tagOf(part)) {
        tags += skipped + tagOf(part)!;
        skipped = 0;
      } else skipped++;
      return plainOf(part);
    });
    tags = tags.length > LONGEST_NOTE ? TAGS_IN_BODY : tags + skipped;
    return { body: tags === TAGS_IN_BODY ? JSON.stringify(value) : json, type: "application/json" };
  };
  const asField = (value: unknown): Content => {
    const file: Fields = { ...isObject(value) && value };
    const data = Object.keys(file).find((key) => tagOf(file[key]) === "b");
    const content = data ? file[data] : value;
    const empty = data ? { ...file, [data]: "~b" } : tagOf(content) ? "~b" : "";
    const type = (file.contentType || file.type || "application/octet-stream") as string;
    const isRaw = isText(content) && (tagOf(content) ?? "b") === "b" && MEDIA_TYPE.test(type);
    if (!isRaw || JSON.stringify(empty).length > LONGEST_NOTE) return asJson(value);
    noted.push([body, empty]);
    return { body: untag(content) as string | Uint8Array, type };
  };

  const path = pattern.replace(/\/:(\w+)/g, (_, name: string) => {
    const value = take(name) ?? "";
    const text = `${plainOf(value)}`;
    // Also a text: a proxy may resolve the slashes and dots in it.
    noted.push([name, value]);
    if (typeof value === "object" || /^\.{0,2}$/.test(text)) {
      throw new TypeError(`${name} cannot be a part of ${http}`);
    }
    return `/${encodeURIComponent(text)}`;
  });
  const hasQuery = body || method === "GET" || method === "DELETE";
  const isValue = input !== "~" && !isObject(input);
  if (isValue && (body || method === "GET")) throw new TypeError(`${http} needs an object`);
  const content = isValue ? asJson(input) : body ? asField(take(body)) : hasQuery ? {} : asJson(rest);
  for (const [name, value] of Object.entries(hasQuery ? rest : {})) {
    const isLong = !needsItems && Array.isArray(value) && JSON.stringify(value).length > LONGEST_NOTE;
    const [kind = "object", other] = new Set(isLong ? value.map((item) => tagOf(item) ?? typeof item) : []);
    if (kind !== "object" && !other) http += ` ${encodeURIComponent(name)}=${kind}`;
    else if (!isText(value) || tagOf(value)) noted.push([name, value]);
    for (const text of textsOf(value)) query += `&${encodeURIComponent(name)}=${encodeURIComponent(text)}`;
  }
  const fields = JSON.stringify(input === "~" ? input : Object.fromEntries(noted));
  const note = `${new URLSearchParams({ ...named, http, body, fields, tags } satisfies CallNote)}`;
  return { ...content, method, path: path + query.replace("&", "?"), note };
}

function isObject(value: unknown): value is Fields {
  return !Array.isArray(value) && typeof value === "object" && value !== null;
}
