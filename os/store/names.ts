/**
 * Validates the names of buckets, tables and locks, and their keys.
 *
 * @module
 */

import { valueText, withReason } from "../../runtime/base/model/errors.ts";
import { utf8 } from "../../runtime/base/util/bytes.ts";

/** Whether a value is a valid name for a bucket, table or lock. A name has no `/`, which separates it from a key. */
export function isName(name: unknown): name is string {
  return typeof name === "string" && /^[\w.-]{1,128}$/.test(name);
}

/**
 * Whether a value is a valid key. A lone surrogate is refused: it has no UTF-8 encoding, so two such keys could
 * collide.
 */
export function isKey(key: unknown): key is string {
  // deno-lint-ignore no-control-regex
  if (typeof key !== "string" || key === "" || /[\0-\x1f\x7f\p{Cs}\u{10ffff}]/u.test(key)) return false;
  // Skip encoding a short key, because UTF-8 needs at most 3 bytes for each UTF-16 code unit.
  return key.length <= 170 || utf8(key).length <= 512;
}

/** Whether a value is a valid name for a searchable field of a table. Such a name is safe to use in SQL. */
export function isFieldName(name: unknown): name is string {
  return typeof name === "string" && /^\w{1,64}$/.test(name);
}

/** Parses the name of a list's index, such as `tags[]`, and returns the field. Returns `undefined` for any other value. */
export function listFieldOf(index: unknown): string | undefined {
  const field = typeof index === "string" && index.endsWith("[]") ? index.slice(0, -2) : undefined;
  return isFieldName(field) ? field : undefined;
}

/** @throws {TypeError} If the name is invalid. */
export function checkName(kind: "bucket" | "table" | "lock" | "config", name: string): void {
  if (isName(name)) return;
  throw new TypeError(
    `The name of a ${kind} must be 1 to 128 letters, digits, ".", "-" or "_": current value is ${
      valueText(name)
    }`,
  );
}

/**
 * Validates a key, and returns the full key `name/key`.
 *
 * @throws {TypeError} If the key is invalid. If it is a string, the caller of a handler gets `invalid_argument`.
 */
export function fullKeyOf(name: string, key: string): string {
  if (isKey(key)) return `${name}/${key}`;
  const error = new TypeError(
    `A key must be a text of 1 to 512 bytes without control characters: current value is ${valueText(key)}`,
  );
  // Blame the caller's input only for a string. A key of any other type is a bug in the program.
  throw withReason(error, typeof key === "string" ? "invalid_key" : undefined);
}
