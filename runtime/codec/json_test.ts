// test: every runtime
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { runInNewContext } from "node:vm";
import { nested, testCodec } from "../../testing/conformance/codec.ts";
import { text, utf8 } from "../base/util/bytes.ts";
import { MuonError } from "../base/model/errors.ts";
import { below, seeded } from "../base/system/random.ts";
import { json } from "./json.ts";

testCodec({ name: "json", create: () => json() });

describe("json", () => {
  const marshal = json().bind();
  const written = (value: unknown) => text(marshal.encode(value));

  test("bytes of another realm are encoded, and its maps are rejected", () => {
    assert.equal(written(runInNewContext("({ a: new Uint8Array([104, 105]) })")), '{"a":"aGk="}');
    assert.throws(() => written(runInNewContext("({ a: new Map() })")), /the value at a: it is a Map/);
  });

  test("bytes are encoded as base64 at any depth", () => {
    const bytes = new Uint8Array([104, 105]);
    assert.equal(written(bytes), '"aGk="');
    assert.equal(written({ a: [{ b: bytes }], c: 1 }), '{"a":[{"b":"aGk="}],"c":1}');
    assert.equal(written({ toJSON: () => ({ b: bytes }) }), '{"b":"aGk="}');
  });

  test("all other values are encoded as by JSON.stringify", () => {
    for (
      const value of [
        { at: new Date(0), list: [new Date(1)] },
        { a: undefined, b: 1 },
        { toJSON: () => "own" },
        { deep: { toJSON: () => ({ a: 1 }) } },
        Object.create(null, { x: { value: 1, enumerable: true } }),
      ]
    ) assert.equal(written(value), JSON.stringify(value));
  });

  test("the error for a value that JSON cannot encode names its path", () => {
    const cases: [unknown, RegExp][] = [
      [NaN, /^JSON cannot write the value: it is NaN/],
      [{ a: [0, { b: -Infinity }] }, /the value at a\[1\]\.b: it is -Infinity/],
      [{ f: () => 1 }, /the value at f: it is a function/],
      [{ m: new Map() }, /the value at m: it is a Map\. Send a list or an object, or use CBOR/],
      [[new Set()], /the value at \[0\]: it is a Set/],
      [{ "a b": new Float64Array(1) }, /the value at \["a b"\]: it is a Float64Array/],
      [[1, undefined], /the value at \[1\]: it is undefined/],
    ];
    for (const [value, message] of cases) {
      assert.throws(() => marshal.encode(value), { name: "TypeError", message });
    }
  });

  test("text() returns the same JSON as encode()", () => {
    for (const value of [{ name: "Jürgen \ud800" }, [new Uint8Array([104, 105])], null, "", 0]) {
      assert.equal(marshal.text!(value), written(value));
    }
    assert.equal(marshal.text!(undefined), undefined);
    assert.throws(() => marshal.text!(new Map()), TypeError);
  });

  test("an integer beyond 2^53 is a bigint, and a number beyond it stays a number", () => {
    const read = (text: string) => marshal.decode(utf8(text));
    assert.deepEqual(read('{"id":9007199254740993,"ids":[ -9007199254740993 ]}'), {
      id: 9_007_199_254_740_993n,
      ids: [-9_007_199_254_740_993n],
    });
    assert.equal(read("9007199254740991"), 9_007_199_254_740_991);
    assert.equal(read("9007199254740992"), 9_007_199_254_740_992n);
    for (
      const text of [
        '"9007199254740993"',
        '"a,9007199254740993,"',
        "0.1234567890123456789",
        "12345678901234567e3",
      ]
    ) {
      assert.equal(read(text), JSON.parse(text));
    }
    for (let before = 0; before < 40; before++) {
      assert.deepEqual(read(`["${"1".repeat(before)}",9223372036854775807]`), [
        "1".repeat(before),
        2n ** 63n - 1n,
      ]);
    }
    assert.equal(written({ id: 2n ** 63n - 1n, small: 5n }), '{"id":9223372036854775807,"small":5}');
    for (const value of [2 ** 53, -(2 ** 60), 1e20, 1e300, Number.MAX_VALUE]) {
      assert.equal(marshal.decode(marshal.encode(value)), value);
    }
    assert.throws(() => read("9".repeat(1_000_000)), /an integer has more than 155 digits/);
  });

  test("a byte order mark at the beginning is skipped", () => {
    assert.deepEqual(marshal.decode(utf8('\ufeff{"name":"John"}')), { name: "John" });
  });

  test("a long text outgrows the pool", () => {
    const value = { text: "é".repeat(100_000) };
    assert.deepEqual(marshal.decode(marshal.encode(value)), value);
  });

  test("encoding another value does not overwrite earlier results", () => {
    const first = marshal.encode({ n: 1 });
    for (let i = 0; i < 5_000; i++) marshal.encode({ other: i });
    assert.deepEqual(marshal.decode(first), { n: 1 });
  });

  test("the error for invalid JSON quotes none of it, because it is logged", () => {
    for (const text of ['{"password": hunter2}', '{"password":"hunter2",}', "password=hunter2"]) {
      assert.throws(() => marshal.decode(utf8(text)), (error) => {
        assert.ok(error instanceof MuonError);
        assert.equal(error.code, 400);
        assert.equal(error.detail, `cannot read JSON: the body of ${text.length} bytes is not valid JSON`);
        assert.equal(error.cause, undefined);
        return true;
      });
    }
  });

  test("invalid UTF-8 is rejected, and a U+FFFD that was sent is accepted", () => {
    assert.throws(() => marshal.decode(new Uint8Array([0x22, 0xff, 0x22])), MuonError);
    assert.equal(marshal.decode(utf8('"\ufffd"')), "\ufffd");
  });

  test("refuses a value deeper than the limit, before it is built", () => {
    const deep = (n: number) => utf8("[".repeat(n) + "]".repeat(n));
    assert.deepEqual(marshal.decode(deep(64)), nested(64));
    assert.throws(() => marshal.decode(deep(65)), /at byte 64 it is nested deeper than 64/);
    assert.throws(() => marshal.decode(utf8("[".repeat(3_000_000))), /nested deeper than 64/);
    assert.throws(() => marshal.encode(nested(65)), TypeError);
    const ring: { loop?: unknown } = {};
    ring.loop = { back: ring };
    assert.throws(() => marshal.encode(ring), (error: Error) => {
      assert.match(
        error.message,
        /at loop\.back\..* … .*\.loop\.back: it is nested deeper than 64 levels, or refers to/,
      );
      return error.message.length < 200;
    });
    assert.deepEqual(json({ maxDepth: 2 }).bind().decode(deep(2)), [[]]);
    assert.throws(() => json({ maxDepth: 2 }).bind().decode(deep(3)), /deeper than 2/);
  });

  test("brackets in strings do not count as depth", () => {
    const value = { text: `${"[{".repeat(200)}\\"`, after: `\\\\"${"[".repeat(100)}` };
    assert.deepEqual(marshal.decode(marshal.encode(value)), value);
  });

  test("the depth is counted exactly behind strings of any length, with any escapes", () => {
    const random = seeded(1);
    const shallow = json({ maxDepth: 2 }).bind();
    const part = () =>
      ["x", "[", "]", "\\", '"', "\n"][below(random, 6)].repeat(below(random, below(random, 2) ? 4 : 90));
    for (let round = 0; round < 3_000; round++) {
      const content = Array.from({ length: below(random, 6) }, part).join("");
      assert.deepEqual(shallow.decode(utf8(JSON.stringify([content, [content]]))), [content, [content]]);
      assert.throws(() => shallow.decode(utf8(JSON.stringify([content, [[]], content]))), /deeper than 2/);
    }
    assert.throws(
      () => shallow.decode(utf8(`["${"x".repeat(100)}[[[`)),
      (error) => !/deeper/.test(error.message),
    );
  });

  test("a key __proto__ pollutes nothing", () => {
    const value = marshal.decode(utf8('{"__proto__":{"polluted":true}}')) as object;
    assert.equal(Object.getPrototypeOf(value), Object.prototype);
    assert.equal(({} as { polluted?: boolean }).polluted, undefined);
  });

  test("an invalid maxDepth is a RangeError", () => {
    for (const maxDepth of [0, -1, 1.5, NaN, 1_001]) assert.throws(() => json({ maxDepth }), RangeError);
  });
});
