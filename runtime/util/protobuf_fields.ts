/**
 * Reads and writes the fields of the few small protobuf messages that are part of a protocol, without a library.
 * Source: {@link https://protobuf.dev/programming-guides/encoding/ | protobuf's encoding}.
 *
 * @module
 */

import { concat } from "./bytes.ts";

/** Encodes a length-delimited field. `key` is `number << 3 | 2`, for field numbers up to 15. */
export function bytesField(key: number, value: Uint8Array): Uint8Array {
  const head = [key];
  let rest = value.length;
  for (; rest > 0x7f; rest >>>= 7) head.push(rest & 0x7f | 0x80);
  head.push(rest);
  return concat([Uint8Array.from(head), value]);
}

/**
 * Encodes a varint field. `key` is `number << 3`, for field numbers up to 15.
 *
 * @throws {RangeError} If the value is not a non-negative integer.
 */
export function varintField(key: number, value: number): Uint8Array {
  if (!Number.isSafeInteger(value) || value < 0) {
    throw new RangeError(`A varint must be a whole number from 0: current value is ${value}`);
  }
  const bytes = [key];
  let rest = value;
  for (; rest > 0x7f; rest = Math.floor(rest / 128)) bytes.push(rest % 128 | 0x80);
  return Uint8Array.from([...bytes, rest]);
}

/**
 * Yields the key (`number << 3 | wire type`) and the bytes of each field. Skips fields that are varints.
 *
 * @param name The name of the message, for error messages.
 * @throws {RangeError} If the message is malformed.
 */
export function* fieldsOf(message: Uint8Array, name: string): Generator<[number, Uint8Array], void> {
  let at = 0;
  const take = (length: number): Uint8Array => {
    if (at + length > message.length) throw new RangeError(`${name} is cut`);
    return message.subarray(at, at += length);
  };
  const varint = (): number => {
    let value = 0;
    for (let scale = 1;; scale *= 128) {
      const byte = take(1)[0]!;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
      // A varint has at most ten bytes.
      if (scale >= 128 ** 9) throw new RangeError(`a number of ${name} has no end`);
    }
  };
  while (at < message.length) {
    const key = varint();
    const type = key & 7;
    if (type === 0) varint();
    else if (type === 1) yield [key, take(8)];
    else if (type === 2) yield [key, take(varint())];
    else if (type === 5) yield [key, take(4)];
    else throw new RangeError(`${name} has a field of wire type ${type}`);
  }
}
