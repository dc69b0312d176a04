// test: every runtime
// test: heavy
import assert from "node:assert/strict";
import { test } from "node:test";
import { nested, rowsOf } from "../../../tests/support/random_values.ts";
import {
  assertAsCbor,
  compareSeeds,
  outcomeOf,
  packed,
  PLAIN,
} from "../../../tests/support/suites/packed_properties.ts";
import { cbor } from "../cbor/cbor.ts";
import type { Marshal } from "../codec.ts";
import { AS_JSON, PACKED } from "./format.ts";
import { createPacker } from "./packed.ts";

const ROWS = rowsOf(50);
const WRITERS = [packed(), packed({ json: "writes" })];

test("random values arrive as with CBOR, and fit the same limits", () => compareSeeds(0, 400));

test("rows are packed, and values for which that does not pay stay plain CBOR", () => {
  assert.equal(packed().encode(ROWS)[0], PACKED);
  assert.equal(
    packed().encode(ROWS.map(({ title }) => title).concat(Array(50).fill("x".repeat(128))))[0],
    PACKED,
  );
  assert.ok(packed().encode(ROWS).length < 0.75 * PLAIN.encode(ROWS).length);
  const many = (item: (i: number) => unknown) => Array.from({ length: 1_000 }, (_, i) => item(i));
  const values = {
    nothing: undefined,
    small: rowsOf(5),
    numbers: many((i) => i / 7),
    "differing keys": many((i) => ({ [`key${i}`]: i })),
    "short texts": many(() => "x".repeat(10)),
    "long texts": many(() => "x".repeat(129)),
    "texts with escapes": many(() => '{"json":"in a text"}'),
    bytes: { data: new Uint8Array(1_000_000) },
  };
  for (const [name, value] of Object.entries(values)) {
    assert.deepEqual(packed().encode(value), PLAIN.encode(value), name);
  }
});

test("values at the limits of shapes and of depth arrive as with CBOR", () => {
  const withKeys = (keys: string[]) => Array(3).fill(Object.fromEntries(keys.map((key) => [key, 1])));
  const keys = (count: number) => Array.from({ length: count }, (_, i) => `k${i}`);
  for (const count of [0, 64, 65]) assertAsCbor([ROWS, withKeys(keys(count))]);
  for (const length of [1_363, 1_364, 1_365, 5_000]) assertAsCbor([ROWS, withKeys(["緑".repeat(length)])]);
  assertAsCbor([ROWS, keys(40).map((key) => withKeys([key]))]);
  assertAsCbor([ROWS, withKeys(["a", "__proto__"])]);
  assertAsCbor([ROWS, withKeys(["\ud800", "\ud801"])]);
  for (const levels of [13, 14, 15, 16, 63, 64]) assertAsCbor([ROWS, nested(levels)]);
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
  ];
  for (const value of values) assertAsCbor([value, new URL("http://a/")]);
});

test("a low maxDepth gives the error of CBOR", () => {
  const value = [ROWS, nested(5)];
  for (const maxDepth of [2, 5, 6, 16]) {
    assert.deepEqual(
      outcomeOf(() => packed({ maxDepth }).decode(packed().encode(value))),
      outcomeOf(() => cbor({ maxDepth }).bind().decode(PLAIN.encode(value))),
    );
  }
  assert.throws(() => packed({ maxDepth: 5 }).decode(packed().encode(value)), /nested deeper than 5/);
});

test("a value that repeats a text or an object without end is too large, as in CBOR", () => {
  for (const item of ["x".repeat(100), { ["k".repeat(100)]: 1 }]) {
    const value = Array(200).fill(Array(1_000).fill(item));
    const { length } = PLAIN.encode(value);
    for (const writer of WRITERS) assert.equal(writer.encode(value).length, length);
  }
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
        // CBOR stops at a value that it refuses. The snapshot for JSON has then read the fields beside that value.
        const least = json === "writes" && neighbour instanceof Date ? 1 : 0;
        const most = callsWith(PLAIN, neighbour, hasToJson).map((count) => Math.max(count, least));
        const calls = callsWith(packed({ json, maxMessage: 10_000 }), neighbour, hasToJson);
        assert.ok(calls.every((count, i) => count <= most[i]!), `${json} ${index}: ${calls} against ${most}`);
      }
    }
  }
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
    for (const writer of WRITERS) assert.deepEqual(packed().decode(writer.encode({ ROWS })), { ROWS });
  } finally {
    Reflect.deleteProperty(Array.prototype, "toJSON");
  }
});

test("a value whose JSON is shorter than its CBOR is still too large", () => {
  const values = [Array(100).fill(0.5), { ["k".repeat(100)]: undefined }, Array(4).fill("x".repeat(65_536))];
  for (const value of values) {
    assert.equal(packed({ json: "writes" }).encode(value)[0], AS_JSON);
    const plain = PLAIN.encode(value);
    assert.deepEqual(packed({ json: "writes", maxMessage: plain.length - 1 }).encode(value), plain);
  }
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
