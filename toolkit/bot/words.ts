/**
 * Splits a line into words, as people type it in a chat.
 *
 * @module
 */

import { wrongUse } from "../cli/command.ts";

/**
 * Splits a line at spaces. Quotes at the start of a word or a value group words. JSON needs no quotes.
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
  let rest = line.trim();
  while (rest !== "") {
    const [key = ""] = /^[\w$.-]+:?=/.exec(rest) ?? [];
    const value = rest.slice(key.length);
    const first = value.charAt(0);
    const isJson = first === "{" || first === "[" || first === '"' && key.endsWith(":=");
    const isQuoted = !isJson && (first === '"' || first === "'");
    const end = isJson ? jsonEnd(value) : isQuoted ? value.indexOf(first, 1) + 1 : value.search(/\s|$/);
    if (end === 0 && (isJson || isQuoted)) throw wrongUse(`A ${first} is not closed`, "help call");
    words.push(key + (isQuoted ? value.slice(1, end - 1) : value.slice(0, end)));
    rest = value.slice(end).trimStart();
  }
  return words;
}

/** Length of the object, array or string at the start of a text; 0 if it is not closed. */
function jsonEnd(text: string): number {
  let depth = 0;
  for (const { 0: token, index } of text.matchAll(/"(?:[^"\\]|\\.)*"|["[\]{}]/g)) {
    if (token === '"') break;
    if (token.length === 1) depth += token === "{" || token === "[" ? 1 : -1;
    if (depth === 0) return index + token.length;
  }
  return 0;
}
