/**
 * Builds the request that a REST client would send to a method's route for a given input. Middleware needs that request
 * because it is selected by path, whereas the typed client calls a method by its name.
 *
 * @module
 */

import { isObject } from "../../runtime/model/record/record.ts";
import { invalidFieldError, refusal } from "../../runtime/rest/errors.ts";
import { Shape } from "../../runtime/model/schema/json_shape.ts";
import { JSON_CODEC } from "../../runtime/rest/json.ts";
import { looseText, utf8 } from "../../runtime/util/bytes.ts";
import type { ExposedMethod, Routes } from "../routing/routes.ts";

/**
 * A query parameter that is added to an imitated `GET`, so that a cache in the middleware keeps the tagged response
 * apart from the plain response.
 */
export const TYPED_CALL_PARAMETER = "muon-typed-call";

/** A request to a route, without the client's own headers. */
export interface RouteRequest {
  readonly method: string;
  /** Path and query. */
  readonly path: string;
  /** @default {none} */
  readonly body?: { readonly bytes: Uint8Array; readonly contentType: string };
}

/**
 * Returns the request to a method's route that has the same input as a call by name.
 *
 * @throws {MuonError} `invalid_argument` if no request to the route could have this input.
 */
export function toRouteRequest(
  target: ExposedMethod,
  input: unknown,
  routes: Pick<Routes, "match">,
): RouteRequest {
  const { method, path: pattern } = target.route!;
  const shape = Shape.of(target.input);
  const fields = fieldsOf(input, shape);
  const takeField = (name: string): unknown => {
    const value = fields.get(shape.nameOf(name));
    fields.delete(shape.nameOf(name));
    return value;
  };
  const path = pattern.replaceAll(/:(\w+)/g, (_, name: string) => segmentOf(name, takeField(name)));
  // Check that the path leads to the same method. With the id `me`, `/users/:id` would become another route, and pass
  // through that route's middleware.
  const matchedMethod = routes.match(method, path)?.target;
  if (matchedMethod?.service !== target.service || matchedMethod.endpoint !== target.endpoint) {
    throw refusal("invalid_argument", `${method} ${path.slice(0, 200)} is the route of another method`);
  }
  if (method === "GET") return { method, path: path + queryWith(fields.set(TYPED_CALL_PARAMETER, 1)) };
  if (target.body === undefined) {
    // Put the fields of a DELETE into both the query and the body, because REST clients use either.
    return {
      method,
      path: method === "DELETE" ? path + queryWith(fields) : path,
      body: jsonBody(input ?? {}),
    };
  }
  const body = rawBody(takeField(target.body), shape.field(target.body));
  return { method, path: path + queryWith(fields), body };
}

function fieldsOf(input: unknown, shape: Shape): Map<string, unknown> {
  const fields = new Map<string, unknown>();
  for (const [name, value] of isObject(input) && !ArrayBuffer.isView(input) ? Object.entries(input) : []) {
    // Refuse a field with two names: protobuf accepts both `user_id` and `userId`. The middleware must not see one
    // value, and the method the other.
    if (fields.has(shape.nameOf(name))) throw invalidFieldError(name, "is given under two names");
    fields.set(shape.nameOf(name), value);
  }
  return fields;
}

function segmentOf(name: string, value: unknown): string {
  const text = value === undefined || typeof value === "object" && !(value instanceof Date)
    ? ""
    : textFor(value);
  if (/^\.{0,2}$|\p{Surrogate}/u.test(text)) {
    throw invalidFieldError(
      name,
      'is a part of the path: it must be a number, or a text other than "", "." and ".."',
    );
  }
  return encodeURIComponent(text);
}

function queryWith(fields: ReadonlyMap<string, unknown>): string {
  const query = new URLSearchParams();
  for (const [name, value] of fields) {
    const items = Array.isArray(value) && value.length > 0 ? value : [value];
    for (const item of items) if (item !== undefined) query.append(name, textFor(item));
  }
  return query.size === 0 ? "" : `?${query}`;
}

function textFor(value: unknown): string {
  if (value instanceof Date) return value.toISOString();
  return typeof value === "object" ? looseText(JSON_CODEC.encode(value)) : String(value);
}

function rawBody(value: unknown, shape: Shape | undefined): NonNullable<RouteRequest["body"]> {
  const content = shape?.file !== undefined && isObject(value) ? value[shape.file.data] : value;
  if (typeof content === "string") return { bytes: utf8(content), contentType: "application/octet-stream" };
  return content instanceof Uint8Array
    ? { bytes: content, contentType: "application/octet-stream" }
    : jsonBody(value);
}

function jsonBody(value: unknown): NonNullable<RouteRequest["body"]> {
  return { bytes: JSON_CODEC.encode(value), contentType: "application/json" };
}
