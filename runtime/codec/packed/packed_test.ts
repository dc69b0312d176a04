// test: heavy
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { nested, randomMaps, rowsOf } from "../../../tests/support/random_values.ts";
import {
  assertAsCbor,
  assertSameLimit,
  compareSeeds,
  outcomeOf,
  packed,
  PLAIN,
} from "../../../tests/support/suites/packed_properties.ts";
import { toHex } from "../../base/util/bytes.ts";
import { cbor } from "../cbor/cbor.ts";
import { readCbor } from "../cbor/reader.ts";
import type { Marshal } from "../codec.ts";
import { JSON_OUTPUT_MARK, PACKED_HEADER_BYTES, PACKED_MARK } from "./format.ts";
import { createPacker } from "./packed.ts";

const ROWS = rowsOf(50);
const WRITERS = [packed(), packed({ json: "writes" })];

test("random values arrive as with CBOR, and fit the same limits", () => compareSeeds(0, 400));

test("small values, numbers, long texts and bytes stay plain CBOR", () => {
  const many = (item: (i: number) => unknown) => Array.from({ length: 1_000 }, (_, i) => item(i));
  const values = {
    nothing: undefined,
    "seven fields and items": { a: "a", b: ["b", { c: "c", d: "d" }], e: "e" },
    numbers: many((i) => [i, i / 7]),
    "long texts": many(() => "x".repeat(257)),
    bytes: { data: new Uint8Array(1_000_000) },
    "a Buffer": { data: Buffer.alloc(1_000_000) },
    "an instance": { url: new URL("http://a/") },
  };
  for (const [name, value] of Object.entries(values)) {
    assert.equal(toHex(packed().encode(value)), toHex(PLAIN.encode(value)), name);
  }
});

/** Returns the JSON list of a value's packed message. */
function jsonOf(value: unknown): unknown {
  const bytes = Buffer.from(packed().encode(value));
  assert.equal(bytes[0], PACKED_MARK);
  return JSON.parse(PLAIN.decode(bytes.subarray(PACKED_HEADER_BYTES + bytes.readUInt32BE(1))) as string);
}

test("keys, short texts and small integers travel as JSON, whatever else the value has", () => {
  const fields = { text: "x".repeat(256), least: -(2 ** 31), yes: true };
  const others = { long: "x".repeat(257), half: 0.5, at: new Date(0), tags: new Set(["a"]), no: undefined };
  const nulls = Object.fromEntries(Object.keys(others).map((key) => [key, null]));
  assert.deepEqual(jsonOf({ ...others, ...fields }), [{ ...nulls, ...fields }]);
  assert.deepEqual(jsonOf([1, 2, 3, 4, 5, 6, "a", { b: ["c"] }]), ["a", { b: null }, ["c"]]);
  assert.deepEqual(jsonOf([..."abcdefg", 1]), [[..."abcdefg", null]]);
});

test("objects travel as JSON without a prototype, with any key, as instances and 60 levels deep", () => {
  class Item {
    a = 1;
  }
  const padding = Array(7).fill(0);
  for (const item of [{ __proto__: null, a: 1 }, new Item(), { a: 1, constructor: 2, toJSON: 3 }]) {
    assert.deepEqual(jsonOf([...padding, item]), [{ ...item }]);
  }
  assert.deepEqual(jsonOf(nested(60)), [["the innermost text"]]);
});

test("an object with an array index as a key stays a map of CBOR, also as a row", () => {
  const padding = Array(7).fill(0);
  for (const key of ["0", "9", "2026", "4294967294"]) {
    assert.deepEqual(jsonOf([...padding, { a: "ab", c: "c", [key]: { b: 1 } }]), [{ b: 1 }, "ab"]);
    const rows = Array(8).fill({ [key]: 1 });
    assert.equal(toHex(packed().encode(rows)), toHex(PLAIN.encode(rows)));
  }
  for (const key of ["", "01", "-1", "1.5", "1e3", "2026-01-31", "4294967296"]) {
    assert.deepEqual(jsonOf([...padding, { [key]: 1 }]), [{ [key]: 1 }]);
  }
});

