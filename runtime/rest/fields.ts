/**
 * Reads the names and values of a query or a form. Unlike `URLSearchParams`, it stops at a limit, and tells when bytes
 * are no text instead of replacing them.
 * Source: {@link https://url.spec.whatwg.org/#urlencoded-parsing | URL, application/x-www-form-urlencoded}.
 *
 * @module
 */

import { looseText } from "../util/bytes.ts";
import { overLimit, unsupported } from "./errors.ts";

/** Bytes as they were sent: a part of a multipart form, a whole body, or a value that is no valid text. */
export interface Content {
  /** The bytes. */
  readonly bytes: Uint8Array;
  /** Name of the file; `undefined` if they are no file. */
  readonly filename?: string | undefined;
  /** Their content type, if they have one. */
  readonly type?: string | undefined;
}

/** A name and one of its values. */
export type Field = readonly [name: string, value: string | Content];

/** Turns bytes into text. Returns `undefined` if they are none. */
export type TextReader = (bytes: Uint8Array) => string | undefined;

/** A hidden field of this name gets from browsers the charset of its form. */
export const CHARSET_FIELD = "_charset_";

const NAMED_CHARSET = /(?:^|&)_charset_=([\w-]+)(?:&|$)/;
const CHARSET = /;\s*charset\s*=\s*"?([^";\s]+)/i;
const NEEDS_DECODING = /[%+\x80-\xff]/;
const UTF8 = readerOf("utf-8");
const [PERCENT, PLUS, SPACE] = [0x25, 0x2b, 0x20];

/**
 * Returns the reader for the charset of a content type; UTF-8 if it names none.
 *
 * @throws {MuonError} If the charset is not known.
 */
export function textReader(contentType: string | null | undefined): TextReader {
  return charsetReader(charsetOf(contentType));
}

/** Returns the charset that a content type names. */
export function charsetOf(contentType: string | null | undefined): string | undefined {
  return CHARSET.exec(contentType ?? "")?.[1];
}

function charsetReader(charset: string | undefined): TextReader {
  if (charset === undefined) return UTF8;
  try {
    return readerOf(charset);
  } catch {
    throw unsupported(`the charset ${JSON.stringify(charset.slice(0, 40))} is not read here: send UTF-8`);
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
 * @param encoded The bytes, or a text with one character for each of them.
 * @param options `charset`: by default that of {@link CHARSET_FIELD}, else UTF-8.
 * @throws {MuonError} `resource_exhausted` if there are more than `maxFields`.
 */
export function readFields(
  encoded: string | Uint8Array,
  { maxFields, charset }: { readonly maxFields: number; readonly charset?: string | undefined },
): Field[] {
  const text = typeof encoded === "string" ? encoded : byteText(encoded);
  const read = charsetReader(charset ?? NAMED_CHARSET.exec(text)?.[1]);
  const fields: Field[] = [];
  // `split` would allocate before the limit is checked, and `matchAll` is slow.
  for (let start = 0; start < text.length;) {
    const end = text.indexOf("&", start);
    const pair = text.slice(start, end < 0 ? text.length : end);
    start += pair.length + 1;
    if (pair === "") continue;
    if (fields.length === maxFields) throw overLimit("maxFields", maxFields);
    const mark = pair.indexOf("=");
    const name = decoded(mark < 0 ? pair : pair.slice(0, mark), read);
    fields.push([looseTextOf(name), mark < 0 ? "" : decoded(pair.slice(mark + 1), read)]);
  }
  return fields;
}

/** Returns a value as text, with U+FFFD for bytes that are none. */
export function looseTextOf(value: string | Content): string {
  return typeof value === "string" ? value : looseText(value.bytes);
}

/** Returns a text with one character for each byte. */
export function byteText(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; at += 8_192) {
    text += String.fromCharCode.apply(null, bytes.subarray(at, at + 8_192) as unknown as number[]);
  }
  return text;
}

/** A `%` that begins no escape stays, as in browsers. */
function decoded(text: string, read: TextReader): string | Content {
  if (!NEEDS_DECODING.test(text)) return text;
  const room = new Uint8Array(text.length);
  let length = 0;
  for (let at = 0; at < text.length; at++) {
    const unit = text.charCodeAt(at);
    const escaped = unit === PERCENT ? 16 * digit(text, at + 1) + digit(text, at + 2) : NaN;
    if (escaped >= 0) at += 2;
    room[length++] = escaped >= 0 ? escaped : unit === PLUS ? SPACE : unit;
  }
  const bytes = room.subarray(0, length);
  return read(bytes) ?? { bytes };
}

function digit(text: string, at: number): number {
  return Number.parseInt(text.charAt(at), 16);
}
