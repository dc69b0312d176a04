/**
 * Values as texts that sort as the values do, for servers whose indexes have one type.
 *
 * @module
 */

import { toHex } from "../../runtime/util/bytes.ts";
import type { DbValue } from "./db.ts";

const bits = new DataView(new ArrayBuffer(8));

/** Returns a text whose UTF-8 sorts as a value does: nothing for `null`, `n` and 16 hex digits, or `s` and the text. */
export function sortableText(value: DbValue): string {
  if (value === null) return "";
  if (typeof value === "string") return `s${value}`;
  bits.setFloat64(0, value < 0 ? value : Math.abs(value));
  const bytes = new Uint8Array(bits.buffer);
  return `n${toHex(bytes.map((byte, at) => value < 0 ? ~byte : at === 0 ? byte | 0x80 : byte))}`;
}
