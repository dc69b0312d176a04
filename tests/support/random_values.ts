/**
 * Seeded values of all types that calls carry or refuse, large enough to be packed.
 *
 * @module
 */

import { below, type Random, seeded } from "../../runtime/base/system/random.ts";

class Money {
  cents = 150;
  format = (): string => "1.50";
}

/** What JSON and CBOR both write without help. */
const USUAL: readonly unknown[] = [
  ...[0, -0, 23, 24, 65_536, 2 ** 32, -(2 ** 32) - 1, 2 ** 53 - 1, 0.5, -1e-7, true, false, null],
  ...[
    "",
    "EUR",
    "EXR",
    "Zürich",
    "__proto__",
    "y".repeat(49),
    "z".repeat(256),
    "z".repeat(257),
  ],
  ...[
    "9f1c2d3e-0000-4000-a000-0123456789ab",
    "緑茶と急須のセット、贈り物用",
    "\ufeffa gift box 🎁",
    "é".repeat(300),
  ],
  ...['he said "no" \\ twice\n', "\u0000\u001f\u007f\u2028 controls", "a replaced \ufffd character"],
  ...[new Date(0), new Date(1_700_000_000_123), new Date(951_782_400_000), new Date(253_402_300_799_999)],
];
/** What CBOR writes without its library, but JSON changes or refuses. */
const PLAIN: readonly unknown[] = [
  ...[undefined, NaN, Infinity, -Infinity, 2 ** 53, 1e21, 5n, 2n ** 64n - 1n, -(2n ** 64n)],
  ...[new Date(-1), new Date(8.64e15), new Date(4.45e15 + 1), new Uint8Array(0), Uint8Array.of(0x1c, 0xe0)],
  ...["\ud83c", "half of an emoji: \ud83c", "\udf81 the other half", "a backslash, \\ud83c", new Array(2)],
];
/** What needs the library, or is refused. */
const OTHER: readonly unknown[] = [
  ...[
    new Map([[1, new Date(5)]]),
    new Set(["a"]),
    new Float32Array(2),
    new ArrayBuffer(2),
    2n ** 64n,
    2n ** 600n,
  ],
  ...[new Money(), new URL("http://a/"), { toJSON: (key: string) => key }, { constructor: "text" }, {
    toJSON: 1,
  }],
  ...[Object.assign(Object.create(null), { a: 1 }), Object.assign(Object.create({}), { a: 1, method() {} })],
  ...[Object.assign([1], { toJSON: () => "list" }), Object.assign(new Date(7), { toJSON: () => "date" })],
  ...[
    new (class Day extends Date {})(9),
    new (class List extends Array {})(1),
    JSON.parse('{"__proto__":1}'),
  ],
  ...[new Date(NaN), Symbol("s"), () => {}, new Error("e"), nested(13), nested(14), nested(15), nested(70)],
];
const KEYS = [
  "id",
  "name",
  "",
  "é",
  "1",
  "0",
  "-1",
  "toString",
  "length",
  'a"b',
  "k".repeat(50),
  "createdAt",
];
const BROKEN_KEYS = ["\ud800", "\ud801"];

/** Returns a value in this many lists. */
export function nested(levels: number, inner: unknown = "the innermost text"): unknown {
  return levels === 0 ? inner : [nested(levels - 1, inner)];
}

/** Returns rows that are packed. */
export function rowsOf(count: number): Record<string, unknown>[] {
  return Array.from({ length: count }, (_, id) => ({
    id,
    title: `green tea kettle, number ${id}`,
    currency: "EUR",
    total: id + 0.5,
    createdAt: new Date(1_700_000_000_000 + id),
  }));
}

/** Returns the same value for the same seed. A third have only usual parts, and a third have only plain ones. */
export function randomValue(seed: number): unknown {
  const random = seeded(seed);
  const rare = [USUAL, PLAIN, OTHER][seed % 3]!;
  const names = hasBrokenKeys(seed) ? [...KEYS, ...BROKEN_KEYS] : KEYS;
  const keys = (): string[] => names.filter(() => below(random, 3) === 0);
  const shapes = Array.from({ length: pick(random, [1, 2, 5, 30]) }, keys);
  const rareEvery = pick(random, [20, 500]);
  const row = (levels: number): unknown =>
    Object.fromEntries(pick(random, shapes).map((key) => [key, item(levels - 1)]));
  const item = (levels: number): unknown => {
    const kind = below(random, levels === 0 ? 8 : 10);
    if (kind < 8) return pick(random, below(random, rareEvery) === 0 ? rare : USUAL);
    return kind === 8 ? row(levels) : Array.from({ length: below(random, 4) }, () => item(levels - 1));
  };
  const rows = Array.from({ length: pick(random, [0, 3, 40, 40, 120]) }, () => row(3));
  return pick(random, [rows, { rows, next: item(2) }]);
}

/** Keys at the limits of array indexes, and keys that only look like numbers. */
const NUMBER_LIKE_KEYS = [
  ...[
    "0",
    "00",
    "01",
    "-0",
    "-1",
    "+1",
    " 1",
    "1.0",
    "3.5",
    "1e3",
    "0x1",
    "1/",
    "1:",
    "/",
    ":",
    "١",
    "",
    "a",
  ],
  ...[2 ** 31 - 1, 2 ** 31, 2 ** 32 - 2, 2 ** 32 - 1, 2 ** 32, 9_999_999_999, 1e10].map(String),
  "9007199254740993",
];

/** Returns the same list of nested objects for the same seed. Most of their keys are numbers. */
export function randomMaps(seed: number): unknown {
  const random = seeded(seed);
  const key = (): string =>
    below(random, 4) === 0
      ? pick(random, NUMBER_LIKE_KEYS)
      : `${below(random, pick(random, [30, 3_000, 1e9]))}`;
  const item = (levels: number): unknown =>
    levels > 0 && below(random, 10) === 0
      ? map(levels - 1)
      : pick(random, [...USUAL, undefined, NaN, ..."y\u007f\u0080é緑"]);
  const map = (levels: number): unknown =>
    Object.fromEntries(Array.from({ length: pick(random, [0, 1, 3, 10, 30]) }, () => [key(), item(levels)]));
  return Array(pick(random, [1, 2, 8])).fill(map(2));
}

/** Whether the value of a seed may have two keys that become the same in UTF-8. */
export function hasBrokenKeys(seed: number): boolean {
  return seed % 15 === 1;
}

/** Returns one of the items. */
export function pick<T>(random: Random, items: readonly T[]): T {
  return items[below(random, items.length)]!;
}
