/**
 * Values in statements for MySQL. They are encoded, not escaped, so that no SQL mode or character set changes them.
 *
 * @module
 */

import { toBase64, toHex, utf8 } from "../util/bytes.ts";

/** Size from which bytes are sent as Base64, which is shorter. An index serves only comparisons with hex. */
const LARGE = 4_096;

/** Returns a value as SQL. A text becomes its UTF-8, and is compared byte by byte. */
export function literal(value: string | number | Uint8Array | null | undefined): string {
  if (value === null || value === undefined) return "NULL";
  if (typeof value === "number") return String(value);
  const bytes = typeof value === "string" ? utf8(value) : value;
  return bytes.length < LARGE ? `X'${toHex(bytes)}'` : `FROM_BASE64('${toBase64(bytes)}')`;
}

/** The time at which a statement began, in µs since the epoch, whatever the time zone. */
export const NOW = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
