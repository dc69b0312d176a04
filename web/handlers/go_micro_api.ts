/**
 * Go Micro's handler `api`: a service gets the whole HTTP request as `api.Request`, and returns an `api.Response`.
 * Source: go-micro 1.18, `api/handler/api/util.go`.
 *
 * @module
 */

import { charsetOf, readUrlEncodedFields } from "../rest/fields.ts";
import { fieldTextOf } from "../rest/field_value.ts";
import { JSON_CODEC } from "../rest/json.ts";
import type { BareAnswer } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";
import type { GatewayHandler } from "../routing/handler.ts";
import { goMicroTargetOf } from "./go_micro_paths.ts";
import { bodyText, forwardableHeadersOf, type GoMicroPairs, goMicroPairsOf } from "./go_micro_request.ts";

/** Go Micro's `api.Response`, which the service returns. */
interface ApiResponse {
  readonly statusCode?: number;
  readonly header?: GoMicroPairs;
  readonly body?: string;
}

/** Passes each request as a Go Micro `api.Request` to the exposed method that its path names. */
export function seedApi(namespace: string): GatewayHandler {
  return async ({ request, path, routes, limits, query, body, call }) => {
    const { service, endpoint } = goMicroTargetOf(path, namespace);
    const method = routes.find(service, endpoint);
    if (method === undefined) return undefined;
    const requestBody = await body();
    const isForm = /^application\/x-www-form-urlencoded/i.test(requestBody.contentType ?? "");
    const form = isForm
      ? readUrlEncodedFields(requestBody.bytes, { ...limits, charset: charsetOf(requestBody.contentType) })
      : [];
    const response = await call(method, {
      method: request.method,
      path,
      header: goMicroPairsOf(
        forwardableHeadersOf(request, ["authorization", "x-api-key", "content-encoding"]),
      ),
      get: goMicroPairsOf(query()),
      post: goMicroPairsOf(form.map(([name, value]) => [name, fieldTextOf(value, name)])),
      body: isForm ? "" : bodyText(requestBody),
      url: request.path ?? pathOfUrl(request.url),
    });
    const isValue = response.status === 200 && response.body !== null &&
      !(response.body instanceof ReadableStream);
    return isValue ? responseOf(response) : response;
  };
}

function responseOf({ body, headers, cookies = [] }: BareAnswer): BareAnswer {
  const bytes = typeof body === "string" ? utf8(body) : body as Uint8Array;
  const { statusCode, header = {}, body: text = "" } = JSON_CODEC.decode(bytes) as ApiResponse;
  const headerEntries = Object.entries(header).map(([name, { key = name, values = [] }]) =>
    [key.toLowerCase(), values] as const
  );
  const serviceHeaders = headerEntries.filter(([name]) => name !== "set-cookie").map((
    [name, values],
  ) => [name, values.join(", ")]);
  const status = statusCode === undefined || statusCode === 0 ? 200 : statusCode;
  return {
    status,
    headers: { ...headers, ...Object.fromEntries(serviceHeaders) },
    cookies: [...cookies, ...headerEntries.flatMap(([name, values]) => name === "set-cookie" ? values : [])],
    body: status === 204 || status === 304 ? null : utf8(text),
  };
}
