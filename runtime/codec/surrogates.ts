/**
 * Makes the texts in JSON the same as in CBOR, whose UTF-8 has no lone surrogates.
 *
 * @module
 */

const ESCAPED_SURROGATE_PATTERN = /\\u[dD][89a-fA-F]/;
/**
 * Matches an escaped surrogate pair, an escaped lone surrogate, or an escaped backslash. The backslash is matched so
 * that the text after it is not mistaken for an escape.
 */
const ESCAPE_PATTERN =
  /\\(?:u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|u[dD][89a-fA-F][\da-fA-F]{2}|\\)/g;

/** Replaces the escapes of lone surrogates in JSON with U+FFFD. */
export function withoutLoneSurrogates(json: string): string {
  if (!json.includes("\\u") || !ESCAPED_SURROGATE_PATTERN.test(json)) return json;
  return json.replace(ESCAPE_PATTERN, (escape) => escape.length === 6 ? "\ufffd" : escape);
}
