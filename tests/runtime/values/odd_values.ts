/**
 * Seeded values, each with one odd part beside one kind of container. One odd part is enough to make a writer choose
 * another encoding, so a value with many of them would not reach the fast ones.
 *
 * @module
 */

import { Buffer } from "node:buffer";
import { below, type Random, seeded } from "../../../runtime/base/system/random.ts";
import { nested, pick, rowsOf } from "../../support/random_values.ts";

class Parcel {
  readonly content: unknown;

  constructor(content: unknown) {
    this.content = content;
  }
}

/** What texts begin or end with. */
export const MARKS: readonly string[] = [
  ...["\0", "\n", "\x1c", "\x1d", "\x7f", "\x85", "\xa0", "\u200b", "\u2028", "\ufeff", "\ufeff\ufeff"],
  ...[
    "\ufffd",
    "\ufffe",
    "\uffff",
    "\ud83c",
    "\udf81",
    "\udf81\ud83c",
    "🎁",
    "\\",
    '"',
    "\\ud83c",
    "\\\ud83c",
  ],
  ...["~", "~d", " 12345678901234567890 "],
];
/** Lengths at which muon or one of its libraries changes how it writes or reads a text. */
const SHORT_LENGTHS: readonly number[] = [1, 11, 16, 20, 24, 32, 48, 64];
const LONG_LENGTHS: readonly number[] = [128, 200, 256, 1_365, 4_096];

const NUMBERS: readonly number[] = [
  ...[-0, NaN, Infinity, -Infinity, 0.1, 5e-324, 2.2250738585072014e-308, 1e-7, 1e20, 1e21, Number.MAX_VALUE],
  ...[2 ** 31, 2 ** 32, 2 ** 53 - 1, 2 ** 53, 2 ** 63, 2 ** 64],
];
const OTHERS: readonly unknown[] = [
  ...[undefined, new Array(1), null, "", {}, [], 0n, 2n ** 53n - 1n, 2n ** 53n, -(2n ** 63n), 2n ** 63n],
  ...[2n ** 64n, -(2n ** 64n), 2n ** 512n - 1n, 2n ** 512n],
  // In seconds, the last two need all bits of a float.
  ...[-1, 2 ** 32 * 1_000, 253_402_300_800_000, -8.64e15, 4.45e15 + 21, -4.45e15 - 21].map((at) =>
    new Date(at)
  ),
  ...[Buffer.from("\ufeff"), new ArrayBuffer(2), new DataView(Uint8Array.of(1, 2, 3).buffer, 1)],
  ...[Float64Array.of(0, -0, NaN).subarray(1), BigInt64Array.of(-1n), Uint8ClampedArray.of(255)],
  ...[new URL("http://a/"), { toJSON: () => new Date(0) }, Object.assign([1], { toJSON: () => "a list" })],
  ...[
    { toJSON: 1 },
    { constructor: "a", length: 1 },
    { b: 1, 2: 2, 1: 3 },
    JSON.parse('{"__proto__":{"a":1}}'),
  ],
  ...[Object.assign(Object.create(null), { a: 1 }), nested(14), nested(61), nested(65)],
  ...[() => {}, Symbol("s"), Promise.resolve(), new Error("e"), /a/, new Date(NaN), new WeakMap()],
];

/** Each returns an odd part. */
const ODD_PARTS: readonly ((random: Random) => unknown)[] = [
  ...MARKS.map((mark) => (random: Random) => withTexts(mark, random)),
  ...NUMBERS.map((number) => () => [number, -number, number - 1, -number - 1]),
  ...OTHERS.map((other) => () => other),
];

/** Each puts a part into a container, or beside a value that has its own way through an encoding. */
const SETTINGS: readonly ((part: unknown) => unknown)[] = [
  (part) => part,
  (part) => [part, part],
  (part) => ({ part }),
  (part) => ({
    part,
    map: new Map<unknown, unknown>([[1, part], [typeof part === "string" ? part : "key", 2]]),
  }),
  (part) => [new Set([part]), part],
  (part) => ({ bytes: Uint8Array.of(0xef, 0xbb, 0xbf), part }),
  (part) => ({ part, date: new Date(1_700_000_000_123) }),
  (part) => ({ bigint: 2n ** 60n, part }),
  (part) => new Parcel(part),
  (part) => Object.assign(new Parcel(part), { open: () => part }),
  (part) => ({ part, deep: nested(17) }),
];

/** So many seeds in a row have each odd part in each setting. */
export const ROUND: number = ODD_PARTS.length * SETTINGS.length;

/** Enough rows to be packed, and enough for a message of more than 4,096 bytes. Only the first have dates. */
const ROWS = rowsOf(12);
const JSON_ROWS = rowsOf(12).map(({ title }, id) => ({ id, title, text: `${title} `.repeat(14) }));

/** Returns the same value for the same seed. */
export function oddValue(seed: number): unknown {
  const random = seeded(seed);
  const part = ODD_PARTS[seed % ODD_PARTS.length]!(random);
  const value = SETTINGS[Math.floor(seed / ODD_PARTS.length) % SETTINGS.length]!(part);
  const rows = pick(random, [undefined, undefined, undefined, ROWS, JSON_ROWS]);
  return rows === undefined ? value : pick(random, [{ value, rows }, { rows, value }]);
}

/** Returns a text with a mark, or short and long ones as items or as keys. */
function withTexts(mark: string, random: Random): unknown {
  const text = (lengths: readonly number[], isAtEnd: boolean): string => {
    const letter = pick(random, ["a", "a", "é", "語"]);
    // Some limits count UTF-16 units, and others count bytes.
    const size = pick(random, [(part: string) => part.length, (part: string) => Buffer.byteLength(part)]);
    const length = pick(random, lengths) + below(random, 3) - 1;
    const rest = letter.repeat(Math.max(0, (length - size(mark)) / size(letter)));
    return isAtEnd ? rest + mark : mark + rest;
  };
  const texts = [SHORT_LENGTHS, LONG_LENGTHS].flatMap((
    lengths,
  ) => [text(lengths, false), text(lengths, true)]);
  const asKeys = Object.fromEntries(texts.map((key, at) => [key, texts.at(-at)]));
  return pick(random, [pick(random, texts), texts, asKeys, asKeys]);
}
