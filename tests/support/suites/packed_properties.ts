/**
 * What must hold for packed CBOR with any value and any bytes. The short and the long tests share it.
 *
 * @module
 */

import assert from "node:assert/strict";
import { cbor } from "../../../runtime/codec/cbor/cbor.ts";
import type { Marshal } from "../../../runtime/codec/codec.ts";
import { json } from "../../../runtime/codec/json.ts";
import { JSON_OUTPUT_MARK, PACKED_MARK } from "../../../runtime/codec/packed/format.ts";
import { JsonOutput } from "../../../runtime/codec/packed/json_output.ts";
import { createPacker } from "../../../runtime/codec/packed/packed.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { below, seeded } from "../../../runtime/base/system/random.ts";
import { looseText, toHex } from "../../../runtime/base/util/bytes.ts";
import { hasBrokenKeys, pick, randomValue } from "../random_values.ts";

/** Plain CBOR, with which packed CBOR is compared. */
export const PLAIN: Marshal = cbor().bind();
const JSON_CODEC = json().bind();

/** Returns a marshal of packed CBOR. */
export function packed({ maxMessage = 4_194_304, maxDepth = 64, json }: {
  readonly maxMessage?: number;
  readonly maxDepth?: number;
  readonly json?: "writes" | "reads" | undefined;
} = {}): Marshal {
  const plain = cbor({ maxDepth }).bind();
  return createPacker(plain).marshal(plain, { maxSent: maxMessage, maxReceived: maxMessage }, json);
}

/** Returns the result of a function, or the text of its error. */
export function outcomeOf(work: () => unknown): unknown {
  try {
    return work();
  } catch (error) {
    return `failed: ${error}`;
  }
}

/** Asserts that a value arrives as with CBOR, and that a gateway makes the same JSON of it. */
export function assertAsCbor(value: unknown, label?: string): void {
  const through = (writer: Marshal, reader: Marshal): unknown => reader.decode(writer.encode(value));
  const expected = outcomeOf(() => through(PLAIN, PLAIN));
  const actual = outcomeOf(() => through(packed(), packed()));
  assert.deepEqual(actual, expected, label);
  // The order of keys counts, too.
  assert.equal(toHex(PLAIN.encode(actual)), toHex(PLAIN.encode(expected)), label);
  const bodyOf = (output: unknown): string =>
    looseText(output instanceof JsonOutput ? output.bytes : JSON_CODEC.encode(output));
  assert.equal(
    outcomeOf(() => bodyOf(through(packed({ json: "writes" }), packed({ json: "reads" })))),
    outcomeOf(() => bodyOf(through(PLAIN, PLAIN))),
    label,
  );
}

/** Asserts that a value fits a limit exactly if its CBOR does, and that the error would name the size of the CBOR. */
export function assertSameLimit(value: unknown, label: string): void {
  const { length } = PLAIN.encode(value);
  for (const json of [undefined, "writes"] as const) {
    assert.equal(packed({ maxMessage: length - 1, json }).encode(value).length, length, label);
    const fitting = packed({ maxMessage: length, json }).encode(value);
    assert.ok(fitting.length <= length, label);
    packed({ maxMessage: length, json: "reads" }).decode(fitting);
  }
}

/** Compares packed and plain CBOR for the values of many seeds. */
export function compareSeeds(first: number, count: number): void {
  const sent = { packed: 0, json: 0, refused: 0 };
  for (let seed = first; seed < first + count; seed++) {
    const value = randomValue(seed);
    assertAsCbor(value, `seed ${seed}`);
    if (typeof outcomeOf(() => PLAIN.encode(value)) === "string") {
      sent.refused++;
      continue;
    }
    // Near the limit, such keys are written once, so the value takes fewer bytes than in plain CBOR.
    if (!hasBrokenKeys(seed)) assertSameLimit(value, `seed ${seed}`);
    if (packed().encode(value)[0] === PACKED_MARK) sent.packed++;
    if (packed({ json: "writes" }).encode(value)[0] === JSON_OUTPUT_MARK) sent.json++;
  }
  assert.ok(
    sent.packed > count / 5 && sent.json > count / 5 && sent.refused > count / 50,
    JSON.stringify(sent),
  );
}

const TELLING_BYTES = [
  0x00,
  0x1b,
  0x22,
  0x5b,
  0x5c,
  0x60,
  0x80,
  0x9a,
  0x9f,
  0xa1,
  0xba,
  0xe0,
  0xe1,
  0xe2,
  0xe3,
  0xfc,
  0xff,
];

/** Damages packed messages. Each must be refused with a `MuonError`, or give a value that plain CBOR carries, too. */
export function fuzzSeeds(first: number, count: number): void {
  const marshal = packed();
  const seen = { read: 0, refused: 0 };
  for (let seed = first; seed < first + count; seed++) {
    const message = outcomeOf(() => marshal.encode(randomValue(seed))) as Uint8Array;
    if (message[0] !== PACKED_MARK) continue;
    const random = seeded(seed);
    for (let round = 0; round < 40; round++) {
      const bytes = message.slice(0, round % 10 === 0 ? 1 + below(random, message.length) : undefined);
      for (let changes = 1 + below(random, 3); changes > 0; changes--) {
        const place = 1 + below(random, bytes.length);
        if (round % 3 === 0) bytes.copyWithin(place, below(random, bytes.length), place + below(random, 40));
        else bytes[place] = round % 3 === 1 ? below(random, 256) : pick(random, TELLING_BYTES);
      }
      let value: unknown;
      try {
        value = marshal.decode(bytes);
      } catch (error) {
        assert.ok(
          error instanceof MuonError && error.status === "invalid_argument",
          `seed ${seed}: ${error}`,
        );
        seen.refused++;
        continue;
      }
      assertHarmless(value, 0);
      seen.read++;
    }
  }
  assert.ok(seen.read > count && seen.refused > count, JSON.stringify(seen));
}

function assertHarmless(value: unknown, depth: number): void {
  assert.notEqual(typeof value, "symbol");
  if (typeof value === "string") assert.ok(value.isWellFormed());
  if (typeof value !== "object" || value === null || value instanceof Date || value instanceof Uint8Array) {
    return;
  }
  if (value instanceof Map || value instanceof Set || ArrayBuffer.isView(value)) return;
  assert.ok(depth < 64);
  assert.equal(Object.getPrototypeOf(value), Array.isArray(value) ? Array.prototype : Object.prototype);
  assert.ok(!Object.hasOwn(value, "__proto__"));
  for (const item of Object.values(value)) assertHarmless(item, depth + 1);
}