test("an object with a few scattered indexes travels as JSON, for which its reader needs less memory", () => {
  for (const scattered of [{ 200: 5, 404: 1 }, { 1: 1, 1023: 1, a: 1 }, { 1023: 1 }]) {
    assert.deepEqual(jsonOf([...Array(7).fill(0), scattered]), [scattered]);
  }
});

test("random objects whose keys are numbers, or look like numbers, arrive as they were sent", () => {
  for (let seed = 0; seed < 150; seed++) {
    const value = randomMaps(seed);
    const label = `seed ${seed}`;
    // The general reader makes a text of each key.
    const expected = readCbor(PLAIN.encode(value), 64);
    assert.equal(JSON.stringify(expected), JSON.stringify(value), label);
    assert.deepEqual(PLAIN.decode(PLAIN.encode(value)), expected, label);
    assertAsCbor(value, label);
    assertSameLimit(value, label);
  }
});

test("an object with an array index as a key may have no key __proto__, and no more levels than in CBOR", () => {
  assertAsCbor([ROWS, JSON.parse('{"1":1,"__proto__":{"a":1}}')]);
  for (const levels of [61, 62, 63]) {
    for (const inner of ["text", "y", 1, {}]) assertAsCbor([ROWS, nested(levels, { 1: inner })]);
  }
});

test("eight or more rows with the same keys have them written once", () => {
  const titles = (count: number) => rowsOf(count).map(({ title }) => [title, "EUR"]).flat();
  assert.deepEqual(jsonOf([rowsOf(8), rowsOf(9)]), [...titles(8), ...titles(9)]);
  assert.deepEqual(jsonOf([...rowsOf(8), { id: 1 }]), [...titles(8), { id: 1 }]);
  assert.equal((jsonOf(rowsOf(7)) as []).length, 7);
  assert.ok(packed().encode(ROWS).length < 0.75 * PLAIN.encode(ROWS).length);
});

test("rows that are instances, or have no prototype, are written as plain rows are", () => {
  for (const prototype of [null, class Row {}.prototype]) {
    const rows = ROWS.map((row) => Object.assign(Object.create(prototype), row));
    assert.equal(toHex(packed().encode(rows)), toHex(packed().encode(ROWS)));
  }
});

test("items whose fields look like a row, but are not what is sent, arrive as with CBOR", () => {
  const items = [{ toJSON: () => "a text" }, { toJSON: () => ({ b: 2 }) }, { method() {} }].map((members) =>
    Object.assign(new class Item {}(), { a: 1 }, members)
  );
  for (const item of [...items, Object.assign(new Map([[1, { a: 1 }]]), { a: 1 }), new Date(0)]) {
    assertAsCbor([Array(9).fill(item), { a: 1 }, {}]);
  }
});

test("a row with other keys than the rows before it arrives as with CBOR", () => {
  const odd = [
    { b: 2, a: 1 },
    { a: 1 },
    { a: 1, b: 2, c: 3 },
    Object.assign(Object.create({ b: 2 }), { a: 1 }),
    new Date(0),
    [{ a: 1, b: 2 }],
    null,
  ];
  for (const row of odd) {
    for (const place of [0, 1, 5]) assertAsCbor(Array(9).fill({ a: 1, b: 2 }).with(place, row));
  }
});

test("a getter that removes a field shifts no value of a later row", () => {
  for (const removed of ["b", "c"]) {
    const row = {
      get a() {
        return Reflect.deleteProperty(this, removed);
      },
      b: 2,
      c: 3,
    };
    const rows = Array(9).fill({ a: 1, b: 2, c: 3 }).with(5, row);
    assert.deepEqual(packed().decode(packed().encode(rows)), rows.with(5, { ...row }));
  }
});

test("keys that become the same in UTF-8 shift no value", () => {
  assertAsCbor([
    ROWS,
    Object.fromEntries(["\ud800", "a", "\ud801", "\ufffd"].map((key, i) => [key, i + 0.5])),
    4.5,
  ]);
});

test("an enumerable field of Object.prototype is neither sent nor filled", () => {
  const value = { rows: ROWS, a: 0.5, b: { c: null } };
  for (const inherited of [null, {}, () => {}]) {
    Object.assign(Object.prototype, { inherited });
    const arrived = outcomeOf(() => WRITERS.map((writer) => packed().decode(writer.encode(value))));
    Reflect.deleteProperty(Object.prototype, "inherited");
    assert.deepEqual(arrived, [value, value]);
  }
});

