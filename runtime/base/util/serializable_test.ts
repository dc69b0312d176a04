import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { runInNewContext } from "node:vm";
import { toBase64 } from "./bytes.ts";
import { cbor } from "../../codec/cbor/cbor.ts";
import type { Marshal } from "../../codec/codec.ts";
import { json } from "../../codec/json.ts";
import { MuonError } from "../model/errors.ts";
import { below, seeded } from "../system/random.ts";

const CBOR = cbor().bind();
const JSON_ = json().bind();
const both: readonly [string, Marshal][] = [["CBOR", CBOR], ["JSON", JSON_]];
const sent = (marshal: Marshal, value: unknown) => marshal.decode(marshal.encode(value).slice());

class Money {
  readonly #cents: number;
  constructor(cents: number) {
    this.#cents = cents;
  }
  toJSON(key: string): string {
    return `${key}: ${this.#cents / 100} EUR`;
  }
}

class User {
  name = "Ada";
  greet = () => `Hello ${this.name}`;
  rename(name: string): void {
    this.name = name;
  }
}

/** As libraries wrote classes before there were any: its method is enumerable. */
function Point(this: { x: number }): void {
  this.x = 1;
}
Point.prototype.move = () => {};

class Secret {
  readonly #value = 1;
  get value(): number {
    return this.#value;
  }
}

