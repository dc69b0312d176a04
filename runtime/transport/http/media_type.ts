/**
 * The content types of Connect and gRPC-Web.
 *
 * @module
 */

import { codecName, contentTypeOfCodec } from "../internal/header_values.ts";
import { CONNECT_STREAM, GRPC_WEB, type StreamProtocol } from "./stream_protocol.ts";

/** A parsed `Content-Type` header. */
export interface MediaType {
  /** The header in lower case, without parameters. */
  readonly name: string;
  /** muon's content type of a message, such as `application/json`. */
  readonly contentType: string;
  /** The streaming protocol whose envelopes frame the messages; `undefined` if the body is a single message. */
  readonly protocol: StreamProtocol | undefined;
  /** Whether the body is base64, as in `application/grpc-web-text`. */
  readonly base64: boolean;
}

/**
 * Parses a `Content-Type` header. Returns `undefined` if the charset is not UTF-8.
 *
 * @example
 * ```ts
 * mediaType("application/connect+proto")?.contentType; // "application/protobuf"
 * ```
 */
export function mediaType(header: string): MediaType | undefined {
  const charset = /;\s*charset\s*=\s*"?([^";\s]*)/i.exec(header)?.[1];
  if (charset !== undefined && !/^utf-?8$/i.test(charset)) return undefined;
  const name = header.split(";", 1)[0]!.trim().toLowerCase();
  const grpcWebMatch = /^application\/grpc-web(-text)?(?:\+(.+))?$/.exec(name);
  if (grpcWebMatch !== null) {
    return {
      name,
      contentType: contentTypeOfCodec(grpcWebMatch[2] ?? "proto"),
      protocol: GRPC_WEB,
      base64: grpcWebMatch[1] !== undefined,
    };
  }
  const [, stream, codec] = /^application\/(connect\+)?(.+)$/.exec(name) ?? [];
  return {
    name,
    contentType: codec === undefined ? name : contentTypeOfCodec(codec),
    protocol: stream === undefined ? undefined : CONNECT_STREAM,
    base64: false,
  };
}

/**
 * Returns Connect's content type for a body that is a single message. For protobuf, it differs from muon's content
 * type.
 */
export function plainType(contentType: string): string {
  const codec = codecName(contentType);
  return codec === undefined ? contentType : `application/${codec}`;
}

/** Returns the content type for messages in envelopes, or `undefined` if the protocol has none. */
export function envelopedType(contentType: string, protocol: StreamProtocol): string | undefined {
  const codec = codecName(contentType);
  return codec === undefined ? undefined : protocol.typePrefix + codec;
}