test("values at the limits of shapes and of depth arrive as with CBOR", () => {
  const withKeys = (keys: string[]) => Array(8).fill(Object.fromEntries(keys.map((key) => [key, 1])));
  const keys = (count: number) => Array.from({ length: count }, (_, i) => `k${i}`);
  for (const count of [0, 64, 65]) assertAsCbor([ROWS, withKeys(keys(count))]);
  for (const length of [1_363, 1_364, 1_365, 5_000]) assertAsCbor([ROWS, withKeys(["緑".repeat(length)])]);
  assertAsCbor([ROWS, keys(40).map((key) => withKeys([key]))]);
  assertAsCbor([ROWS, withKeys(["a", "__proto__"])]);
  assertAsCbor([ROWS, withKeys(["\ud800", "\ud801"])]);
  for (const levels of [13, 14, 15, 16, 61, 62, 63, 64]) {
    for (const inner of ["text", {}, { a: 1 }, ["text", []], new Set([1]), ROWS]) {
      assertAsCbor([ROWS, nested(levels, inner)]);
    }
  }
  for (const value of [new Date(5), null, "text", new Uint8Array(2)]) assertAsCbor(value);
  const cycle: unknown[] = [ROWS];
  cycle.push(cycle);
  assertAsCbor(cycle);
});

test("lists and objects that are not plain keep their own rules beside a value that needs the library", () => {
  class List extends Array {
    toJSON = () => "a list";
  }
  const values = [
    new List(),
    Object.assign([1], { toJSON: () => "a list" }),
    Object.defineProperty({ a: 1 }, "toJSON", { value: () => "an object" }),
    Object.assign(Object.create({}), { a: 1, method() {} }),
    Object.setPrototypeOf([1], null),
  ];
  for (const value of values) assertAsCbor([value, new URL("http://a/")]);
});

test("the reader's maxDepth allows the same values as in CBOR", () => {
  for (const inner of ["text", {}, { a: [] }, ["text", []], new Set([1]), new Map([[1, []]]), ROWS]) {
    const value = [ROWS, nested(5, inner)];
    for (const maxDepth of [2, 5, 6, 7, 8]) {
      const expected = outcomeOf(() => cbor({ maxDepth }).bind().decode(PLAIN.encode(value)));
      const read = () => packed({ maxDepth }).decode(packed().encode(value));
      if (typeof expected !== "string") assert.deepEqual(read(), expected);
      else {assert.throws(read, {
          status: "invalid_argument",
          detail: RegExp(`nested deeper than ${maxDepth}`),
        });}
    }
  }
});

test("a value that repeats a text or an object without end is too large, as in CBOR", () => {
  for (const item of ["x".repeat(100), { ["k".repeat(100)]: 1 }]) {
    const value = Array(200).fill(Array(1_000).fill(item));
    const { length } = PLAIN.encode(value);
    for (const writer of WRITERS) assert.equal(writer.encode(value).length, length);
  }
});

test("an object whose JSON alone is too long to be packed is sent as plain CBOR", () => {
  const value = Object.fromEntries(Array.from({ length: 66_000 }, (_, i) => [`k${i}`, "x".repeat(256)]));
  assert.equal(Buffer.compare(packed().encode(value), PLAIN.encode(value)), 0);
});

test("getters and toJSON run no more often than for CBOR", () => {
  const neighbours = [1, NaN, 5n, "\ud800", new Map(), new Date(NaN), nested(20), "x".repeat(10_000)];
  const callsWith = (marshal: Marshal, neighbour: unknown, hasToJson: boolean) => {
    const calls = { before: 0, after: 0, toJSON: 0 };
    const middle = {
      get before() {
        return ++calls.before && 1;
      },
      neighbour,
      get after() {
        return ++calls.after && 1;
      },
    };
    outcomeOf(() => marshal.encode([ROWS, middle, hasToJson && { toJSON: () => ++calls.toJSON }]));
    return Object.values(calls);
  };
  for (const json of [undefined, "writes"] as const) {
    for (const [index, neighbour] of neighbours.entries()) {
      for (const hasToJson of [false, true]) {
        // CBOR stops at a value that it refuses. A copy for JSON has then read the fields beside that value.
        const least = neighbour instanceof Date ? 1 : 0;
        const most = callsWith(PLAIN, neighbour, hasToJson).map((count) => Math.max(count, least));
        const calls = callsWith(packed({ json, maxMessage: 10_000 }), neighbour, hasToJson);
        assert.ok(calls.every((count, i) => count <= most[i]!), `${json} ${index}: ${calls} against ${most}`);
      }
    }
  }
});

