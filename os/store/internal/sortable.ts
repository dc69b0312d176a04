/**
 * Encodes values as strings that sort as the values do, for servers whose indexes have only one type.
 *
 * @module
 */

import { toHex } from "../../../runtime/base/util/bytes.ts";
import type { DbValue } from "../db.ts";

const floatBits = new DataView(new ArrayBuffer(8));

/**
 * Returns a string whose UTF-8 bytes sort as the value does: "" for `null`, `n` and 16 hex digits for a number, or `s`
 * and the text for a string.
 */
export function sortableText(value: DbValue): string {
  if (value === null) return "";
  if (typeof value === "string") return `s${value}`;
  floatBits.setFloat64(0, value < 0 ? value : Math.abs(value));
  const bytes = new Uint8Array(floatBits.buffer);
  return `n${toHex(bytes.map((byte, index) => value < 0 ? ~byte : index === 0 ? byte | 0x80 : byte))}`;
}
