import assert from "node:assert/strict";
import { test } from "node:test";
import { packed } from "../../../tests/support/suites/packed_properties.ts";
import { seeded } from "../system/random.ts";
import { parseJson, readJson, readRawJson } from "./json.ts";

test("a key with an escape is not taken for a backslash, in JSON and in packed CBOR", () => {
  const marshal = packed();
  for (const key of ["\\", '"', "\n", "\u0001"]) {
    const counts = { a: 1, b: 1, c: 1, d: 1, e: 1, f: 1, g: 1, h: 1, [key]: 1 };
    assert.deepEqual(readJson(JSON.stringify(counts)), counts);
    assert.deepEqual(marshal.decode(marshal.encode(counts)), counts);
  }
});

test("beside such a key, long integers keep their digits", () => {
  const text = '{"\\n":[9007199254740993]}';
  assert.deepEqual(readJson(text), { "\n": [9007199254740993n] });
  assert.equal(JSON.stringify(readRawJson(text)), text);
  assert.throws(() => parseJson('{"\\x":1}'), SyntaxError);
});

test("random keys and texts arrive as they were written", () => {
  const random = seeded(4);
  const pick = (...all) => all[Math.floor(random.next() * all.length)];
  const some = (next) => Array.from({ length: pick(0, 1, 2, 3) }, next);
  const text = () =>
    some(() => pick("\\", '"', "\n", "%", "%b", "%q", "p", "q", "u0041", ":", "7", "🍵", "__proto__")).join(
      "",
    );
  const value = (depth) =>
    pick(
      text,
      () => pick(null, true, 1.5),
      () => depth && some(() => value(depth - 1)),
      () => depth && Object.fromEntries(some(() => [text(), value(depth - 1)])),
    )();
  for (let round = 0; round < 2_000; round++) {
    const written = { [text()]: value(3) };
    const json = JSON.stringify(written, undefined, pick(0, 1)).replaceAll(
      "🍵",
      pick("🍵", "\\ud83c\\udf75"),
    );
    assert.deepEqual(parseJson(json), written, json);
  }
});
