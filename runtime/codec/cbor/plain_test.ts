import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { Encoder } from "cbor-x/encode";
import { below, seeded } from "../../base/system/random.ts";
import { decodePlain, NOT_PLAIN } from "./plain_reader.ts";
import { encodePlain } from "./plain_writer.ts";
import { readCbor } from "./reader.ts";

const library = new Encoder({
  useRecords: false,
  variableMapSize: true,
  tagUint8Array: false,
  copyBuffers: true,
});
const random = seeded(7);
const any = <T>(from: readonly T[]): T => from[below(random, from.length)]!;

const LEAVES: readonly unknown[] = [
  ...[0, -0, 1, 23, 24, 255, 256, 65_535, 65_536, 2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 53],
  ...[-1, -24, -25, -256, -257, -65_536, -65_537, -(2 ** 31), -(2 ** 31) - 1, -(2 ** 32), -(2 ** 32) - 1],
  ...[0.1, -1.5, NaN, Infinity, -Infinity, 5e-324, true, false, null, undefined],
  ...[
    "",
    "a",
    "Hello user12",
    "x".repeat(23),
    "x".repeat(24),
    "x".repeat(48),
    "x".repeat(49),
    "y".repeat(300),
  ],
  ...[
    "é",
    "日本語",
    "😀",
    "é".repeat(11),
    "é".repeat(12),
    "ß".repeat(40),
    "a\u0000b",
    "\ufeffbom",
    "__proto__",
  ],
  ...[new Uint8Array(0), new Uint8Array([0, 255]), new Uint8Array(300).fill(7)],
  ...[new Date(0), new Date(1_700_000_000_123), new Date(-1), new Date(2 ** 32 * 1_000), new Date(8.64e15)],
  ...[0n, 5n, -1n, 2n ** 64n - 1n, -(2n ** 64n) + 1n],
];
const KEYS = [
  "name",
  "greeting",
  "a",
  "",
  "é",
  "k".repeat(23),
  "k".repeat(24),
  "1",
  "-1",
  "constructorX",
  "toString",
];

function value(levels: number): unknown {
  const kind = levels === 0 ? 9 : below(random, 10);
  if (kind < 3) return Array.from({ length: below(random, 5) }, () => value(levels - 1));
  if (kind > 5) return any(LEAVES);
  const object: Record<string, unknown> = {};
  for (let n = below(random, 5); n > 0; n--) object[any(KEYS)] = value(levels - 1);
  return object;
}

function equal(one: Uint8Array, other: Uint8Array): boolean {
  return one.length === other.length && one.every((byte, at) => byte === other[at]);
}

