/**
 * A text as editors and shells save it.
 *
 * @module
 */

import { Buffer } from "node:buffer";

/** Returns the bytes of a text with and without a byte order mark, and with each line ending, by name. */
export function savedForms(text: string): ReadonlyMap<string, Uint8Array> {
  const windows = text.replaceAll("\n", "\r\n");
  return new Map([
    ["UTF-8", Buffer.from(text)],
    ["UTF-8 with CR", Buffer.from(text.replaceAll("\n", "\r"))],
    ["UTF-8 with a BOM", Buffer.from(`\ufeff${windows}`)],
    ["UTF-8 with an empty last line", Buffer.from(`${windows}\r\n`)],
  ]);
}

/** Returns the bytes of a text in encodings that muon refuses, by name. The text needs a letter such as `é`. */
export function otherEncodings(text: string): ReadonlyMap<string, Uint8Array> {
  return new Map([
    ["Windows-1252", Buffer.from(text, "latin1")],
    ["UTF-16", Buffer.from(text, "utf16le")],
    ["UTF-16 with a BOM", Buffer.from(`\ufeff${text}`, "utf16le")],
    ["UTF-16, big-endian", Buffer.from(`\ufeff${text}`, "utf16le").swap16()],
  ]);
}
