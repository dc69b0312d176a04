/**
 * The routes that endpoints declare for plain HTTP: `GET /users/:id`.
 *
 * @module
 */

import type { ServiceDefinition } from "./definition.ts";
import type { Endpoint } from "./endpoint.ts";
import { valueText } from "./errors.ts";
import { checkStatus, isChoosableStatus } from "./http_response.ts";
import { Shape } from "../schema/json_shape.ts";
import { jsonSchema } from "../schema/schema.ts";

/** The HTTP methods that a route can have. */
export const HTTP_METHODS = ["GET", "POST", "PUT", "PATCH", "DELETE"] as const;

/** An HTTP method that a route can have. */
export type HttpMethod = typeof HTTP_METHODS[number];

/** A parsed route. */
export interface HttpRoute {
  /** The HTTP method of the route. */
  readonly method: HttpMethod;
  /** The path of the route, with parameters written as `:id`. */
  readonly path: string;
  /** Names of the parameters. */
  readonly parameters: readonly string[];
}

/** Returns the routes that the endpoints of services declare, as `GET /users/:id`. */
export function routesOf(services: readonly ServiceDefinition[]): readonly string[] {
  return services.flatMap(({ endpoints }) => endpoints.flatMap(({ http }): string | string[] => http ?? []));
}

/** The key in an endpoint's metadata that holds the option {@link HttpOptions.body}. */
export const HTTP_BODY = "http.body";
/** The key in an endpoint's metadata that holds `maxSize` of the option {@link HttpOptions.upload}. */
export const UPLOAD_MAX_SIZE = "upload.maxSize";
/** The key in an endpoint's metadata whose value is `true` if the option {@link HttpOptions.download} is set. */
export const HTTP_DOWNLOAD = "http.download";
/** The key in an endpoint's metadata that holds the option {@link HttpOptions.httpStatus}, such as `200,201`. */
export const HTTP_STATUS = "http.status";
/** The key in an endpoint's metadata whose value is `true` if the option {@link HttpOptions.crossSite} is set. */
export const HTTP_CROSS_SITE = "http.crossSite";
/** The key in an endpoint's metadata whose value is `true` if the option `serverSentEvents` is set. */
export const HTTP_EVENTS = "http.serverSentEvents";

/** Options for a method whose HTTP route differs from the usual JSON request and response. */
export interface HttpOptions {
  /**
   * The field of the input that receives the whole body of the request. If the field is bytes, a file or a string, it
   * receives the body unchanged, whatever the content type. The other fields come from the path and the query.
   *
   * @default {the body has fields of the input}
   */
  readonly body?: string;
  /**
   * Makes the field that `body` names a `ReadableStream` of the body's bytes. `maxSize` limits them in place of
   * `maxMessage`, and may be `Infinity`. If the input has the fields `contentType` and `contentLength`, they get those
   * headers. The method has no default timeout, and `bodyTimeout` limits each pause of the sender.
   *
   * @default {the method runs when the whole body has arrived}
   */
  readonly upload?: { readonly maxSize: number };
  /**
   * Whether the response is the output itself instead of its JSON. The output, or each item of its stream, is bytes, a
   * text, or a file: `{ data, type, name }`. The response has the content security policy `sandbox`, unless the method sets
   * a policy.
   *
   * @default {false}
   */
  readonly download?: boolean;
  /**
   * The HTTP status of a successful call, such as 201, or 303 for a redirect. If this is a list, its first status is
   * sent unless the handler calls `ctx.setHttpStatus`. OpenAPI describes all statuses in the list.
   *
   * @default {200, or 204 without an output}
   */
  readonly httpStatus?: number | readonly number[];
  /**
   * Whether web pages of any site may use the route, such as the form of a payment provider. Their requests arrive
   * without the token's cookie.
   *
   * @default {false}
   */
  readonly crossSite?: boolean;
}

/** Returns the statuses that an endpoint declares with {@link HttpOptions.httpStatus}. */
export function declaredStatuses(metadata: Endpoint["metadata"]): readonly number[] {
  // Filter out invalid statuses, because any program may have written the record.
  return metadata?.[HTTP_STATUS]?.split(",").map(Number).filter(isChoosableStatus) ?? [];
}

/**
 * Returns the metadata of an endpoint with its {@link HttpOptions} added, because gateways read these options from the
 * metadata.
 *
 * @throws {TypeError} If an option does not fit the route or the schemas.
 */
