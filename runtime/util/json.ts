/**
 * JSON ({@link https://www.rfc-editor.org/rfc/rfc8259 | RFC 8259}) that keeps all digits of whole numbers.
 *
 * @module
 */

import { MAX_BIGINT_BITS, MOST, serializable } from "./serializable.ts";

const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown };

/** Maximum number of digits of an integer. */
const MAX_DIGITS = Math.ceil(MAX_BIGINT_BITS * Math.log10(2));

/** An integer with at least this many digits may be beyond 2⁵³. */
const LONG = 16;

/**
 * Writes a value as JSON. Calls `toJSON`, and writes a `Date` as ISO text, bytes as base64 and a `bigint` as its
 * digits.
 *
 * @param maxDepth Maximum nesting depth of lists and objects.
 * @returns The text; `undefined` if the value is `undefined`.
 * @throws {TypeError} If JSON cannot carry a part of the value. The message says what, and where.
 *
 * @example
 * ```ts
 * writeJson({ id: 2n ** 60n }, 64); // '{"id":1152921504606846976}'
 * ```
 */
export function writeJson(value: unknown, maxDepth: number): string | undefined {
  let plain = false;
  try {
    left = MOST;
    plain = isPlain(value, maxDepth, true);
  } catch {
    // A getter threw. It throws again below, where the error gets the path.
  }
  const data = plain ? value : serializable(value, { format: "JSON", maxDepth });
  const text = JSON.stringify(data) as string | undefined;
  // JSON.stringify escapes a lone surrogate, and readers treat that differently. Write U+FFFD instead, as UTF-8 does.
  return text === undefined ? undefined : withoutLoneSurrogates(text);
}

const SURROGATE = /\\u[dD][89a-fA-F]/;
/** An escaped pair of surrogates, a lone one, or an escaped backslash, after which no escape begins. */
const ESCAPE =
  /\\(?:u[dD][89abAB][\da-fA-F]{2}\\u[dD][c-fC-F][\da-fA-F]{2}|u[dD][89a-fA-F][\da-fA-F]{2}|\\)/g;

/** Replaces the escapes of lone surrogates in JSON with U+FFFD. */
export function withoutLoneSurrogates(json: string): string {
  if (!json.includes("\\u") || !SURROGATE.test(json)) return json;
  return json.replace(ESCAPE, (escape) => escape.length === 6 ? "\ufffd" : escape);
}

/**
 * Whether a value stays the same when it is written as JSON and read again: it contains only strings, numbers,
 * booleans, null, lists and objects.
 */
export function isJsonValue(value: unknown, maxDepth: number): boolean {
  left = MOST;
  try {
    return isPlain(value, maxDepth, false);
  } catch {
    return false; // A getter threw. Writing the value reports where.
  }
}

/**
 * How many more lists and objects {@link isPlain} may visit. Values that contain the same list many times could take
 * forever without this limit.
 */
let left = 0;

/** Whether `JSON.stringify` alone writes a value correctly. */
function isPlain(value: unknown, levels: number, dates: boolean): boolean {
  if (isLeaf(value)) return true;
  if (typeof value !== "object" || value === null) return value === undefined;
  const { constructor } = value;
  if (constructor === Object && (value as { toJSON?: unknown }).toJSON === undefined) {
    if (levels === 0 || --left < 0) return false;
    for (const key in value) {
      const item = (value as Readonly<Record<string, unknown>>)[key];
      if (!isLeaf(item) && !isPlain(item, levels - 1, dates)) return false;
    }
    return true;
  }
  if (constructor === Array) {
    if (levels === 0 || --left < 0) return false;
    const list = value as readonly unknown[];
    for (let i = 0; i < list.length; i++) {
      const item = list[i];
      if (!isLeaf(item) && (item === undefined || !isPlain(item, levels - 1, dates))) return false;
    }
    return true;
  }
  return dates && constructor === Date && !Number.isNaN((value as Date).getTime());
}

/** Whether it is null, a string, a boolean, or a number that `JSON.stringify` writes correctly. */
function isLeaf(value: unknown): boolean {
  return typeof value === "string" || typeof value === "boolean" || value === null ||
    // Outside this range are NaN, the infinities, and integers that need an exponent.
    typeof value === "number" && value > -0x20000000000000 && value < 0x20000000000000;
}

