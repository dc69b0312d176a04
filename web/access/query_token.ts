/**
 * Tokens in the query, for a WebSocket or an `EventSource`, on which browsers cannot set headers.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc6750#section-2.3 | RFC 6750 §2.3}.
 *
 * @module
 */

import { Shape } from "../../runtime/model/schema/json_shape.ts";
import type { BareRequest, RequestHead } from "../../runtime/system/host.ts";
import { pathOfUrl } from "../../runtime/system/request_path.ts";
import type { ExposedMethod } from "../routing/routes.ts";

const NAME = "access_token";

/** Returns the request of a WebSocket with `?access_token=` as `authorization`, unless a header has credentials or the method has that field. */
export function headWithToken(head: RequestHead, target: ExposedMethod | undefined): RequestHead {
  const mark = head.path.indexOf("?");
  if (mark < 0 || (head.header("authorization") ?? head.header("x-api-key")) !== null) return head;
  if (target !== undefined && Shape.of(target.input).field(NAME) !== undefined) return head;
  const query = head.path.slice(mark + 1);
  const token = new URLSearchParams(query).get(NAME);
  if (token === null) return head;
  // A key may have "+". What no header can carry is no valid token either.
  const authorization = `Bearer ${token.replaceAll(" ", "+").replaceAll(/[^!-~]/g, "?")}`;
  const rest = query.split("&").filter((pair) => !new URLSearchParams(pair).has(NAME)).join("&");
  return {
    method: head.method,
    path: head.path.slice(0, rest === "" ? mark : mark + 1) + rest,
    header: (name) => name === "authorization" ? authorization : head.header(name),
    ...head.forEach && {
      forEach(told) {
        head.forEach!(told);
        told(authorization, "authorization");
      },
    },
  };
}

/** The same for a request over HTTP. */
export function requestWithToken(request: BareRequest, target: ExposedMethod | undefined): BareRequest {
  const { method, url } = request;
  const given = headOf(request);
  const head = headWithToken(given, target);
  if (head === given) return request;
  return {
    method,
    url: url.split("?", 1)[0] + head.path.replace(/^[^?]*/, ""),
    path: head.path,
    headers: { get: head.header, forEach: head.forEach! },
    body: request.body,
    signal: request.signal,
    bytes: () => request.bytes(),
  };
}

/** Returns the head of a request. */
export function headOf({ method, url, path = pathOfUrl(url), headers }: BareRequest): RequestHead {
  return { method, path, header: (name) => headers.get(name), forEach: (told) => headers.forEach(told) };
}
