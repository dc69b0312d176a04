/**
 * Represents binary keys and headers as text, for servers that treat them as bytes. Valid UTF-8 is unchanged, and other
 * bytes become `=?binary?B?BASE64?=`. Different bytes never have the same text.
 *
 * @module
 */

import { fromBase64, text as decodeUtf8, toBase64, utf8 } from "./bytes.ts";

const PREFIX = "=?binary?B?";
const SUFFIX = "?=";

/** Returns the text for the bytes of a key or a header. {@link bytesOfText} reverses it. */
export function textOfBytes(bytes: Uint8Array): string {
  return plainText(bytes) ?? PREFIX + toBase64(bytes) + SUFFIX;
}

/**
 * Returns the bytes of an event's key or header, as the publisher has written them.
 *
 * @example
 * ```ts
 * const customer = new DataView(bytesOfText(ctx.eventKey!).buffer).getBigInt64(0);
 * ```
 */
export function bytesOfText(text: string): Uint8Array {
  return encodedBytes(text) ?? utf8(text);
}

/**
 * Decodes bytes as UTF-8. Returns `undefined` if they are not valid UTF-8, or if the text would be mistaken for the
 * encoding of other bytes.
 */
function plainText(bytes: Uint8Array): string | undefined {
  try {
    const text = decodeUtf8(bytes);
    return encodedBytes(text) === undefined ? text : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the bytes for which {@link textOfBytes} writes this encoded text; `undefined` for any other text. */
function encodedBytes(text: string): Uint8Array | undefined {
  if (!text.startsWith(PREFIX) || !text.endsWith(SUFFIX)) return undefined;
  const base64 = text.slice(PREFIX.length, -SUFFIX.length);
  try {
    const bytes = fromBase64(base64);
    return toBase64(bytes) === base64 && plainText(bytes) === undefined ? bytes.slice() : undefined;
  } catch {
    return undefined;
  }
}