/**
 * Reads JSON. An integer beyond 2⁵³ becomes a `bigint`. A number with a fraction or an exponent is always a `number`.
 * An escaped lone surrogate becomes U+FFFD.
 *
 * @throws {SyntaxError} If the text is not JSON, or has an integer of more than 155 digits.
 *
 * @example
 * ```ts
 * readJson('{"id":1152921504606846976}'); // { id: 1152921504606846976n }
 * ```
 */
export function readJson(json: string): unknown {
  const text = withoutLoneSurrogates(json);
  if (!hasLongInteger(text)) return parseJson(text);
  longReads++;
  return parseJson(text, exact(BigInt));
}

let longReads = 0;

/** Counts the texts in which {@link readJson} may have found a bigint. While it stays the same, none was made. */
export function readsWithBigints(): number {
  return longReads;
}

/**
 * Reads JSON that will be written again: `JSON.stringify` then writes integers beyond 2⁵³ unchanged.
 *
 * @throws {SyntaxError} As {@link readJson}.
 */
export function readRawJson(text: string): unknown {
  return hasLongInteger(text) ? parseJson(text, exact(rawJSON)) : parseJson(text);
}

type Reviver = (key: string, value: unknown) => unknown;

/** The last escape of a key, and the end of that key. */
const ESCAPE_IN_KEY = /\\.[^"\\]*"\s*:/;

/**
 * `JSON.parse` without a fault of V8. Once a process has had an object with a backslash in a key, V8 may read a key with an
 * escape, such as `"\n"`, as that other key.
 *
 * @param reviver Must change only numbers.
 */
export function parseJson(text: string, reviver?: Reviver): unknown {
  const value: unknown = JSON.parse(text, reviver);
  if (!text.includes("\\") || !ESCAPE_IN_KEY.test(text) || !hasBackslashInKey(value)) return value;
  // The text is valid. Parse it again with `%b` for each backslash and `%q` for each escaped quote.
  const hidden = text.replaceAll("%", "%p").replaceAll("\\\\", "%b%b").replaceAll('\\"', "%q").replaceAll(
    "\\",
    "%b",
  );
  return unhidden(JSON.parse(hidden, reviver));
}

function hasBackslashInKey(value: unknown): boolean {
  if (Array.isArray(value)) return value.some(hasBackslashInKey);
  return typeof value === "object" && value !== null &&
    Object.entries(value).some(([key, item]) => key.includes("\\") || hasBackslashInKey(item));
}

function unhidden(value: unknown): unknown {
  if (typeof value === "string" && value.includes("%")) {
    return JSON.parse(`"${value.replaceAll("%b", "\\").replaceAll("%q", '\\"').replaceAll("%p", "%")}"`);
  }
  if (Array.isArray(value)) return value.map(unhidden);
  // The result of `JSON.rawJSON` has no prototype.
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) === null) return value;
  return Object.fromEntries(Object.entries(value).map(unhidden) as [string, unknown][]);
}

/** Returns a reviver for `JSON.parse` that converts long integers from their original text. */
function exact(convert: (digits: string) => unknown): Reviver {
  const reviver = (_: string, value: unknown, { source }: { readonly source: string }) => {
    if (typeof value !== "number" || Number.isSafeInteger(value) || !/^-?\d+$/.test(source)) return value;
    if (source.length > MAX_DIGITS + 1) {
      throw new SyntaxError(`an integer has more than ${MAX_DIGITS} digits`);
    }
    return convert(source);
  };
  return reviver as unknown as Reviver;
}

/**
 * Whether the text may contain an integer beyond 2⁵³: a long run of digits between characters that can surround an
 * integer. Such a run covers at least one of every {@link LONG} positions, so only those are checked.
 */
function hasLongInteger(text: string): boolean {
  for (let i = LONG - 1; i < text.length; i += LONG) {
    if (!isDigit(text.charCodeAt(i))) continue;
    let start = i;
    while (start > i - LONG && isDigit(text.charCodeAt(start - 1))) start--;
    // If the run also covers the previous position, it was checked there.
    if (start === i - LONG || !isBoundary(text.charCodeAt(start - 1))) continue;
    let end = i + 1;
    while (isDigit(text.charCodeAt(end))) end++;
    if (end - start >= LONG && isBoundary(text.charCodeAt(end))) return true;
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
