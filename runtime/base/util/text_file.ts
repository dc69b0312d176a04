/**
 * Reads text and JSON files. Errors never quote the file, because it may contain secrets.
 *
 * @module
 */

import { documentText } from "./bytes.ts";
import { readJson } from "./json.ts";
import { jsonFaultOffset } from "./json_fault.ts";

/**
 * Returns the reason for an error about a file that is not JSON, with the line of the fault if the file has several. The
 * parser's own message is not shown, as it quotes the file.
 */
export function notJsonReason(text: string): string {
  const offset = text.trimEnd().includes("\n") ? jsonFaultOffset(text) : undefined;
  const location = offset === undefined ? "" : ` at line ${text.slice(0, offset).split("\n").length}`;
  return `it is not JSON${location}. Look for a comment, a wrong quote, or a comma too many or too few`;
}

/**
 * Decodes a file of UTF-8. A byte order mark is removed, and all line endings become `\n`.
 *
 * @param createError Creates the error from a reason, which is written to follow "Cannot read FILE: ".
 */
export function fileText(bytes: Uint8Array, createError: (reason: string) => Error): string {
  try {
    // Refuse zero bytes, although they are valid: UTF-16 without a byte order mark would pass as another text.
    if (!bytes.includes(0)) return documentText(bytes).replaceAll(/\r\n?/g, "\n");
  } catch {
    // The error below names the cause.
  }
  throw createError("it is not UTF-8. Save it as UTF-8");
}

/** Reads a file of JSON as {@link readJson} does. `createError` is that of {@link fileText}. */
export function fileJson(bytes: Uint8Array, createError: (reason: string) => Error): unknown {
  const text = fileText(bytes, createError);
  try {
    return readJson(text);
  } catch {
    throw createError(notJsonReason(text));
  }
}