test("a toJSON runs once, also if the writer gives up after it", () => {
  const rests = [
    { "\ud800": 1 },
    Object.assign(Object.create({}), { a: 1, method() {} }),
    "x".repeat(2 ** 24),
  ];
  for (const rest of rests) {
    const ids = [1, 2, 3].values();
    const [, drained] = packed().decode(
      packed().encode([ROWS, { toJSON: () => [...ids] }, rest]),
    ) as unknown[];
    assert.deepEqual(drained, [1, 2, 3]);
  }
});

test("a toJSON that is in a value twice gets each key, also if the writer gives up after it", () => {
  const named = { toJSON: (key: string) => key };
  assertAsCbor([ROWS, { a: named, b: named }, { "\ud800": 1 }]);
});

test("a getter may throw, or encode another value", () => {
  assertAsCbor([ROWS, {
    get broken() {
      throw new Error("no");
    },
  }]);
  assertAsCbor([ROWS, {
    get inner() {
      return WRITERS.map((writer) => packed({ json: "reads" }).decode(writer.encode(ROWS)) !== undefined);
    },
  }, ROWS]);
});

test("a toJSON of all arrays changes nothing, as in CBOR", () => {
  Object.defineProperty(Array.prototype, "toJSON", { value: () => "changed", configurable: true });
  try {
    const value = { ROWS, tags: ["a"] };
    for (const writer of WRITERS) assert.deepEqual(packed().decode(writer.encode(value)), value);
  } finally {
    Reflect.deleteProperty(Array.prototype, "toJSON");
  }
});

test("a value whose JSON is shorter than its CBOR is still too large", () => {
  const values = [Array(100).fill(0.5), { ["k".repeat(100)]: undefined }, Array(4).fill("x".repeat(65_536))];
  for (const value of values) {
    assert.equal(packed({ json: "writes" }).encode(value)[0], JSON_OUTPUT_MARK);
    const plain = PLAIN.encode(value);
    assert.deepEqual(packed({ json: "writes", maxMessage: plain.length - 1 }).encode(value), plain);
  }
});

test("a value with very long keys is too large exactly if its CBOR is", () => {
  const text = "x".repeat(256);
  const value = Object.fromEntries(Array.from({ length: 40 }, (_, i) => [`${i}`.padEnd(65_536, "k"), text]));
  const { length } = PLAIN.encode(value);
  assert.ok(packed().encode(value).length < length);
  assert.equal(packed({ maxMessage: length - 1 }).encode(value).length, length);
});

test("only a side that has asked for JSON takes it", () => {
  const json = packed({ json: "writes" }).encode(ROWS);
  for (const reader of WRITERS) assert.throws(() => reader.decode(json), /cannot read CBOR: at byte 0/);
});

test("a schema's own codec reads and writes plain CBOR", () => {
  const own: Marshal = { encode: () => Uint8Array.of(7), decode: (bytes) => bytes };
  const limits = { maxSent: Infinity, maxReceived: Infinity };
  const marshal = createPacker(cbor().bind()).marshal(own, limits, "writes");
  assert.deepEqual(marshal.decode(packed().encode(ROWS)), PLAIN.encode(ROWS));
  assert.deepEqual([marshal.encode(ROWS), marshal.encodeToSend!(ROWS)], [Uint8Array.of(7), Uint8Array.of(7)]);
  const sending = createPacker(cbor().bind()).marshal(
    { ...own, encodeToSend: () => Uint8Array.of(8) },
    limits,
  );
  assert.deepEqual(sending.encodeToSend!(ROWS), Uint8Array.of(8));
});
