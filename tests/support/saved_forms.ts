/**
 * A text as editors and shells save it.
 *
 * @module
 */

import { Buffer } from "node:buffer";

/** Returns the bytes of a text in each encoding and with each line ending that a config file may have, by name. */
export function savedForms(text: string): ReadonlyMap<string, Uint8Array> {
  const windows = text.replaceAll("\n", "\r\n");
  return new Map([
    ["UTF-8", Buffer.from(text)],
    ["UTF-8 with CR", Buffer.from(text.replaceAll("\n", "\r"))],
    ["UTF-8 with a BOM", Buffer.from(`\ufeff${windows}`)],
    ["UTF-16", Buffer.from(windows, "utf16le")],
    ["UTF-16 with a BOM", Buffer.from(`\ufeff${windows}`, "utf16le")],
    ["UTF-16, big-endian", Buffer.from(`\ufeff${text}`, "utf16le").swap16()],
  ]);
}
