import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { createCodecs } from "../../codec/default_codecs.ts";
import { LIMITS } from "../../base/model/policy.ts";
import { seeded } from "../../base/system/random.ts";
import { text, utf8 } from "../../base/util/bytes.ts";
import { decodeEvent, encodeEvent, headersOf, metadataOf } from "./event_codec.ts";

const codecs = createCodecs([], LIMITS);
const at = new Date("2027-01-02T03:04:05.006Z");

/**
 * Returns what a subscriber gets after another program has replaced the body, and kept the headers. The default change
 * keeps the value.
 */
function passedOn(event, change = (json) => `${json} `) {
  const { header, body } = encodeEvent(event, codecs, { name: "orders" });
  assert.ok("Muon-Event" in header);
  return decodeEvent({ id: "1", header, body: utf8(change(text(body))) }, codecs);
}

test("the body wins if another program has changed its value", () => {
  const order = { at, card: "1111", lines: [1, 2], id: 2n ** 60n + 1n, image: Uint8Array.of(1) };
  for (
    const [before, after] of [
      ['"card":"1111",', ""],
      ['"card":"1111"', '"card":null'],
      ['"card":"1111"', '"card":1111'],
      ['"card"', '"cart"'],
      ["{", '{"more":1,'],
      ["[1,2]", "[2,1]"],
      ["[1,2]", "[1,2,3]"],
      ["[1,2]", '{"0":1,"1":2}'],
      ["[1,2]", '["1",2]'],
      ["[1,2]", "null"],
      ["[1,2]", '"12"'],
      ["05.006Z", "05Z"],
      [/"2027[^"]*"/, "null"],
      ["846977", "846976"],
      ["AQ==", "Ag=="],
    ]
  ) {
    let body;
    const got = passedOn(order, (json) => body = json.replace(before, after));
    assert.deepEqual(got, codecs.find("application/json").decode(utf8(body)), body);
    assert.ok(!(got.at instanceof Date), body);
  }
  assert.deepEqual(passedOn({ at, none: {} }, (json) => json.replace("{}", "[]")).none, []);
  assert.deepEqual(passedOn({ at: new Date(0) }, () => '{"at":null}'), { at: null });
  assert.throws(() => passedOn(order, () => "<order/>"), /not valid JSON/);
});

test("the exact event stays if the body is only written in another way", () => {
  const body = '{ "n": 1.0, "name": "\\u00e4", "at": "2027-01-02T04:04:05.006+01:00" }';
  assert.deepEqual(passedOn({ at, name: "ä", n: 1 }, () => body), { at, name: "ä", n: 1 });
});

test("dates and collections with a toJSON of their own arrive as before", () => {
  const withJson = (value, toJSON) => Object.assign(value, { toJSON });
  const event = {
    at: withJson(new Date(at), () => "2027-01-02T04:04:05.006+01:00"),
    map: withJson(new Map([[1, "a"]]), () => ({ 1: "a" })),
    pairs: withJson(new Map([[1, "a"]]), () => [[1, "a"]]),
    set: withJson(new Set(["a"]), () => ["a"]),
  };
  const map = new Map([[1, "a"]]);
  assert.deepEqual(passedOn(event), { at, map, pairs: map, set: new Set(["a"]) });
});

test("any unchanged event arrives as CBOR carries it", () => {
  const random = seeded(134);
  const below = (n) => Math.floor(random.next() * n);
  const leaves = [
    () => new Date(below(2 ** 42) - 2 ** 41),
    () => BigInt(below(2 ** 50)) ** BigInt(below(4)) * (below(2) ? 1n : -1n),
    () => (random.next() - 0.5) * 10 ** (below(60) - 30),
    () => String.fromCharCode(below(2 ** 16), below(128)),
    () => Uint8Array.from({ length: below(5) }, () => below(256)),
    () => [null, true, -0, 2 ** 53, 1e21, new URL("http://a/")][below(6)],
  ];
  const value = (depth) =>
    depth === 0 || below(2) === 0
      ? leaves[below(leaves.length)]()
      : below(2) === 0
      ? Array.from({ length: below(4) }, () => value(depth - 1))
      : { [leaves[3]()]: value(depth - 1), [below(9)]: value(depth - 1), unset: undefined };
  const cbor = codecs.find("application/cbor");
  for (let round = 0; round < 2_000; round++) {
    const event = { at, value: value(3) };
    assert.deepEqual(passedOn(event), cbor.decode(cbor.encode(event)));
  }
});

test("an unchanged body keeps the exact event, even if its JSON has another value", () => {
  class Day extends Date {
    toJSON() {
      return this.toISOString().slice(0, 10);
    }
  }
  let calls = 0;
  const fields = { at, id: 5n, file: Uint8Array.of(1) };
  for (const event of [{ ...fields, due: new Day(at) }, { toJSON: () => ({ ...fields, call: ++calls }) }]) {
    const { at, id, file } = passedOn(event, (json) => json);
    assert.deepEqual({ at, id, file }, fields);
  }
});

test("the hash of the body is no metadata, and the events of earlier releases need none", () => {
  const { header, body } = encodeEvent({ at }, codecs, { name: "orders" });
  const { "Micro-Body-Hash": hash, ...earlier } = header;
  assert.equal(hash, "6eb41a78caf9b19c");
  assert.deepEqual([metadataOf(header).toJSON(), Object.keys(headersOf({ header }))], [{}, ["Content-Type"]]);
  assert.deepEqual(decodeEvent({ header: earlier, body }, codecs), { at });
  assert.deepEqual(decodeEvent({ header: earlier, body: utf8('{"at":1}') }, codecs), { at: 1 });
});

test("a schema that asks for a text gets what a date's own toJSON has written, and any other schema the date", () => {
  const day = Object.assign(new Date(at), { toJSON: () => "2027-01-02" });
  const { header, body } = encodeEvent({ days: [day] }, codecs, { name: "orders" });
  const dayFor = (schema) =>
    decodeEvent({ header, body }, codecs, z.object({ days: z.array(schema) })).days[0];
  for (const schema of [z.iso.date(), z.string().nullable()]) assert.equal(dayFor(schema), "2027-01-02");
  for (const schema of [z.date(), z.any(), z.date().or(z.string())]) assert.deepEqual(dayFor(schema), at);
  assert.deepEqual(decodeEvent({ header, body }, codecs, z.looseObject({})).days, [at]);
});
