/**
 * Header values that Connect and gRPC write in the same way: metadata, and the names of codecs.
 *
 * @module
 */

import { isValue } from "../../base/model/metadata.ts";
import { fromBase64, text, toBase64, utf8 } from "../../base/util/bytes.ts";

const APPLICATION_PREFIX = "application/";
const PROTOBUF_CONTENT_TYPE = "application/protobuf";

/** Returns muon's content type for the name of a codec in Connect and gRPC, such as `json` or `proto`. */
export function contentTypeOfCodec(name: string): string {
  return name === "proto" ? PROTOBUF_CONTENT_TYPE : APPLICATION_PREFIX + name;
}

/** Returns the name of a content type's codec in Connect and gRPC, or `undefined` if it has none. */
export function codecName(contentType: string): string | undefined {
  if (contentType === PROTOBUF_CONTENT_TYPE) return "proto";
  return contentType.startsWith(APPLICATION_PREFIX)
    ? contentType.slice(APPLICATION_PREFIX.length)
    : undefined;
}

/** Matches header values that no proxy or runtime changes. */
const SAFE_HEADER_VALUE = /^(?:[\x21-\x7e](?:[\x20-\x7e]*[\x21-\x7e])?)?$/;
const ENCODED_WORD = /^=\?utf-8\?b\?([A-Za-z0-9+/=]*)\?=$/i;

/**
 * Encodes a metadata value for a header. Only ASCII is safe there. A value with other characters, or with white space
 * at its start or end, becomes one encoded word of RFC 2047. The limit of 75 characters for such words is ignored.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc2047#section-4.1 | RFC 2047 §4.1}, the "B" encoding.
 *
 * @example
 * ```ts
 * encodeValue("acme"); // "acme"
 * encodeValue("grüß dich"); // "=?UTF-8?B?Z3LDvMOfIGRpY2g=?="
 * ```
 */
export function encodeValue(value: string): string {
  return SAFE_HEADER_VALUE.test(value) && !ENCODED_WORD.test(value)
    ? value
    : `=?UTF-8?B?${toBase64(utf8(value))}?=`;
}

/**
 * Decodes a header value. Returns it unchanged if it is not an encoded word, or if the result is not valid metadata.
 */
export function decodeValue(value: string): string {
  const encodedWordMatch = value.startsWith("=?") ? ENCODED_WORD.exec(value) : null;
  if (encodedWordMatch === null) return value;
  try {
    const decodedText = text(fromBase64(encodedWordMatch[1]!));
    return isValue(decodedText) ? decodedText : value;
  } catch {
    return value;
  }
}
