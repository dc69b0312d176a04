/**
 * Reads the subprotocols with which the browser's typed client opens a WebSocket. `web/client/socket_protocol.ts` describes
 * them.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { METHOD_PREFIX, TYPED_SOCKET } from "../client/socket_protocol.ts";
import { TOKEN_PREFIX } from "../../runtime/base/http/token_subprotocol.ts";
import { type Cors, pageHeaders } from "../../runtime/base/http/cors.ts";
import type { BareHeaders, BareRequest, MessageSocket, ProxyAnswer } from "../../runtime/base/http/host.ts";
import { subprotocols } from "../../runtime/base/http/protocol_router.ts";
import type { ExposedMethod } from "../routing/routes.ts";
import { closeWithError, POLICY_VIOLATION } from "../access/socket_errors.ts";
import { wantsSocket } from "./sockets.ts";

/** The header in which a client offers subprotocols, and in which the server names its choice. */
export const SUBPROTOCOL_HEADER = "sec-websocket-protocol";

/** Whether a request is the typed client's request for a WebSocket. */
export function isTypedSocket(request: BareRequest): boolean {
  return wantsSocket(request) && offersTypedSocket(request.headers);
}

/** Whether the headers of a WebSocket's request ask for typed messages. */
export function offersTypedSocket(headers: Pick<BareHeaders, "get">): boolean {
  return subprotocols(headers.get(SUBPROTOCOL_HEADER)).includes(TYPED_SOCKET);
}

/** Returns headers in which the token has moved from the subprotocols to `authorization`; `undefined` if there is none. */
export function headersWithSocketToken(headers: BareHeaders): Headers | undefined {
  const token = offeredValue(headers, TOKEN_PREFIX);
  if (token === undefined) return undefined;
  const result = new Headers();
  headers.forEach((value, name) => name.startsWith(":") || result.append(name, value));
  result.set(SUBPROTOCOL_HEADER, subprotocols(headers.get(SUBPROTOCOL_HEADER)).join(", "));
  // Replace the characters that a header cannot carry, because the error that `Headers` would throw shows the token. A
  // token with such characters is invalid anyway.
  result.set("authorization", `Bearer ${token.replaceAll(/[^ -~]/g, "?")}`);
  return result;
}

/**
 * Checks that a path has led to the method that the client intends to call. A parameter's value can make the path match
 * the route of another method.
 *
 * @throws {MuonError} `invalid_argument`, if the client has named another method.
 */
export function checkIntendedMethod(
  headers: BareHeaders,
  { service, member, endpoint }: ExposedMethod,
): void {
  const intendedMethod = offeredValue(headers, METHOD_PREFIX) ?? "";
  if (intendedMethod === `${service}/${member}` || intendedMethod === `${service}/${endpoint}`) return;
  const detail = `this path is not that of ${
    JSON.stringify(intendedMethod.slice(0, 200))
  }: it leads to another method`;
  throw new MuonError("invalid_argument", detail, { id: "muon.api", notProcessed: true });
}

/**
 * Whether a refusal is sent through the socket instead of as an HTTP response. A page cannot read the response to a
 * failed handshake, and would mistake a refusal for an outage. A foreign page must not read the refusal, so it gets no
 * socket.
 */
export function isRefusedOverSocket(request: BareRequest, cors: Cors): boolean {
  return isTypedSocket(request) && cors.pageOf(request.method, pageHeaders(request)) !== "foreign";
}

/** Returns the response that opens a typed socket, and passes that socket to `opened`. */
export function typedSocketResponse(opened: (socket: MessageSocket) => void): ProxyAnswer {
  return { status: 101, headers: { [SUBPROTOCOL_HEADER]: TYPED_SOCKET }, body: null, opened };
}

/** Returns the response that opens a typed socket only to send an error, which is given as JSON. */
export function refusalOverSocket(error: string): ProxyAnswer {
  return typedSocketResponse((socket) => {
    socket.listen({ message() {}, drain() {}, close() {} });
    closeWithError(socket, error, POLICY_VIOLATION);
  });
}

function offeredValue(headers: BareHeaders, prefix: string): string | undefined {
  const offeredSubprotocols = headers.get(SUBPROTOCOL_HEADER)?.split(",").map((name) => name.trim());
  const encodedValue = offeredSubprotocols?.find((name) => name.startsWith(prefix))?.slice(prefix.length);
  try {
    return encodedValue && decodeURIComponent(encodedValue);
  } catch {
    return encodedValue;
  }
}
