/**
 * Splits a command line that was typed in a chat into words.
 *
 * @module
 */

import { wrongUse } from "../cli/command.ts";

/**
 * Splits a line at spaces. A quoted text stays one word if the quote begins the word or follows `key=`. A JSON value
 * stays one word without quotes. Within single quotes, `'\''` is an apostrophe, as in a shell.
 *
 * @throws {CommandError} If a quote or a bracket is not closed.
 *
 * @example
 * ```ts
 * wordsOf(`users find name="Ada L" tags:=["a", "b"]`); // ["users", "find", "name=Ada L", `tags:=["a", "b"]`]
 * ```
 */
export function wordsOf(line: string): readonly string[] {
  const words: string[] = [];
  let remainingText = line.trim();
  while (remainingText !== "") {
    const [key = ""] = /^[\w$.-]+:?=/.exec(remainingText) ?? [];
    const value = remainingText.slice(key.length);
    const firstCharacter = value.charAt(0);
    const isJson = firstCharacter === "{" || firstCharacter === "[" ||
      firstCharacter === '"' && key.endsWith(":=");
    const isQuoted = !isJson && (firstCharacter === '"' || firstCharacter === "'");
    const endIndex = isJson
      ? leadingJsonLength(value)
      : isQuoted
      ? /^(?:"[^"]*"|'(?:'\\''|[^'])*')/.exec(value)?.[0].length ?? 0
      : value.search(/\s|$/);
    if (endIndex === 0 && (isJson || isQuoted)) {
      throw wrongUse(`A ${firstCharacter} is not closed`, "help call");
    }
    const word = isQuoted ? value.slice(1, endIndex - 1) : value.slice(0, endIndex);
    words.push(key + (firstCharacter === "'" ? word.replaceAll(`'\\''`, "'") : word));
    remainingText = value.slice(endIndex).trimStart();
  }
  return words;
}

/** Returns the length of the JSON object, array or string at the start of a text, or 0 if it is not closed. */
function leadingJsonLength(text: string): number {
  let nestingDepth = 0;
  for (const { 0: token, index } of text.matchAll(/"(?:[^"\\]|\\.)*"|["[\]{}]/g)) {
    if (token === '"') break;
    if (token.length === 1) nestingDepth += token === "{" || token === "[" ? 1 : -1;
    if (nestingDepth === 0) return index + token.length;
  }
  return 0;
}
