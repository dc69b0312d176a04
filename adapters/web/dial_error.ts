/**
 * Errors of WebSockets that could not be opened. Nothing was processed, so the call can be retried on another node.
 *
 * @module
 */

import { MuonError } from "../../runtime/base/model/errors.ts";
import { isOutOfFiles, RAISE_FILE_LIMIT } from "../../runtime/base/system/system_error.ts";

/** No server responded, or the connection broke during the upgrade. */
export function noConnection(url: string, cause: unknown): MuonError {
  const why = reason(cause);
  return new MuonError("unavailable", `cannot connect to ${url}: ${why}`, {
    id: "muon.platform",
    where: { address: addressOf(url) },
    notProcessed: true,
    cause,
  });
}

/** The server does not support this subprotocol. */
export function noSubprotocol(url: string, protocol: string, cause?: unknown): MuonError {
  return new MuonError("unimplemented", `${url} does not agree on the WebSocket subprotocol ${protocol}`, {
    id: "muon.platform",
    where: { address: addressOf(url) },
    notProcessed: true,
    cause,
  });
}

/** The server refused the upgrade request. */
export function badAnswer(
  url: string,
  answer: { readonly protocol: string; readonly status: number; readonly body: string },
): MuonError {
  const { protocol, status, body } = answer;
  const said = body === "" ? "" : `: ${body.slice(0, 500)}`;
  // 400 and 404 mean that the server does not serve this protocol. Other errors, such as 503, may be temporary.
  return new MuonError(
    status === 400 || status === 404 ? "unimplemented" : "unavailable",
    `${url} does not open a WebSocket${
      protocol && ` with the subprotocol ${protocol}`
    }, it responded with HTTP ${status}${said}`,
    { id: "muon.platform", where: { address: addressOf(url) }, notProcessed: true },
  );
}

function reason(cause: unknown): string {
  const { code, message } = cause as { code?: string; message?: string };
  if (code === "ECONNREFUSED") return "connection refused";
  if (isOutOfFiles(cause)) return `${message}; ${RAISE_FILE_LIMIT}`;
  // If a host name has several addresses, Node throws an AggregateError with an empty message.
  if (cause instanceof AggregateError) return [...new Set(cause.errors.map(reason))].join(", ");
  return message || code || String(cause);
}

function addressOf(url: string): string {
  const { hostname, port, protocol } = new URL(url);
  return `${hostname}:${port || (protocol === "wss:" ? "443" : "80")}`;
}