describe("values in CBOR and in JSON", () => {
  test("toJSON is called in both formats, with the key", () => {
    const value = { home: new URL("http://a/b"), price: new Money(150), list: [new Money(5)] };
    const expected = { home: "http://a/b", price: "price: 1.5 EUR", list: ["0: 0.05 EUR"] };
    for (const [name, marshal] of both) assert.deepEqual(sent(marshal, value), expected, name);
    for (const [name, marshal] of both) assert.equal(sent(marshal, new Money(100)), ": 1 EUR", name);
  });

  test("the result of toJSON is encoded like any other value", () => {
    class Same {
      a = 1;
      toJSON() {
        return this;
      }
    }
    class Copied {
      a = 1;
      toJSON = () => ({ ...this });
    }
    for (const [name, marshal] of both) {
      assert.deepEqual(sent(marshal, [new Same(), new Copied()]), [{ a: 1 }, { a: 1 }], name);
      assert.equal(sent(marshal, { toJSON: () => undefined }), undefined, name);
      assert.equal(sent(marshal, { toJSON: () => new URL("http://a/") }), "http://a/", name);
    }
    assert.deepEqual(sent(CBOR, { toJSON: () => new Date(5) }), new Date(5));
    assert.equal(sent(JSON_, { toJSON: () => new Date(5) }), "1970-01-01T00:00:00.005Z");
  });

  test("an instance is encoded as its public fields, whatever methods it has", () => {
    const point = new (Point as unknown as new () => object)();
    for (const [name, marshal] of both) {
      assert.deepEqual(sent(marshal, [new User(), point]), [{ name: "Ada" }, { x: 1 }], name);
    }
  });

  test("functions, promises, errors and other values that are no data are rejected with their path", () => {
    const ring: { next?: unknown } = {};
    ring.next = [ring];
    let twice: unknown = [];
    for (let n = 0; n < 16; n++) twice = [twice, twice];
    const cases: [unknown, RegExp][] = [
      [new Error("x"), /it is an Error\. Throw it, or send its message/],
      [/a/g, /it is a RegExp/],
      [Promise.resolve(1), /it is a promise\. Await it first/],
      [{ toJSON: () => Promise.resolve(1) }, /it is a promise/],
      [() => 1, /it is a function/],
      [Symbol("a"), /it is a symbol/],
      [new Secret(), /an instance of Secret without public fields\. .* toJSON/],
      [new WeakMap(), /an instance of WeakMap/],
      [new Response("x"), /an instance of Response/],
      [(function* () {})(), /without public fields/],
      [new Date(NaN), /it is an invalid Date/],
      [2n ** 512n, /a bigint of more than 512 bits/],
      [ring, /nested deeper than 64 levels, or refers to itself/],
      [new Array(2 ** 32 - 1), /more than 16777216 values|it is undefined/],
      [{
        get broken() {
          throw new Error("no database");
        },
      }, /at a\[0\]\.broken: reading it failed: no database/],
      [{
        toJSON() {
          throw new Error("no rate");
        },
      }, /reading it failed: no rate/],
      [Proxy.revocable({}, {}), /it is a function/],
    ];
    for (const [name, marshal] of both) {
      for (const [value, reason] of cases) {
        assert.throws(() => marshal.encode({ a: [value] }), (error) => {
          assert.ok(error instanceof TypeError);
          assert.match(error.message, new RegExp(`^${name} cannot write the value at a\\[0\\]`));
          assert.match(error.message, reason);
          return true;
        });
      }
      assert.ok(marshal.encode(twice).length > 2 ** 16, "a list may stand in several places");
    }
  });

  test("a text that was cut within an emoji has U+FFFD in CBOR, and stays in JSON, whatever its length", () => {
    for (const length of [0, 10, 47, 48, 49, 62, 63, 64, 65, 5_000]) {
      const cut = `${"x".repeat(length)}\ud83d`;
      for (const [name, marshal] of both) {
        const expected = marshal === JSON_ ? cut : cut.toWellFormed();
        assert.equal(sent(marshal, cut), expected, name);
        assert.deepEqual(sent(marshal, { [cut]: [cut, 1] }), { [expected]: [expected, 1] }, name);
        assert.deepEqual(sent(marshal, { cut, home: new URL("http://a/") }), {
          cut: expected,
          home: "http://a/",
        }, name);
      }
    }
    for (const whole of ["C:\\udead", "\\\\ud83d", "😀\\ud83d"]) {
      assert.equal(sent(JSON_, whole), whole);
    }
  });

  test("objects of another realm are encoded like local ones", () => {
    const other = runInNewContext(
      "({ at: new Date(5), list: [1], map: new Map([[1, 2]]), bytes: new Uint8Array([1]), floats: new Float32Array([1]) })",
    );
    assert.deepEqual(sent(CBOR, other), {
      at: new Date(5),
      list: [1],
      map: new Map([[1, 2]]),
      bytes: new Uint8Array([1]),
      floats: new Float32Array([1]),
    });
    assert.deepEqual(sent(JSON_, { at: other.at, list: other.list, bytes: other.bytes }), {
      at: "1970-01-01T00:00:00.005Z",
      list: [1],
      bytes: "AQ==",
    });
  });

  test("CBOR carries a Map with keys of any kind, and other views of memory as bytes", () => {
    const map = new Map<unknown, unknown>([[{ a: 1 }, 1], [[1], 2], [true, 3], [null, 4], [new Date(1), {
      b: 5,
    }]]);
    assert.deepEqual(sent(CBOR, { map }), { map });
    class Named extends Map<string, unknown> {}
    assert.deepEqual(sent(CBOR, new Named([["a", new URL("http://a/")]])), new Map([["a", "http://a/"]]));
    const memory = new Uint8Array([1, 2, 3]);
    for (const bytes of [memory.buffer, new DataView(memory.buffer)]) {
      assert.deepEqual(sent(CBOR, [bytes]), [memory]);
      assert.equal(sent(JSON_, bytes), "AQID");
    }
  });
});

const SEED = Number(process.env.SEED ?? 5);

