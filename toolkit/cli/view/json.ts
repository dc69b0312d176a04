/**
 * Formats values as JSON text, for people and for programs.
 *
 * @module
 */

import { escapeControlCharacters } from "../../../runtime/base/log/control_characters.ts";
import { toBase64 } from "../../../runtime/base/util/bytes.ts";

/** The deepest nesting of lists and objects that is shown. The limit ends the output of a value that contains itself. */
const MAX_DEPTH = 64;

/**
 * Formats a value as JSON on one line. Types that JSON lacks are written in the closest format: a date as ISO text,
 * bytes as base64, a `bigint` with all its digits, a `Map` as an object or a list of pairs.
 *
 * @example
 * ```ts
 * jsonLine({ id: 2n ** 60n }); // {"id":1152921504606846976}
 * ```
 */
export function jsonLine(value: unknown): string {
  return formatValue(value, { width: 0, indent: 0, depth: 0, hasSpaces: false });
}

/**
 * Formats a value as indented JSON for people. A value that fits the width takes one line.
 *
 * @param width The available width, in columns. @default {80}
 *
 * @example
 * ```ts
 * jsonText({ ok: true }); // { "ok": true }
 * ```
 */
export function jsonText(value: unknown, width = 80): string {
  return formatValue(value, { width, indent: 0, depth: 0, hasSpaces: true });
}

interface JsonLayout {
  readonly width: number;
  readonly indent: number;
  readonly depth: number;
  readonly hasSpaces: boolean;
}

function formatValue(originalValue: unknown, layout: JsonLayout): string {
  const value = toJsonValue(originalValue);
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null) {
    return escapeControlCharacters(JSON.stringify(value) ?? "null");
  }
  if (layout.depth >= MAX_DEPTH) return `"…"`;
  const isList = Array.isArray(value);
  const [openingBracket, closingBracket] = isList ? "[]" : "{}";
  const formatMembers = (memberLayout: JsonLayout): readonly string[] =>
    isList ? value.map((item) => formatValue(item, memberLayout)) : Object.entries(value)
      .filter(([, item]) => item !== undefined && typeof item !== "function")
      .map(([key, item]) =>
        `${escapeControlCharacters(JSON.stringify(key))}:${layout.hasSpaces ? " " : ""}${
          formatValue(item, memberLayout)
        }`
      );
  const nestedLayout = { ...layout, depth: layout.depth + 1 };
  if (!layout.hasSpaces) return `${openingBracket}${formatMembers(nestedLayout).join(",")}${closingBracket}`;
  const singleLineMembers = formatMembers({ ...nestedLayout, width: Infinity });
  if (singleLineMembers.length === 0) return `${openingBracket}${closingBracket}`;
  const bracketPadding = isList ? "" : " ";
  const singleLineJson = `${openingBracket}${bracketPadding}${
    singleLineMembers.join(", ")
  }${bracketPadding}${closingBracket}`;
  if (singleLineJson.length <= layout.width - layout.indent) return singleLineJson;
  const memberIndent = " ".repeat(layout.indent + 2);
  const memberLines = formatMembers({ ...nestedLayout, indent: layout.indent + 2 }).map((memberText) =>
    memberIndent + memberText
  );
  return `${openingBracket}\n${memberLines.join(",\n")}\n${" ".repeat(layout.indent)}${closingBracket}`;
}

function toJsonValue(value: unknown): unknown {
  if (typeof value === "number" && !Number.isFinite(value)) return String(value);
  if (typeof value !== "object" || value === null) return value;
  if (ArrayBuffer.isView(value)) {
    const { buffer, byteOffset, byteLength } = value;
    return toBase64(new Uint8Array(buffer, byteOffset, byteLength));
  }
  if (value instanceof Map) {
    const entries = [...value];
    return entries.every(([key]) => typeof key === "string") ? Object.fromEntries(entries) : entries;
  }
  if (value instanceof Set) return [...value];
  const { toJSON } = value as { readonly toJSON?: unknown };
  return typeof toJSON === "function" ? toJSON.call(value) : value;
}

/** Writes a value to a command's output, as one line of JSON. */
export function printJson(io: { out(text: string): void }, value: unknown): void {
  io.out(`${jsonLine(value)}\n`);
}
