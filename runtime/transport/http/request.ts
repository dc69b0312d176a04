/**
 * Builds the HTTP requests of calls.
 *
 * @module
 */

import { gzip } from "../../base/util/compression.ts";
import { formatTimeout } from "../internal/grpc_wire.ts";
import type { RequestHeader } from "../transport.ts";
import { COMPRESSED, envelope } from "./envelope.ts";
import { writeMetadata } from "./headers.ts";
import { envelopedType, plainType } from "./media_type.ts";
import { queryOfInput } from "./query.ts";
import { GRPC_WEB, type StreamProtocol } from "./stream_protocol.ts";

/** What a client knows about a server. */
export interface KnownServer {
  /** Whether the server is muon, which accepts more than the Connect protocol defines. */
  readonly isMuon: boolean;
  /** The server's protocol for messages in envelopes. With gRPC-Web, all messages are in envelopes. */
  readonly protocol: StreamProtocol;
}

/** An HTTP request to the path of an endpoint. */
export interface HttpRequest {
  /** The request headers. */
  readonly headers: Record<string, string>;
  /** The query string, including `?`. @default {none} */
  readonly query?: string;
  /** The body of a POST request; `null` for GET. */
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null;
}

/** Longest query of a GET request, in characters. Proxies commonly accept request lines of 8 KiB. */
const MAX_QUERY_LENGTH = 7_000;

/** Returns the request for a call with one input. */
export async function singleRequest(
  head: RequestHeader,
  { input, server, enveloped }: {
    readonly input: Uint8Array;
    readonly server: KnownServer;
    readonly enveloped: boolean;
  },
): Promise<HttpRequest> {
  const isCompressed = head.compression === "gzip";
  const body = isCompressed ? await gzip(input) : input;
  if (enveloped) {
    return { headers: envelopeHeaders(head, server), body: envelope(body, isCompressed ? COMPRESSED : 0) };
  }
  const headers = commonHeaders(head, server, head.timeout);
  headers["accept-encoding"] = head.compression ?? "identity";
  if (head.idempotentOnly === true && body.length <= MAX_QUERY_LENGTH) {
    const query = queryOfInput({ contentType: head.contentType, body, compressed: isCompressed });
    if (query !== undefined && query.length <= MAX_QUERY_LENGTH) return { headers, query, body: null };
  }
  headers["content-type"] = plainType(head.contentType);
  if (isCompressed) headers["content-encoding"] = "gzip";
  return { headers, body };
}

/** Returns the headers of a request whose messages are in envelopes. */
export function envelopeHeaders(head: RequestHeader, server: KnownServer): Record<string, string> {
  const { protocol, isMuon } = server;
  // Send other servers the timeout only if it is meant for the whole call. In Connect and gRPC-Web, a timeout limits
  // the whole stream, while muon's limits only the wait for the first message.
  const sendsTimeout = isMuon || head.totalTimeout === true || hasOneOutput(head, server);
  const headers = commonHeaders(head, server, sendsTimeout ? head.timeout : 0);
  headers["content-type"] = envelopedType(head.contentType, protocol)!;
  headers["accept-encoding"] = "identity";
  if (head.compression !== undefined) {
    headers[protocol.encodingHeader] = headers[protocol.acceptEncodingHeader] = head.compression;
  }
  return headers;
}

/**
 * Whether a response in envelopes holds a single value. The response itself does not show this. If the endpoint's kind
 * is unknown, the likelier case is assumed: Connect uses envelopes only for streams, and gRPC-Web uses them for all
 * calls.
 */
export function hasOneOutput({ kind }: RequestHeader, { isMuon, protocol }: KnownServer): boolean {
  return !isMuon && (kind === undefined ? protocol === GRPC_WEB : kind === "unary" || kind === "client");
}

function commonHeaders(
  { contentType, metadata }: RequestHeader,
  { protocol, isMuon }: KnownServer,
  timeout: number,
): Record<string, string> {
  const headers: Record<string, string> = {};
  if (protocol === GRPC_WEB) {
    headers["x-grpc-web"] = "1";
    if (timeout > 0) headers["grpc-timeout"] = formatTimeout(timeout);
  } else {
    headers["connect-protocol-version"] = "1";
    if (timeout > 0) headers["connect-timeout-ms"] = String(Math.min(Math.ceil(timeout), 9_999_999_999));
  }
  // A muon server may respond with one value or with a stream, so accept both. Other servers respond in the format of
  // the request.
  const streamContentType = isMuon ? envelopedType(contentType, protocol) : undefined;
  if (streamContentType !== undefined) headers.accept = `${plainType(contentType)}, ${streamContentType}`;
  if (metadata.size > 0) writeMetadata(metadata, headers);
  return headers;
}
