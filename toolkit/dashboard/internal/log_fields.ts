/**
 * Formats the fields of a log line for the page.
 *
 * @module
 */

import { isObject } from "../../../runtime/base/model/record/record.ts";

/** The most characters that are shown of one field, and of all the fields of a log line together. */
const MAX_LENGTH = { field: 600, all: 3_000 } as const;
/** The deepest level at which a nested object is split into separate fields. Deeper objects are shown as JSON. */
const MAX_FLATTEN_DEPTH = 5;

type Field = readonly [name: string, value: unknown];

/**
 * Returns one `name=value` line for each field. Stack traces come last, so that truncation does not cut off the cause
 * of an error.
 */
export function formatLogFields(fields: readonly Field[]): string {
  const isStack = ([name]: Field): number => Number(name.endsWith(".stack"));
  const lines = fields.flatMap((field) => flattenField(field, 0))
    .sort((a, b) => isStack(a) - isStack(b))
    .map(([name, value]) =>
      truncate(`${name}=${typeof value === "string" ? value : JSON.stringify(value)}`, MAX_LENGTH.field)
    );
  return printable(truncate(lines.join("\n"), MAX_LENGTH.all));
}

/** Removes a terminal's colour codes, and replaces the characters that are invisible or that reorder the text after them. */
export function printable(text: string): string {
  // deno-lint-ignore no-control-regex
  return text.replaceAll(/\x1b\[[\d;?]*[a-z]/gi, "").replaceAll(
    /(?![\t\r\n])[\p{Cc}\p{Bidi_Control}]/gu,
    "\ufffd",
  );
}

function flattenField([name, value]: Field, depth: number): readonly Field[] {
  const entries = isObject(value) && depth < MAX_FLATTEN_DEPTH ? Object.entries(value) : [];
  if (entries.length === 0) return [[name, value]];
  return entries.flatMap(([key, part]) => flattenField([`${name}.${key}`, part], depth + 1));
}

function truncate(text: string, length: number): string {
  return text.length > length ? `${text.slice(0, length)}…` : text;
}
