/**
 * Reads and writes the fields of the few small protobuf messages that are part of a protocol, without a library.
 * Source: {@link https://protobuf.dev/programming-guides/encoding/ | protobuf's encoding}.
 *
 * @module
 */

import { concat } from "./bytes.ts";

/** Encodes a length-delimited field. `key` is `number << 3 | 2`, for field numbers up to 15. */
export function bytesField(key: number, value: Uint8Array): Uint8Array {
  const prefixBytes = [key];
  let remainingBits = value.length;
  for (; remainingBits > 0x7f; remainingBits >>>= 7) prefixBytes.push(remainingBits & 0x7f | 0x80);
  prefixBytes.push(remainingBits);
  return concat([Uint8Array.from(prefixBytes), value]);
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
  let remainingBits = value;
  for (; remainingBits > 0x7f; remainingBits = Math.floor(remainingBits / 128)) {
    bytes.push(remainingBits % 128 | 0x80);
  }
  return Uint8Array.from([...bytes, remainingBits]);
}

/**
 * Yields the key (`number << 3 | wire type`) and the bytes of each field. Skips fields that are varints.
 *
 * @param name The name of the message, for error messages.
 * @throws {RangeError} If the message is malformed.
 */
export function* fieldsOf(message: Uint8Array, name: string): Generator<[number, Uint8Array], void> {
  let offset = 0;
  const takeBytes = (length: number): Uint8Array => {
    if (offset + length > message.length) throw new RangeError(`${name} is cut`);
    return message.subarray(offset, offset += length);
  };
  const readVarint = (): number => {
    let value = 0;
    for (let scale = 1;; scale *= 128) {
      const byte = takeBytes(1)[0]!;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
      // A varint has at most ten bytes.
      if (scale >= 128 ** 9) throw new RangeError(`a number of ${name} has no end`);
    }
  };
  while (offset < message.length) {
    const key = readVarint();
    const type = key & 7;
    if (type === 0) readVarint();
    else if (type === 1) yield [key, takeBytes(8)];
    else if (type === 2) yield [key, takeBytes(readVarint())];
    else if (type === 5) yield [key, takeBytes(4)];
    else throw new RangeError(`${name} has a field of wire type ${type}`);
  }
}
