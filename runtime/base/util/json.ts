/**
 * JSON ({@link https://www.rfc-editor.org/rfc/rfc8259 | RFC 8259}) that keeps all digits of whole numbers.
 *
 * @module
 */

import { MAX_BIGINT_BITS, MAX_SERIALIZED_VALUES, serializable } from "./serializable.ts";

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown };

/** Maximum number of digits of an integer. */
const MAX_DIGITS = Math.ceil(MAX_BIGINT_BITS * Math.log10(2));

/** The error for an integer with too many digits. Unlike the parser's errors, it quotes none of the text. */
export class LongIntegerError extends SyntaxError {}

/** An integer with at least this many digits may be beyond 2⁵³. */
const MIN_UNSAFE_DIGITS = 16;

/**
 * Writes a value as JSON. Calls `toJSON`, and writes a `Date` as ISO text, bytes as base64 and a `bigint` as its
 * digits.
 *
 * @param maxDepth Maximum nesting depth of lists and objects.
 * @returns The text; `undefined` if the value is `undefined`.
 * @throws {TypeError} If a part of the value cannot be represented in JSON. The message says which part, and why.
 *
 * @example
 * ```ts
 * writeJson({ id: 2n ** 60n }, 64); // '{"id":1152921504606846976}'
 * ```
 */
export function writeJson(value: unknown, maxDepth: number): string | undefined {
  const data = isJsonOrDates(value, maxDepth) ? value : serializable(value, { format: "JSON", maxDepth });
  return JSON.stringify(data) as string | undefined;
}

/**
 * Whether a value stays the same when it is written as JSON and read again: it contains only strings, numbers,
 * booleans, null, lists and objects.
 */
export function isJsonValue(value: unknown, maxDepth: number): boolean {
  return isPlainRoot(value, maxDepth, false);
}

/** Like {@link isJsonValue}, but also allows valid dates, which `JSON.stringify` writes without loss. */
export function isJsonOrDates(value: unknown, maxDepth: number): boolean {
  return isPlainRoot(value, maxDepth, true);
}

function isPlainRoot(value: unknown, maxDepth: number, allowsDates: boolean): boolean {
  visitsLeft = MAX_SERIALIZED_VALUES;
  try {
    return isPlain(value, maxDepth, allowsDates);
  } catch {
    return false; // A getter threw. Writing the value reports where.
  }
}

/**
 * How many more lists and objects {@link isPlain} may visit. Without this limit, a value that contains the same list
 * many times could take forever.
 */
let visitsLeft = 0;

/** Whether `JSON.stringify` alone writes a value correctly. */
function isPlain(value: unknown, depthLeft: number, allowsDates: boolean): boolean {
  if (isLeaf(value)) return true;
  if (typeof value !== "object" || value === null) return value === undefined;
  const { constructor } = value;
  if (constructor === Object && (value as { toJSON?: unknown }).toJSON === undefined) {
    if (depthLeft === 0 || --visitsLeft < 0) return false;
    for (const key in value) {
      const item = (value as Readonly<Record<string, unknown>>)[key];
      if (!isLeaf(item) && !isPlain(item, depthLeft - 1, allowsDates)) return false;
    }
    return true;
  }
  if (constructor === Array) {
    if (depthLeft === 0 || --visitsLeft < 0) return false;
    const list = value as readonly unknown[];
    for (let i = 0; i < list.length; i++) {
      const item = list[i];
      if (!isLeaf(item) && (item === undefined || !isPlain(item, depthLeft - 1, allowsDates))) return false;
    }
    return true;
  }
  return allowsDates && constructor === Date && !Number.isNaN((value as Date).getTime());
}

/** Whether a value is null, a string, a boolean, or a number that `JSON.stringify` writes correctly. */
function isLeaf(value: unknown): boolean {
  return typeof value === "string" || typeof value === "boolean" || value === null ||
    // Outside this range are NaN, the infinities, and integers that need an exponent.
    typeof value === "number" && value > -0x20000000000000 && value < 0x20000000000000;
}

/**
 * Reads JSON. An integer beyond 2⁵³ becomes a `bigint`. A number with a fraction or an exponent is always a `number`.
 *
 * @throws {SyntaxError} If the text is not JSON, or has an integer of more than 155 digits.
 *
 * @example
 * ```ts
 * readJson('{"id":1152921504606846976}'); // { id: 1152921504606846976n }
 * ```
 */
export function readJson(text: string): unknown {
  if (!hasLongInteger(text)) return parseJson(text);
  longIntegerReadCount++;
  return parseJson(text, exactIntegerReviver(BigInt));
}

let longIntegerReadCount = 0;