export function withHttpOptions(
  { http, input, output, metadata, body, download = false, httpStatus = [], crossSite = false }:
    & HttpOptions
    & Pick<Endpoint, "http" | "input" | "output" | "metadata">,
): Endpoint["metadata"] {
  const statuses = [httpStatus].flat();
  for (const status of statuses) checkStatus(status, "httpStatus");
  if (crossSite !== false && (crossSite !== true || http === undefined)) {
    throw new TypeError("crossSite must be true or false, and needs a route in http");
  }
  if (body === undefined && download === false && statuses.length === 0 && !crossSite) return metadata;
  if (typeof download !== "boolean") {
    throw new TypeError(`download must be true or false: current value is ${valueText(download)}`);
  }
  if (body !== undefined) {
    const inputShape = Shape.of(jsonSchema(input, "input").schema);
    if (typeof body !== "string" || inputShape.field(body) === undefined) {
      throw new TypeError(
        `body must be a field in the JSON Schema of the input: current value is ${valueText(body)}`,
      );
    }
    const route = http === undefined ? undefined : parseHttpRoute(http);
    if (route?.method === "GET") throw new TypeError("a GET has no body: use POST or PUT, or leave out body");
    if (route?.parameters.includes(body)) throw new TypeError(`"${body}" is both the body and in the path`);
  }
  const outputShape = download ? Shape.of(jsonSchema(output, "output").schema) : undefined;
  if (
    outputShape !== undefined && !outputShape.isBytes && !outputShape.types.has("string") &&
    outputShape.file === undefined
  ) {
    throw new TypeError(
      "download needs an output whose JSON Schema is bytes, a text, or { data, type, name }",
    );
  }
  return {
    ...metadata,
    ...(body && { [HTTP_BODY]: body }),
    ...(download && { [HTTP_DOWNLOAD]: "true" }),
    ...(crossSite && { [HTTP_CROSS_SITE]: "true" }),
    ...(statuses.length > 0 && { [HTTP_STATUS]: statuses.join() }),
  };
}

const ROUTE_PATTERN = /^(GET|POST|PUT|PATCH|DELETE) (\/\S*)$/;
/** Matches one segment of a path: a parameter, or characters that need no encoding in a URL. */
const SEGMENT_PATTERN = /^(?::[A-Za-z_]\w*|[\w.~!$&'()+,;=@-]+)$/;

/**
 * Parses a route.
 *
 * @throws {TypeError} If the route is invalid. The message says which part is wrong.
 *
 * @example
 * ```ts
 * parseHttpRoute("GET /users/:id"); // { method: "GET", path: "/users/:id", parameters: ["id"] }
 * ```
 */
export function parseHttpRoute(text: unknown): HttpRoute {
  const [, method, path = ""] = typeof text === "string" ? ROUTE_PATTERN.exec(text) ?? [] : [];
  if (method === undefined) {
    throw new TypeError(
      `http must be a method and a path, as "GET /users/:id", with one of ${HTTP_METHODS.join(", ")}: ` +
        `current value is ${valueText(text)}`,
    );
  }
  const segments = path === "/" ? [] : path.slice(1).split("/");
  const invalidSegment = segments.find((segment) => !SEGMENT_PATTERN.test(segment));
  if (invalidSegment !== undefined) {
    throw new TypeError(
      `http: ${JSON.stringify(invalidSegment)} in ${
        JSON.stringify(path)
      } is neither a name nor a parameter as ":id"`,
    );
  }
  const parameterNames = segments.filter((segment) => segment.startsWith(":")).map((segment) =>
    segment.slice(1)
  );
  const duplicateParameterName = parameterNames.find((name, index) => parameterNames.indexOf(name) !== index);
  if (duplicateParameterName !== undefined) {
    throw new TypeError(`http: ${JSON.stringify(path)} has the parameter ":${duplicateParameterName}" twice`);
  }
  return { method: method as HttpMethod, path, parameters: parameterNames };
}

/** The upload that a method takes. */
export interface Upload {
  /** The field of the input that gets the stream. */
  readonly field: string;
  /** The largest upload, in bytes. */
  readonly maxSize: number;
}

/** Returns the upload that an endpoint's metadata declares, if there is one. */
export function uploadOf(metadata: Endpoint["metadata"]): Upload | undefined {
  const maxSize = Number(metadata?.[UPLOAD_MAX_SIZE]);
  const field = metadata?.[HTTP_BODY];
  return maxSize > 0 && field !== undefined ? { field, maxSize } : undefined;
}

/** The key in an endpoint's metadata whose value is `true` if no gateway may expose the endpoint. */
export const MESH_ONLY = "muon_mesh_only";
