/**
 * Reads text and JSON files in the encodings in which editors and shells save them. Errors name the cause and the line,
 * but never quote the file, because it may contain secrets.
 *
 * @module
 */

import { readJson } from "./json.ts";

/**
 * Detects the encoding of a text from its first bytes. UTF-16 has a byte order mark, or a zero byte in its first
 * character.
 *
 * @throws {SyntaxError} If the text is UTF-32.
 */
export function encodingOf([a, b, c, d]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" {
  if (a === 0 && b === 0 || c === 0 && d === 0) {
    throw new SyntaxError("it is UTF-32, or no text");
  }
  if (a === 0xff && b === 0xfe || b === 0) return "utf-16le";
  return a === 0xfe && b === 0xff || a === 0 ? "utf-16be" : "utf-8";
}

/**
 * Decodes UTF-8 or UTF-16. A byte order mark is removed, and all line endings become `\n`.
 *
 * @throws {SyntaxError} If the file has another encoding. The message is written to follow "Cannot read FILE: ".
 */
export function fileText(bytes: Uint8Array): string {
  const encoding = encodingOf(bytes);
  try {
    return decode(bytes, { fatal: true });
  } catch {
    const looseText = looseFileText(bytes);
    const line = lineAt(looseText, looseText.indexOf("\ufffd"));
    throw new SyntaxError(`line ${line} is not ${encoding.slice(0, 6).toUpperCase()}`);
  }
}

/**
 * Decodes a config file or a secret, as {@link fileText} does.
 *
 * @param createError Creates the error from a reason. The reason is written to follow "Cannot read FILE: ", and says
 *   what to do.
 */
export function settingsText(bytes: Uint8Array, createError: (reason: string) => Error): string {
  try {
    return fileText(bytes);
  } catch (error) {
    throw createError(`${(error as Error).message}. Save it as UTF-8`);
  }
}

/**
 * Decodes a file whose comments may have any encoding, such as a PEM file. It differs from {@link fileText} only in that
 * invalid bytes become U+FFFD.
 *
 * @throws {SyntaxError} If the file is UTF-32.
 */
export function looseFileText(bytes: Uint8Array): string {
  return decode(bytes, { fatal: false });
}

function decode(bytes: Uint8Array, options: { readonly fatal: boolean }): string {
  return new TextDecoder(encodingOf(bytes), options).decode(bytes).replaceAll(/\r\n?/g, "\n");
}

/**
 * Reads JSON as {@link readJson} does.
 *
 * @param firstLine Number of the text's first line in its file.
 * @throws {SyntaxError} If the text is not JSON. The message says what is wrong and where, in the same words on every
 *   runtime.
 */
export function fileJson(text: string, firstLine = 1): unknown {
  try {
    return readJson(text);
  } catch (error) {
    throw new SyntaxError(jsonProblem(text, firstLine) ?? (error as Error).message);
  }
}

/**
 * Describes a stray character that copying from a web page or a chat has left in a text. Returns `undefined` if there
 * is none.
 */
export function describePasteArtifact(text: string): string | undefined {
  if (text.startsWith("```")) return "the ``` of a Markdown block";
  return /(?![\t\n\r ])[\s\p{Cf}\p{Cc}]/u.test(text)
    ? "an invisible character, such as a no-break space"
    : undefined;
}

const JSON_STRING_PATTERN = String.raw`"[^"\\\0-\x1f]*(?:\\(?:["\\/bfnrt]|u[\da-fA-F]{4})[^"\\\0-\x1f]*)*"`;
const JSON_SCALAR_PATTERN = String
  .raw`(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null)(?![\w.])`;
/** Matches one JSON token: a string, another scalar, or a single character. */
const JSON_TOKEN_PATTERN = new RegExp(`(${JSON_STRING_PATTERN})|(${JSON_SCALAR_PATTERN})|[^ \\t\\r\\n]`, "g");

/**
 * Common mistakes in hand-written JSON. Each pattern matches the text at the position of the error, and is paired with
 * a description.
 */
const COMMON_MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/^(?:\/[/*]|#)/, "a comment"],
  [/^['`]/, "single quotes"],
  [/^[“”„‘’]/, "typographic quotes"],
  [/^"(?:[^"\\\n]|\\.)*?\\(?!["\\/bfnrt]|u[\da-fA-F]{4})/, "a backslash that must be doubled"],
  [/^"/, "a text without its closing quote, or with a tab in it"],
  [/^[-+]?[\d.]/, "a number in a form that needs quotes"],
  [/^\p{L}/u, "a word without quotes"],
];

const MESSAGE_BY_EXPECTED_TOKEN = {
  value: "no value where one must be",
  name: "no name where one must be",
  colon: "no colon after a name",
  comma: "no comma or closing bracket after a value",
  end: "more after the end of the value",
};

/** Finds the first mistake in a text that is not JSON. */
function jsonProblem(text: string, firstLine: number): string | undefined {
  const closingBrackets: string[] = [];
  let expectedToken: keyof typeof MESSAGE_BY_EXPECTED_TOKEN = "value";
  let lastToken = "";
  const afterValue = () => closingBrackets.length === 0 ? "end" : "comma";
  for (const { 0: token, 1: string, 2: scalar, index } of text.matchAll(JSON_TOKEN_PATTERN)) {
    const isClosingBracket = token === closingBrackets.at(-1);
    if (isClosingBracket && (expectedToken === "comma" || lastToken === "{" || lastToken === "[")) {
      closingBrackets.pop();
      expectedToken = afterValue();
    } else if (expectedToken === "value" && (token === "{" || token === "[")) {
      closingBrackets.push(token === "{" ? "}" : "]");
      expectedToken = token === "{" ? "name" : "value";
    } else if (expectedToken === "value" && (string ?? scalar) !== undefined) expectedToken = afterValue();
    else if (expectedToken === "name" && string !== undefined) expectedToken = "colon";
    else if (expectedToken === "colon" && token === ":") expectedToken = "value";
    else if (expectedToken === "comma" && token === ",") {
      expectedToken = closingBrackets.at(-1) === "}" ? "name" : "value";
    } else {
      const remainingText = (string ?? scalar) === undefined ? text.slice(index, index + 1_000) : "";
      const mistake = isClosingBracket && lastToken === ","
        ? "a comma before a closing bracket"
        : describePasteArtifact(remainingText.slice(0, remainingText.startsWith("`") ? 3 : 1)) ??
          COMMON_MISTAKES.find(([pattern]) => pattern.test(remainingText))?.[1] ??
          MESSAGE_BY_EXPECTED_TOKEN[expectedToken];
      const column = index - text.lastIndexOf("\n", index);
      return `line ${firstLine - 1 + lineAt(text, index)}, column ${column} has ${mistake}`;
    }
    lastToken = token;
  }
  return expectedToken === "end"
    ? undefined
    : lastToken === ""
    ? "it is empty"
    : `line ${firstLine - 1 + lineAt(text, text.trimEnd().length)} ends before a closing bracket`;
}

function lineAt(text: string, index: number): number {
  let line = 1;
  for (
    let newlineIndex = text.indexOf("\n");
    newlineIndex !== -1 && newlineIndex < index;
    newlineIndex = text.indexOf("\n", newlineIndex + 1)
  ) line++;
  return line;
}
