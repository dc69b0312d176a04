/**
 * Writes values as literals in MySQL statements. The values are encoded instead of escaped, so that no SQL mode or
 * character set can change them.
 *
 * @module
 */

import { toBase64, toHex, utf8 } from "../../../runtime/base/util/bytes.ts";

/**
 * Size from which bytes are sent as Base64 instead of hex, because Base64 is shorter. Smaller values use hex, because
 * MySQL uses an index only for comparisons with hex literals.
 */
const MIN_BASE64_BYTES = 4_096;

/** Returns a value as an SQL literal. A string is encoded as its UTF-8 bytes, so it is compared byte by byte. */
export function literal(value: string | number | Uint8Array | null | undefined): string {
  if (value === null || value === undefined) return "NULL";
  if (typeof value === "number") return String(value);
  const bytes = typeof value === "string" ? utf8(value) : value;
  return bytes.length < MIN_BASE64_BYTES ? `X'${toHex(bytes)}'` : `FROM_BASE64('${toBase64(bytes)}')`;
}

/** SQL for the time at which the statement began, in µs since the epoch. It does not depend on the time zone. */
export const MYSQL_NOW_MICROS = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