/**
 * Returns how many texts {@link readJson} has parsed that may have contained a bigint. If the count is unchanged after
 * a read, that read has created no bigint.
 */
export function readsWithBigints(): number {
  return longIntegerReadCount;
}

/**
 * Parses JSON that will be serialized again. `JSON.stringify` then writes integers beyond 2⁵³ unchanged.
 *
 * @throws {SyntaxError} In the same cases as {@link readJson}.
 */
export function readRawJson(text: string): unknown {
  return hasLongInteger(text) ? parseJson(text, exactIntegerReviver(rawJSON)) : parseJson(text);
}

type Reviver = (key: string, value: unknown) => unknown;

/** Matches an object key that contains an escape, from its last escape to the colon. */
const ESCAPE_IN_KEY = /\\.[^"\\]*"\s*:/;

/**
 * `JSON.parse` with a workaround for a V8 bug. Once a process has had an object with a backslash in a key, V8 may
 * confuse a key that contains an escape, such as `"\n"`, with that other key.
 *
 * @param reviver Must change only numbers.
 */
export function parseJson(text: string, reviver?: Reviver): unknown {
  const value: unknown = JSON.parse(text, reviver);
  if (!text.includes("\\") || !ESCAPE_IN_KEY.test(text) || !hasBackslashInKey(value)) return value;
  // The text is known to be valid JSON. Parse it again without escapes: with `%b` for each backslash and `%q` for each
  // escaped quote.
  const maskedText = text.replaceAll("%", "%p").replaceAll("\\\\", "%b%b").replaceAll('\\"', "%q").replaceAll(
    "\\",
    "%b",
  );
  return unmaskEscapes(JSON.parse(maskedText, reviver));
}

function hasBackslashInKey(value: unknown): boolean {
  if (Array.isArray(value)) return value.some(hasBackslashInKey);
  return typeof value === "object" && value !== null &&
    Object.entries(value).some(([key, item]) => key.includes("\\") || hasBackslashInKey(item));
}

function unmaskEscapes(value: unknown): unknown {
  if (typeof value === "string" && value.includes("%")) {
    return JSON.parse(`"${value.replaceAll("%b", "\\").replaceAll("%q", '\\"').replaceAll("%p", "%")}"`);
  }
  if (Array.isArray(value)) return value.map(unmaskEscapes);
  // Leave the results of `JSON.rawJSON` unchanged. They are recognized by having no prototype.
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) === null) return value;
  return Object.fromEntries(Object.entries(value).map(unmaskEscapes) as [string, unknown][]);
}

/** Returns a reviver for `JSON.parse` that converts long integers from their original text. */
function exactIntegerReviver(convert: (digits: string) => unknown): Reviver {
  const reviver = (_: string, value: unknown, { source }: { readonly source: string }) => {
    if (typeof value !== "number" || Number.isSafeInteger(value) || !/^-?\d+$/.test(source)) return value;
    if (source.length > MAX_DIGITS + 1) {
      throw new LongIntegerError(`an integer has more than ${MAX_DIGITS} digits`);
    }
    return convert(source);
  };
  return reviver as unknown as Reviver;
}

/**
 * Whether the text may contain an integer beyond 2⁵³: a long run of digits between characters that can surround an
 * integer. Such a run must cover one of every {@link MIN_UNSAFE_DIGITS} positions, so only those positions are checked.
 */
function hasLongInteger(text: string): boolean {
  for (let i = MIN_UNSAFE_DIGITS - 1; i < text.length; i += MIN_UNSAFE_DIGITS) {
    if (!isDigit(text.charCodeAt(i))) continue;
    let start = i;
    while (start > i - MIN_UNSAFE_DIGITS && isDigit(text.charCodeAt(start - 1))) start--;
    // Skip a run that also covers the previous checked position, because it was checked there.
    if (start === i - MIN_UNSAFE_DIGITS || !isBoundary(text.charCodeAt(start - 1))) continue;
    let endIndex = i + 1;
    while (isDigit(text.charCodeAt(endIndex))) endIndex++;
    if (endIndex - start >= MIN_UNSAFE_DIGITS && isBoundary(text.charCodeAt(endIndex))) return true;
  }
  return false;
}

/** Whether a character can be next to an integer: white space, one of `,:-[]}`, or the end of the text. */
function isBoundary(unit: number): boolean {
  return !(unit > 0x20) || unit === 0x2c || unit === 0x3a || unit === 0x2d || unit === 0x5b ||
    unit === 0x5d ||
    unit === 0x7d;
}

function isDigit(unit: number): boolean {
  return unit >= 0x30 && unit <= 0x39;
}
