import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import process from "node:process";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { currentRuntime } from "../../../tools/runtimes.ts";
import { nested } from "../../../tests/support/random_values.ts";
import { fuzzSeeds, packed, PLAIN } from "../../../tests/support/suites/packed_properties.ts";
import { concat, fromHex, toHex } from "../../base/util/bytes.ts";
import { decodePacked } from "./reader.ts";

const hexOf = (value: unknown): string => toHex(PLAIN.encode(value));
const PROTO = hexOf("__proto__");

/** Builds a message from its value, in hex, and its JSON list. */
function message(value: string, list: unknown = "[]"): Uint8Array {
  const bytes = fromHex(value.replaceAll(" ", ""));
  return concat([fromHex(`1c${bytes.length.toString(16).padStart(8, "0")}`), bytes, PLAIN.encode(list)]);
}

const read = (value: string, list?: unknown): unknown => decodePacked(message(value, list), Infinity, 16);

function assertRefused(bytes: Uint8Array, detail: RegExp): void {
  assert.throws(() => decodePacked(bytes, Infinity, 16), {
    status: "invalid_argument",
    id: "muon.codec",
    detail,
  });
}

test("the example of the protocol's reference is read", () => {
  const page = readFileSync(new URL("../../../contributing/protocol.md", import.meta.url), "utf8");
  const [, hex, value] = /```packed\n([^#]+)# (.+)\n```/.exec(page)!;
  assert.deepEqual(decodePacked(fromHex(hex!.replaceAll(/\s/g, "")), Infinity, 16), JSON.parse(value!));
});

test("a shape can be used within its own first object", () => {
  assert.deepEqual(read("82 e1 81 6161 e2 e0 e2 f4", '["x"]'), [{ a: { a: "x" } }, { a: false }]);
});

test("a message that is cut anywhere is refused", () => {
  const whole = message("82 e1 81 6161 e0 e2 01", '["x"]');
  for (let length = 1; length < whole.length; length++) {
    assertRefused(whole.subarray(0, length), length <= 13 ? /it is cut/ : /JSON list/);
  }
  assertRefused(fromHex("1c0100000080625b5d"), /it is cut/);
});

test("a malformed value is refused", () => {
  const values = {
    "no value": "",
    "bytes behind the value": "80 00",
    "a text that is not listed": "81 e0",
    "a shape that is not defined": "82 e1 80 e3",
    "keys that are no list": "81 e1 a0",
    "keys of indefinite length": "81 e1 9f",
    "a key that is no text": "81 e1 81 01 01",
    "a key of a map that is no text": "a1 01 01",
    "a missing field": "81 e1 81 6161",
    "a missing field of a map": "a1 6161",
    "a short text that is cut": "81 63 6161",
    "a short text that is not UTF-8": "81 61 ff",
    "a list of four billion items": "9a ffffffff 00",
    "a map of four billion entries": "ba ffffffff 6161 00",
    "a Set": "81 d90102 80",
    "an embedded value that is no byte string": "81 fc 61 00",
    "an embedded value that is cut": "81 fc 42 00",
    "a mark that does not exist": "81 fd",
  };
  for (const [name, value] of Object.entries(values)) {
    assert.throws(() => read(value), /its value is malformed/, name);
  }
});

test("each null of an object or a list takes the next value, which may be another object", () => {
  const json = '[{"a":null,"b":1,"c":null,"d":null},{"e":null},"x"]';
  assert.deepEqual(read("e0 e0 f7 f6 81 e0", json), { a: { e: undefined }, b: 1, c: null, d: ["x"] });
  assert.deepEqual(read("e0 f7 e0", '[["a",null,null],["b"]]'), ["a", undefined, ["b"]]);
  assertRefused(message("e0", '[["a",null]]'), /malformed/);
  assertRefused(message("e0 01", '[{"a":null,"b":null}]'), /malformed/);
});

test("malformed JSON is refused, and the error quotes no text", () => {
  for (const list of ["", "[secret]", '"secret"', '{"length":0}', ["a"], 5]) {
    assertRefused(message("81 e0", list), /^cannot read packed CBOR: it does not end with a JSON list$/);
  }
  for (const list of ["[1]", "[null]", "[[[]]]", "[[{}]]", '[{"a":{}}]', '[{"a":[]}]']) {
    assertRefused(message("81 e0", list), /its value is malformed/);
  }
  assertRefused(message("e0", "[".repeat(100_000) + "]".repeat(100_000)), /malformed|JSON list/);
  assertRefused(message("81 e0", '["a","b"]'), /more items than/);
});

test("an escaped lone surrogate is read as U+FFFD", () => {
  assert.deepEqual(read("82 e0 e0", '["\\ud83c\\udf81",{"\\uD83C":"\\udf81"}]'), ["🎁", {
    "\ufffd": "\ufffd",
  }]);
});

test("the key __proto__ is refused in shapes, maps and JSON, each time", () => {
  for (const value of [`81 e1 81 ${PROTO} a0`, `a1 ${PROTO} a0`, `82 ${PROTO} a1 ${PROTO} a0`]) {
    assertRefused(message(value), /malformed/);
    assertRefused(message(value), /malformed/);
  }
  for (const json of ['[{"__proto__":1}]', '[{"\\u005f_proto__":null}]']) {
    assertRefused(message("e0 a0", json), /malformed/);
  }
  assert.deepEqual(Object.entries(read(`fc 4c a1 ${PROTO} a0`)), [["__proto__", {}]]);
  assert.deepEqual(read(`81 ${PROTO}`), ["__proto__"]);
});

