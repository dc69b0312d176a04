/**
 * Reads the names and values of a query or a form. Unlike `URLSearchParams`, the parser stops at a limit, and returns
 * bytes that are not valid text as bytes instead of replacing them. Source:
 * {@link https://url.spec.whatwg.org/#urlencoded-parsing | URL, application/x-www-form-urlencoded}.
 *
 * @module
 */

import { looseText } from "../../runtime/base/util/bytes.ts";
import { fieldLimitError, unsupportedMediaError } from "./errors.ts";

/** Bytes as they were sent: a part of a multipart form, a whole body, or a value that is not valid text. */
export interface RawContent {
  /** The bytes. */
  readonly bytes: Uint8Array;
  /** The name of the uploaded file; `undefined` if the bytes were not sent as a file. */
  readonly filename?: string | undefined;
  /** The content type of the bytes, if one was sent. */
  readonly type?: string | undefined;
}

/** A name in a query or a form, and one of its values. */
export type FormField = readonly [name: string, value: string | RawContent];

/** Decodes bytes as text. Returns `undefined` if they are not valid in the charset. */
export type TextReader = (bytes: Uint8Array) => string | undefined;

/** The name of a hidden form field that browsers fill with the charset of the form. */
export const CHARSET_FIELD = "_charset_";

const NAMED_CHARSET = /(?:^|&)_charset_=([\w-]+)(?:&|$)/;
const CHARSET_PATTERN = /;\s*charset\s*=\s*"?([^";\s]+)/i;
const NEEDS_DECODING = /[%+\x80-\xff]/;
const UTF8 = readerOf("utf-8");
const [PERCENT, PLUS, SPACE] = [0x25, 0x2b, 0x20];

/**
 * Returns the text decoder for the charset of a content type, or for UTF-8 if the type names no charset.
 *
 * @throws {MuonError} If the charset is not known.
 */
export function textReader(contentType: string | null | undefined): TextReader {
  return charsetReader(charsetOf(contentType));
}

/** Returns the charset that a content type names. */
export function charsetOf(contentType: string | null | undefined): string | undefined {
  return CHARSET_PATTERN.exec(contentType ?? "")?.[1];
}

function charsetReader(charset: string | undefined): TextReader {
  if (charset === undefined) return UTF8;
  try {
    return readerOf(charset);
  } catch {
    throw unsupportedMediaError(
      `the charset ${JSON.stringify(charset.slice(0, 40))} is not read here: send UTF-8`,
    );
  }
}

function readerOf(charset: string): TextReader {
  const decoder = new TextDecoder(charset, { fatal: true, ignoreBOM: true });
  return (bytes) => {
    try {
      return decoder.decode(bytes);
    } catch {
      return undefined;
    }
  };
}

/**
 * Returns the fields of a query or a form.
 *
 * @param encoded The URL-encoded bytes, or a string with one character for each byte.
 * @param options `charset` defaults to the value of the field {@link CHARSET_FIELD}, and otherwise to UTF-8.
 * @throws {MuonError} `resource_exhausted` if there are more than `maxFields` fields.
 */
export function readUrlEncodedFields(
  encoded: string | Uint8Array,
  { maxFields, charset }: { readonly maxFields: number; readonly charset?: string | undefined },
): FormField[] {
  const text = typeof encoded === "string" ? encoded : binaryStringOf(encoded);
  const decodeText = charsetReader(charset ?? NAMED_CHARSET.exec(text)?.[1]);
  const fields: FormField[] = [];
  // Scan with `indexOf`: `split` would allocate all pairs before the limit is checked, and `matchAll` is slow.
  for (let start = 0; start < text.length;) {
    const end = text.indexOf("&", start);
    const pair = text.slice(start, end < 0 ? text.length : end);
    start += pair.length + 1;
    if (pair === "") continue;
    if (fields.length === maxFields) throw fieldLimitError("maxFields", maxFields);
    const equalsAt = pair.indexOf("=");
    const name = percentDecode(equalsAt < 0 ? pair : pair.slice(0, equalsAt), decodeText);
    fields.push([lossyTextOf(name), equalsAt < 0 ? "" : percentDecode(pair.slice(equalsAt + 1), decodeText)]);
  }
  return fields;
}

/** Returns a value as text. Invalid bytes are replaced with U+FFFD. */
export function lossyTextOf(value: string | RawContent): string {
  return typeof value === "string" ? value : looseText(value.bytes);
}

/** Converts bytes to a string with one character for each byte. */
export function binaryStringOf(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; at += 8_192) {
    text += String.fromCharCode.apply(null, bytes.subarray(at, at + 8_192) as unknown as number[]);
  }
  return text;
}

/** Percent-decodes a name or a value. A `%` that does not begin a valid escape stays unchanged, as in browsers. */
function percentDecode(text: string, decodeText: TextReader): string | RawContent {
  if (!NEEDS_DECODING.test(text)) return text;
  const buffer = new Uint8Array(text.length);
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const codeUnit = text.charCodeAt(at);
    const escapedByte = codeUnit === PERCENT ? 16 * hexDigitAt(text, at + 1) + hexDigitAt(text, at + 2) : NaN;
    if (escapedByte >= 0) at += 2;
    buffer[length++] = escapedByte >= 0 ? escapedByte : codeUnit === PLUS ? SPACE : codeUnit;
  }
  const bytes = buffer.subarray(0, length);
  return decodeText(bytes) ?? { bytes };
}

function hexDigitAt(text: string, at: number): number {
  return Number.parseInt(text.charAt(at), 16);
}
