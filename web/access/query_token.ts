/**
 * Reads a token from the query, for a WebSocket or an `EventSource`, on which browsers cannot set headers. Source:
 * {@link https://www.rfc-editor.org/rfc/rfc6750#section-2.3 | RFC 6750 §2.3}.
 *
 * @module
 */

import { Shape } from "../../runtime/base/schema/json_shape.ts";
import type { BareRequest, RequestHead } from "../../runtime/base/http/host.ts";
import { pathOfUrl } from "../../runtime/base/http/request_path.ts";
import type { ExposedMethod } from "../routing/routes.ts";

const TOKEN_PARAMETER = "access_token";

/**
 * Moves `?access_token=` of a WebSocket request into the `authorization` header. The request stays unchanged if a
 * header already has credentials, or if the method's input has a field of that name.
 */
export function headWithQueryToken(head: RequestHead, target: ExposedMethod | undefined): RequestHead {
  const queryAt = head.path.indexOf("?");
  if (queryAt < 0 || (head.header("authorization") ?? head.header("x-api-key")) !== null) return head;
  if (target !== undefined && Shape.of(target.input).field(TOKEN_PARAMETER) !== undefined) return head;
  const query = head.path.slice(queryAt + 1);
  const token = new URLSearchParams(query).get(TOKEN_PARAMETER);
  if (token === null) return head;
  // Restore "+", which a key may contain and the query decodes as a space. Replace the characters that a header cannot
  // carry: a token with them is invalid anyway.
  const authorization = `Bearer ${token.replaceAll(" ", "+").replaceAll(/[^!-~]/g, "?")}`;
  const remainingQuery = query.split("&").filter((pair) => !new URLSearchParams(pair).has(TOKEN_PARAMETER))
    .join("&");
  return {
    method: head.method,
    path: head.path.slice(0, remainingQuery === "" ? queryAt : queryAt + 1) + remainingQuery,
    header: (name) => name === "authorization" ? authorization : head.header(name),
    ...head.forEach && {
      forEach(callback) {
        head.forEach!(callback);
        callback(authorization, "authorization");
      },
    },
  };
}

/** Like {@link headWithQueryToken}, for an ordinary HTTP request. */
export function requestWithQueryToken(request: BareRequest, target: ExposedMethod | undefined): BareRequest {
  const { method, url } = request;
  const originalHead = headOf(request);
  const head = headWithQueryToken(originalHead, target);
  if (head === originalHead) return request;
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

/** Returns the method, the path and the headers of a request. */
export function headOf({ method, url, path = pathOfUrl(url), headers }: BareRequest): RequestHead {
  return {
    method,
    path,
    header: (name) => headers.get(name),
    forEach: (callback) => headers.forEach(callback),
  };
}
