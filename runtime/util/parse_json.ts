/**
 * `JSON.parse` without a fault of V8. Once a process has had an object with a backslash in a key, V8 may read a key with an
 * escape, such as `"\n"`, as that other key.
 *
 * @module
 */

/** A reviver of `JSON.parse`. Its third argument has the source of a number. */
export type Reviver = (key: string, value: unknown, context?: unknown) => unknown;

/** The last escape of a key, and the end of that key. */
const ESCAPE_IN_KEY = /\\.[^"\\]*"\s*:/;
const ESCAPE_OR_PERCENT = /\\u.{4}|\\.|%/g;

/**
 * Parses JSON, whose keys arrive as they were written.
 *
 * @param reviver Must change only numbers.
 * @throws {SyntaxError} If the text is not JSON.
 */
export function parseJson(text: string, reviver?: Reviver): unknown {
  const value: unknown = JSON.parse(text, reviver);
  if (!text.includes("\\") || !ESCAPE_IN_KEY.test(text)) return value;
  // The text is valid. Parse it again with each escape as `%` and a number, in which V8 sees no escape.
  const plain = text.replace(ESCAPE_OR_PERCENT, (escape) => `%${JSON.parse(`"${escape}"`).charCodeAt(0)};`);
  return restored(JSON.parse(plain, reviver));
}

function restored(value: unknown): unknown {
  if (typeof value === "string") {
    return value.replace(/%(\d+);/g, (_, code: string) => String.fromCharCode(Number(code)));
  }
  if (Array.isArray(value)) return value.map(restored);
  // The result of `JSON.rawJSON` has no prototype.
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) === null) return value;
  return Object.fromEntries(Object.entries(value).map(restored) as [string, unknown][]);
}