test("lists, maps, shapes and objects of the JSON may be nested as deep as the limit", () => {
  const levelsOf = { list: "81", map: "a1 6161", shape: "e2" };
  for (const [name, level] of Object.entries(levelsOf)) {
    const nest = (levels: number) => `81 e1 81 6161 ${level.repeat(levels - 2)} 00`;
    assert.equal(JSON.stringify(read(nest(16))).match(/[[{]/g)!.length, 16, name);
    for (const levels of [17, 100_000]) assertRefused(message(nest(levels)), /nested deeper than 16/);
  }
  const objects = (levels: number) =>
    message(`${"e0".repeat(levels)} 00`, JSON.stringify(Array(levels).fill({ a: null })));
  assert.equal(JSON.stringify(decodePacked(objects(16), Infinity, 16)).match(/{/g)!.length, 16);
  for (const levels of [17, 100_000]) assertRefused(objects(levels), /nested deeper than 16/);
  assert.deepEqual(read(`${"81".repeat(15)} fc 41 80`), nested(15, []));
  assertRefused(message(`${"81".repeat(16)} fc 41 80`), /nested deeper than 16/);
});

test("a message has up to 18 shapes, each with up to 64 keys in 4,096 bytes", () => {
  const shapes = (count: number) => `98 ${count.toString(16)} ${"e1 80".repeat(count)}`;
  assert.equal((read(shapes(18)) as []).length, 18);
  assertRefused(message(shapes(19)), /malformed/);
  const withKeys = (keys: string[]) => `81 e1 ${hexOf(keys)} ${"00".repeat(keys.length)}`;
  const keys = Array.from({ length: 65 }, (_, i) => `k${i}`);
  assert.deepEqual(Object.keys((read(withKeys(keys.slice(1))) as object[])[0]!), keys.slice(1));
  assertRefused(message(withKeys(keys)), /malformed/);
  assert.deepEqual(read(withKeys(["k".repeat(4_092)])), [{ ["k".repeat(4_092)]: 0 }]);
  assertRefused(message(withKeys(["k".repeat(4_093)])), /malformed/);
});

test("a small message counts with the keys of all its objects", () => {
  const keys = PLAIN.encode(["k".repeat(4_000)]);
  const bytes = message(`99 07d0 e1 ${toHex(keys)} 00 ${"e2 00".repeat(1_999)}`);
  const size = bytes.length + 1_999 * keys.length;
  assert.ok(bytes.length < 10_000 && size > 8_000_000);
  assert.equal((decodePacked(bytes, size, 16) as []).length, 2_000);
  const tooLarge = { status: "resource_exhausted", id: "muon.codec", detail: /limit maxMessage/ };
  assert.throws(() => decodePacked(bytes, size - 1, 16), tooLarge);
  assert.throws(() => packed().decode(bytes), tooLarge);
});

test("no list is allocated at a length that the message only announces", () => {
  const bytes = message("81 9a 01000000 00");
  const lengths: unknown[] = [];
  const original = Array;
  const allocate = (length: number): unknown[] => {
    lengths.push(length);
    return new original(length);
  };
  // Bun's transpiler drops the `new`.
  globalThis.Array = new Proxy(original, {
    construct: (_, [length]) => allocate(length),
    apply: (_, _this, [length]) => allocate(length),
  });
  try {
    assertRefused(bytes, /malformed/);
  } finally {
    globalThis.Array = original;
  }
  assert.ok(lengths.length > 0 && !lengths.includes(0x1000000));
});

test("no damaged message does harm", () => fuzzSeeds(0, 150));

/** Returns the bytes in use after a full collection. Except on Node, it makes garbage to cause one. */
async function usedMemory(): Promise<number> {
  if (currentRuntime() === "node") {
    setFlagsFromString("--expose-gc");
    runInNewContext("gc")();
    return process.memoryUsage().heapUsed;
  }
  for (let round = 0; round < 2; round++) {
    let collected = false;
    const registry = new FinalizationRegistry(() => collected = true);
    while (!collected) {
      registry.register(new ArrayBuffer(1 << 24), undefined);
      await delay(1);
    }
    (globalThis as { Bun?: { gc(full: boolean): void } }).Bun?.gc(true);
  }
  return process.memoryUsage().heapUsed;
}

test("a text that is kept does not hold its message", async () => {
  const marshal = packed();
  for (const letter of ["x", "緑"]) {
    const bytes = marshal.encode(Array.from({ length: 10_000 }, (_, i) => `${i}`.padEnd(100, letter)));
    assert.equal(bytes[0], 0x1c);
    const before = await usedMemory();
    const kept = Array.from({ length: 60 }, (_, i) => (marshal.decode(bytes) as string[])[100 + i]);
    const grown = await usedMemory() - before;
    assert.ok(grown < 20_000_000, `${kept.length} texts hold ${grown} bytes`);
  }
});
