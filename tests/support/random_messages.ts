/**
 * Random protobuf messages with every kind of field.
 *
 * @module
 */

import { type DescField, ScalarType } from "@bufbuild/protobuf";
import type { Fields } from "../../interop/protobuf/derived/message_type.ts";
import { below, type Random } from "../../runtime/base/system/random.ts";
import { FieldsSchema } from "../fixtures/proto/fields_pb.ts";

function pick<T>(random: Random, choices: readonly T[]): T {
  return choices[below(random, choices.length)]!;
}

/** Half of the integers are next to a power of two, where encodings change their length. */
function randomInteger(random: Random): bigint {
  const shift = BigInt(below(random, 65));
  const any = BigInt(below(random, 2 ** 32)) << 32n | BigInt(below(random, 2 ** 32));
  return pick(random, [1n, -1n]) * pick(random, [any >> shift, (1n << shift) - BigInt(below(random, 2))]);
}

function randomScalar(random: Random, type: ScalarType): unknown {
  const name = ScalarType[type];
  const length = random.next() < 0.02
    ? 16_370 + below(random, 30)
    : pick(random, [0, 1, 8, 24, 25, 127, 128]);
  if (name === "BOOL") return random.next() < 0.5;
  if (name === "BYTES") return new Uint8Array(length).map((_, at) => at * 7);
  if (name === "STRING") {
    return pick(random, ["a", "\0", "é", "\u0100", "\ufeff", "😀", "__proto__"]).repeat(length);
  }
  if (name === "DOUBLE" || name === "FLOAT") {
    return pick(random, [0, -0, NaN, -Infinity, 1e-45, random.next() * 1e9]);
  }
  const cut = /^(UINT|FIXED)/.test(name) ? BigInt.asUintN : BigInt.asIntN;
  return name.endsWith("32") ? Number(cut(32, randomInteger(random))) : cut(64, randomInteger(random));
}

function randomField(random: Random, field: DescField, share: number): unknown {
  const one = () => {
    if (field.message !== undefined) return randomMessage(random, share / 3);
    const value = randomScalar(random, field.scalar ?? ScalarType.INT32);
    return "longAsString" in field && field.longAsString ? String(value) : value;
  };
  const count = { length: below(random, field.message === undefined ? 20 : 3) };
  if (field.fieldKind === "list") return Array.from(count, one);
  if (field.fieldKind !== "map") return one();
  return Object.fromEntries(Array.from(count, () => [String(randomScalar(random, field.mapKey)), one()]));
}

/** Returns the fields of a message. `share` is the probability that a field is set. */
export function randomMessage(random: Random, share = 0.3): Fields {
  const message: Fields = {};
  for (const field of FieldsSchema.fields.filter(() => random.next() < share)) {
    const value = randomField(random, field, share);
    if (field.oneof === undefined) message[field.localName] = value;
    else message[field.oneof.localName] = { case: field.localName, value };
  }
  return message;
}