describe("values of all kinds, by chance", () => {
  const random = seeded(SEED);
  const any = <T>(from: readonly T[]): T => from[below(random, from.length)]!;
  const text = () =>
    String.fromCharCode(
      ...Array.from({ length: below(random, 70) }, () => any([97, 233, 8364, 0xd83d, 0xde00])),
    );

  /** A value, and what arrives of it in each format. */
  interface Sample {
    readonly value: unknown;
    readonly cbor: unknown;
    readonly json: unknown;
  }
  const same = (value: unknown): Sample => ({ value, cbor: value, json: value });
  const leaves: readonly (() => Sample)[] = [
    () =>
      same(any([null, true, false, 0, -1, 255, 2 ** 31, 2 ** 53 - 1, -(2 ** 53), 1e20, 1e300, 5e-324, 0.1])),
    () => same((random.next() - 0.5) * 10 ** below(random, 30)),
    () => {
      const value = text();
      return { ...same(value), cbor: value.toWellFormed() };
    },
    () => {
      const value = new Date(Math.round((random.next() - 0.5) * 10 ** (3 + below(random, 13))));
      return { value, cbor: value, json: value.toISOString() };
    },
    () => {
      const value = BigInt.asIntN(1 + below(random, 513), BigInt(Math.floor(random.next() * 2 ** 53)) ** 10n);
      return { value, cbor: value, json: Number.isSafeInteger(Number(value)) ? Number(value) : value };
    },
    () => {
      const value = new Uint8Array(below(random, 50)).fill(below(random, 256));
      return { value, cbor: value, json: toBase64(value) };
    },
    () => {
      const value = new URL(`http://a/${below(random, 9)}`);
      return same(value.href).value === value.href
        ? { value, cbor: value.href, json: value.href }
        : same(null);
    },
  ];
  /** What JSON refuses. */
  const only: readonly (() => Sample)[] = [
    () => ({ ...same(any([NaN, Infinity, -Infinity])), json: REFUSED }),
    () => {
      const value = new Int16Array(below(random, 9));
      return { value, cbor: value, json: REFUSED };
    },
  ];
  const REFUSED = Symbol("refused");

  function sample(levels: number): Sample {
    const kind = below(random, levels === 0 ? 20 : 40);
    if (kind < 19) return any(leaves)();
    if (kind === 19) return any(only)();
    const items = Array.from({ length: below(random, 5) }, () => sample(levels - 1));
    const json = items.some((item) => item.json === REFUSED) ? REFUSED : undefined;
    const list = { value: items.map(({ value }) => value), cbor: items.map((item) => item.cbor) };
    if (kind < 28) return { ...list, json: json ?? items.map((item) => item.json) };
    if (kind === 28) return { value: new Set(list.value), cbor: new Set(list.cbor), json: REFUSED };
    const keys = items.map((_, at) => any(["name", "constructor", "toString", "1", "é", "a b"]) + at);
    const entries = (values: readonly unknown[]) => keys.map((key, at) => [key, values[at]] as const);
    if (kind === 29) {
      return { value: new Map(entries(list.value)), cbor: new Map(entries(list.cbor)), json: REFUSED };
    }
    const value = Object.fromEntries(entries(list.value));
    return {
      value: kind === 30
        ? Object.assign(Object.create(null), value)
        : kind === 31
        ? { toJSON: () => value }
        : value,
      cbor: Object.fromEntries(entries(list.cbor)),
      json: json ?? Object.fromEntries(entries(items.map((item) => item.json))),
    };
  }

  test(`random values arrive as documented, or are rejected (SEED=${SEED})`, () => {
    for (let n = 0; n < 1_500; n++) {
      const { value, cbor, json } = sample(4);
      assert.deepEqual(sent(CBOR, value), cbor, `CBOR, value ${n}, SEED=${SEED}`);
      if (json === REFUSED) {
        assert.throws(() => JSON_.encode(value), TypeError, `JSON, value ${n}, SEED=${SEED}`);
      } else assert.deepEqual(sent(JSON_, value), json, `JSON, value ${n}, SEED=${SEED}`);
    }
  });

  test(`random values that are corrupted in transit are decoded or rejected, and cause no other error (SEED=${SEED})`, () => {
    for (let n = 0; n < 1_500; n++) {
      const { value, json } = sample(3);
      for (const marshal of json === REFUSED ? [CBOR] : [CBOR, JSON_]) {
        const bytes = marshal.encode(value).slice();
        for (let changes = below(random, 4); changes > 0 && bytes.length > 0; changes--) {
          bytes[below(random, bytes.length)] = below(random, 256);
        }
        try {
          marshal.decode(bytes.subarray(0, below(random, bytes.length) + 1));
        } catch (error) {
          if (!(error instanceof MuonError)) {
            throw new Error(`value ${n}, SEED=${SEED}: ${bytes}`, { cause: error });
          }
        }
      }
    }
  });
});