describe("plain CBOR", () => {
  test("plain values are encoded byte for byte as by the library, and decoded unchanged", () => {
    for (const leaf of LEAVES) {
      const bytes = encodePlain(leaf)!;
      assert.deepEqual([...bytes], [...library.encode(leaf)], String(leaf));
      assert.deepEqual(decodePlain(bytes, 64), leaf === 0 ? 0 : leaf);
    }
    for (let n = 0; n < 3_000; n++) {
      const whole = value(4);
      const bytes = encodePlain(whole)!;
      const expected = library.encode(whole);
      assert.deepEqual([...bytes], [...expected]);
      assert.deepEqual(decodePlain(bytes, 64), library.decode(new Uint8Array(expected)));
    }
  });

  test("the plain decoder accepts nothing that the full reader rejects, and returns the same values as the library", () => {
    let read = 0;
    for (let n = 0; n < 20_000; n++) {
      const bytes = new Uint8Array(encodePlain(value(3)) ?? [0xf6]);
      for (let changes = below(random, 3); changes >= 0 && bytes.length > 0; changes--) {
        bytes[below(random, bytes.length)] = below(random, 4) === 0
          ? any([0x60, 0x7f, 0x9f, 0xff, 0xc0])
          : below(random, 256);
      }
      const cut = below(random, 4) === 0 ? bytes.subarray(0, below(random, bytes.length + 1)) : bytes;
      const plain = cut.length === 0 ? NOT_PLAIN : decodePlain(cut, 8);
      if (plain === NOT_PLAIN) continue;
      read++;
      assert.deepEqual(plain, readCbor(cut, 8));
      assert.deepEqual(plain, library.decode(new Uint8Array(cut)));
    }
    assert.ok(read > 1_000, `${read} of the changed messages could be read`);
  });

  test("long strings, lists, objects and bytes are encoded as by the library, and so is the value after them", () => {
    const long = [
      new Uint8Array(1_000_000).map((_, at) => at),
      "x".repeat(100_000),
      "x".repeat(70_000) + "é\u{1f600}",
      "é".repeat(40_000),
      Array.from(
        { length: 10_000 },
        (_, n) => ({ n, name: `name ${n}`, score: n / 3, bytes: new Uint8Array(n % 40) }),
      ),
      Array.from({ length: 200 }, (_, n) => "é".repeat(n)),
      Object.fromEntries(Array.from({ length: 5_000 }, (_, n) => [`${"k".repeat(n % 60)}${n}`, ~n])),
    ];
    for (const one of [...long, long, [1, [long, "after"]]]) {
      const before = encodePlain({ before: 1 })!;
      const bytes = encodePlain(one)!;
      const after = encodePlain({ after: 1 })!;
      assert.ok(equal(library.encode(one), bytes));
      assert.deepEqual(decodePlain(bytes, 64), one);
      assert.deepEqual(decodePlain(before, 64), { before: 1 });
      assert.deepEqual(decodePlain(after, 64), { after: 1 });
      if (before.buffer === after.buffer) {
        assert.equal(after.byteOffset, before.byteOffset + before.length, "small ones stand together");
      }
    }
  });

  test("strings of every length and kind of UTF-8 sequence survive a round trip", () => {
    for (const unit of ["a", "é", "€", "\u{1f600}", "\uffff", "\u0800", "\u07ff", "\ud7ff", "\ue000", "\0"]) {
      for (let length = 0; length < 100; length++) {
        for (
          const text of [unit.repeat(length), `${"a".repeat(length)}${unit}`, `${unit}${"a".repeat(length)}`]
        ) {
          const bytes = encodePlain(text)!;
          assert.ok(equal(library.encode(text), bytes), JSON.stringify(text));
          assert.equal(decodePlain(bytes, 1), text);
        }
      }
    }
  });

  test("a string with invalid UTF-8 is not decoded as plain CBOR, however short", () => {
    const edges = [0x00, 0x41, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc2, 0xff];
    const firsts = [...edges, 0xc1, 0xdf, 0xe0, 0xe1, 0xec, 0xed, 0xee, 0xef, 0xf0, 0xf4];
    const two = firsts.flatMap((first) => edges.map((second) => [first, second]));
    const three = two.flatMap((both) => edges.map((third) => [...both, third]));
    const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
    for (const units of [...two, ...three]) {
      let expected: unknown = NOT_PLAIN;
      try {
        expected = decoder.decode(new Uint8Array(units));
      } catch {
        // It is no UTF-8.
      }
      const read = decodePlain(new Uint8Array([0x60 + units.length, ...units]), 1);
      if (read !== expected) assert.fail(`${units} is read as ${String(read)}`);
    }
  });

  test("no memory is allocated for the length that a list only claims to have", () => {
    // 64 lists within one another, each said to have as many items as bytes follow.
    const bytes = new Uint8Array(1_000_000);
    for (let n = 0; n < 64; n++) bytes.set([0x9a, 0, 0x0f, 0x3f, 0], 5 * n);
    assert.equal(decodePlain(bytes, 64), NOT_PLAIN);
  });

  test("truncated bytes, trailing bytes and too deep nesting are not decoded as plain CBOR", () => {
    const bytes = new Uint8Array(
      encodePlain({ name: "John", list: [1, 300, 70_000, 1.5, new Uint8Array(3)] })!,
    );
    for (let length = 0; length < bytes.length; length++) {
      assert.equal(decodePlain(bytes.subarray(0, length), 64), NOT_PLAIN);
    }
    assert.equal(decodePlain(new Uint8Array([...bytes, 0]), 64), NOT_PLAIN);
    const two = encodePlain([[1]])!;
    assert.deepEqual(decodePlain(two, 2), [[1]]);
    assert.equal(decodePlain(two, 1), NOT_PLAIN);
  });

  test("maps, sets, class instances and other values that are not plain are left to the library", () => {
    class Point {}
    let nested: unknown = 1;
    for (let n = 0; n < 20; n++) nested = [nested];
    const circle: Record<string, unknown> = {};
    circle.circle = circle;
    const not = [
      new Date(NaN),
      2n ** 64n,
      new Map(),
      new Set(),
      new Point(),
      Object.create(null),
      () => 1,
      nested,
      JSON.parse('{"__proto__":1}'),
      Object.create({ toJSON: () => 1 }),
    ];
    const knot: unknown[] = [];
    knot.push(knot, knot, knot, knot);
    for (const one of [...not, circle, knot, new Array(2 ** 32 - 1), new Uint16Array(2)]) {
      assert.equal(encodePlain(one), undefined);
      assert.equal(encodePlain({ a: [one] }), undefined);
    }
    assert.equal(decodePlain(library.encode({ at: new Set([1]) }), 64), NOT_PLAIN);
    assert.equal(decodePlain(library.encode(2n ** 64n), 64), NOT_PLAIN);
  });

  test("keys with the same length, first and last letter are not mixed up", () => {
    for (const key of ["abc", "axc", "abc", "a\u00e9", "abcd", "axxd"]) {
      assert.deepEqual(decodePlain(library.encode({ [key]: 1 }), 64), { [key]: 1 });
    }
    // The byte e9 is no text, though it is the unit of one that was read.
    decodePlain(library.encode({ "\u00e9": 1 }), 64);
    assert.equal(decodePlain(new Uint8Array([0xa1, 0x61, 0xe9, 0x01]), 64), NOT_PLAIN);
    assert.equal(decodePlain(library.encode(JSON.parse('{"__proto__":1}')), 64), NOT_PLAIN);
  });

  test("encoding another value, also from a getter, does not overwrite earlier results", () => {
    const first = encodePlain({ a: 1 })!;
    const second = encodePlain({ b: 2 })!;
    const outer = encodePlain({
      get inner() {
        assert.equal(encodePlain([1]), undefined);
        return "x";
      },
    })!;
    const thrown = new Error("a getter's");
    assert.throws(() =>
      encodePlain({
        a: 1,
        get b() {
          throw thrown;
        },
      }), thrown);
    for (let n = 0; n < 2_000; n++) encodePlain({ n });
    assert.deepEqual([first, second, outer].map((bytes) => decodePlain(bytes, 64)), [{ a: 1 }, { b: 2 }, {
      inner: "x",
    }]);
  });
});
