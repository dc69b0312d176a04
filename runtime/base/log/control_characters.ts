/**
 * Keeps the characters out of JSON text that would control a terminal.
 *
 * @module
 */

/** Escapes the non-ASCII control characters in JSON text. JSON leaves them unescaped, and a terminal would act on them. */
export function escapeControlCharacters(text: string): string {
  return text.replaceAll(
    /[\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
