/** Compares muon's protobuf codec with protobuf-es, on random messages with every kind of field. */
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { create, type DescMessage, fromBinary, toBinary } from "@bufbuild/protobuf";
import { EmptySchema } from "@bufbuild/protobuf/wkt";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { type Fields, MessageType } from "../derived/message_type.ts";
import { below, type Random, seeded } from "../../../runtime/base/system/random.ts";
import { concat } from "../../../runtime/base/util/bytes.ts";
import {
  FieldsSchema,
  WithProto2Schema,
  WithStructSchema,
  WithWrapperSchema,
} from "../../../tests/fixtures/proto/fields_pb.ts";
import { randomMessage } from "../../../tests/support/random_messages.ts";
import { binaryMarshal } from "./binary.ts";

/** Random messages for each test. */
const CASES = Number(process.env.PROTOBUF_CASES ?? 150);

const ours = binaryMarshal(FieldsSchema);
const encodeTheirs = (value: Fields, desc: DescMessage = FieldsSchema) => toBinary(desc, create(desc, value));

/** Runs a check with one seed after another. */
function forEachSeed(check: (random: Random) => void, cases = CASES): void {
  for (let seed = 1; seed <= cases; seed++) {
    try {
      check(seeded(seed));
    } catch (cause) {
      throw new Error(`Failed with seed ${seed}: ${String(cause).slice(0, 2_000)}`);
    }
  }
}

test("random messages are encoded and decoded exactly as by protobuf-es", () => {
  assert.ok(ours instanceof MessageType, "this must test muon's own codec");
  forEachSeed((random) => {
    const value = randomMessage(random);
    const bytes = encodeTheirs(value);
    const first = ours.encode(value);
    const decoded = ours.decode(bytes);
    assert.deepEqual(decoded, fromBinary(FieldsSchema, bytes));
    assert.deepEqual(ours.encode(decoded), bytes);
    // Checked last: messages share a buffer.
    assert.deepEqual(first, bytes);
  });
});

test("two concatenated messages are merged as by protobuf-es", () => {
  forEachSeed((random) => {
    const bytes = concat([ours.encode(randomMessage(random)), ours.encode(randomMessage(random))]);
    assert.deepEqual(ours.decode(bytes), fromBinary(FieldsSchema, bytes));
  });
});

test("unknown fields and groups are kept, and written again", () => {
  const empty = binaryMarshal(EmptySchema);
  forEachSeed((random) => {
    const bytes = concat([Uint8Array.of(0x0b, 0x08, 1, 0x0c), ours.encode(randomMessage(random, 0.1))]);
    assert.deepEqual(empty.decode(bytes), fromBinary(EmptySchema, bytes));
    assert.deepEqual(empty.encode(empty.decode(bytes)), bytes);
  });
});

test("damaged messages are refused with invalid_argument, or decoded to a valid message", () => {
  let refused = 0;
  forEachSeed((random) => {
    const bytes = ours.encode(randomMessage(random, 0.05)).slice(0, 300);
    bytes[below(random, bytes.length)] = below(random, 256);
    let decoded: Fields;
    try {
      decoded = ours.decode(bytes) as Fields;
    } catch (error) {
      refused++;
      return assert.ok(error instanceof MuonError && error.status === "invalid_argument");
    }
    assert.deepEqual(ours.decode(encodeTheirs(decoded)), decoded);
  }, CASES * 4);
  assert.ok(refused > CASES && refused < CASES * 3, `${refused} were refused`);
});

test("lists of numbers are read both packed and expanded", () => {
  const { manyInt32, expandedSint32 } = ours.decode(Uint8Array.of(0xa0, 1, 7, 0x9a, 2, 2, 1, 2)) as Fields;
  assert.deepEqual([manyInt32, expandedSint32], [[7], [-1, 1]]);
});

test("hostile messages are refused with the reason", () => {
  let deep: Fields = {};
  for (let n = 0; n < 201; n++) deep = { oneFields: deep };
  assert.throws(() => ours.encode(deep), /nested deeper than 200/);
  const cases: [Iterable<number>, RegExp][] = [
    [encodeTheirs(deep), /nested deeper/],
    [new Uint8Array(100_000).fill(0x0b), /nested deeper/],
    [[0x7a, 0x80, 0x80, 0x80, 0x80, 0x10], /ends in the middle/],
    [[0x8a, 1, 1, 0x18, 1], /ends in the middle/],
    [[0x18, ...new Uint8Array(11).fill(0x80)], /longer than 10 bytes/],
    [new Uint8Array(150_000).map((_, at) => [0x92, 2, 0][at % 3]!), /fields in memory/],
    [[0, 0], /field number/],
    [[0x0f], /wire type 7/],
    [[0x72, 1, 0xff], /cannot read Fields/],
  ];
  for (const [bytes, reason] of cases) assert.throws(() => ours.decode(Uint8Array.from(bytes)), reason);
});

test("a value of the wrong type is refused with the name of its field", () => {
  const wrong = {
    oneInt32: 2 ** 31,
    oneUint32: -1,
    oneSint32: 1.5,
    oneInt64: 2n ** 63n,
    oneUint64: -1n,
    oneFixed64: 2 ** 53,
    oneFloat: 1e39,
    oneBool: 1,
    oneString: 5,
    oneBytes: "",
    oneFields: new Date(),
    manyString: "abc",
    byString: new Map(),
    byInt32: { one: "" },
  };
  for (const [key, value] of Object.entries(wrong)) {
    assert.throws(
      () => ours.encode({ manyFields: [{ [key]: value }] }),
      new RegExp(`field "${key}": expected`),
    );
  }
});

test("a getter may encode another message", () => {
  const value = {
    oneInt32: 1,
    get oneBytes() {
      return ours.encode({ oneString: "inner" });
    },
  };
  assert.deepEqual(ours.encode(value), encodeTheirs({ ...value }));
});

test("wrappers, Struct and proto2 have the values that protobuf-es gives them", () => {
  const cases: [DescMessage, Fields][] = [
    [WithWrapperSchema, { count: 0 }],
    [WithStructSchema, { data: { list: [1, null] } }],
    [WithProto2Schema, { options: { packed: false } }],
  ];
  for (const [desc, value] of cases) {
    const marshal = binaryMarshal(desc);
    assert.deepEqual(marshal.decode(marshal.encode(value)), create(desc, value));
    assert.throws(() => marshal.decode(Uint8Array.of(0x0a, 5)), { status: "invalid_argument" });
  }
});
