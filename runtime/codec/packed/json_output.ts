/**
 * Writes an output as the JSON that a gateway would make of its CBOR, so that the gateway can pass the bytes on.
 *
 * @module
 */

import { hasFourDigitYear, isoTime } from "../../util/iso_time.ts";
import { DEEPEST, encodePlain, LONGEST } from "../cbor/plain_writer.ts";
import { AS_JSON } from "./format.ts";

const { hasOwnProperty } = Object.prototype;

/** An output that its service has written as JSON. */
export class JsonOutput {
  /** The JSON, in UTF-8. */
  readonly bytes: Uint8Array;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }
}

/**
 * A copy of a value, with its dates as text. Copying ends at the first part for which `JSON.stringify` would not do, and
 * the rest is taken over as it is. Only the copy is encoded, so getters run no more often than for CBOR.
 */
export class Snapshot {
  readonly #maxMessage: number;
  readonly #copy: unknown;
  /** Whether `JSON.stringify` writes the copy as a gateway would. */
  #fitsJson = true;
  /** How many bytes longer than the JSON the CBOR can be, apart from the heads of very long texts. */
  #cborExcess = 0;
  /** How many more items, fields and characters may be copied. A value may contain the same list again and again. */
  #left: number;
  /** Three entries for each date: the list or object of the copy that has its text, its key there, and the date. */
  readonly #dates: unknown[] = [];

  /**
   * @param maxMessage Most bytes of the message, and of the value in CBOR.
   * @throws What a getter throws.
   */
  constructor(value: object, maxMessage: number) {
    this.#maxMessage = maxMessage;
    this.#left = Math.min(maxMessage, LONGEST);
    this.#copy = this.#copyContainer(value, DEEPEST);
  }

  /** Returns the message with the JSON; `undefined` if CBOR must be sent. */
  toMessage(): Uint8Array | undefined {
    if (!this.#fitsJson || this.#left < 0) return undefined;
    const json = JSON.stringify(this.#copy);
    // CBOR replaces lone surrogates, which can even make two keys the same.
    const message = json.includes("\\ud") ? undefined : messageOf(json);
    if (message === undefined) return undefined;
    // In CBOR, the head of a text or list is two bytes longer from 65,536 bytes or items on.
    return message.length + this.#cborExcess + (message.length >> 15) > this.#maxMessage
      ? undefined
      : message;
  }

  /** Returns the copy with its dates. After that, {@link Snapshot.toMessage} must not be called. */
  toValue(): unknown {
    const dates = this.#dates;
    for (let i = 0; i < dates.length; i += 3) {
      (dates[i] as Record<string, unknown>)[dates[i + 1] as string] = dates[i + 2];
    }
    return this.#copy;
  }

  /** @param holder The list or object of the copy that gets the item. */
  #copyItem(item: unknown, levels: number, holder: object, key: string | number): unknown {
    switch (typeof item) {
      case "string":
        this.#left -= item.length;
        return item;
      case "boolean":
        return item;
      case "number":
        // CBOR takes nine bytes for `0.5`.
        if (!Number.isInteger(item)) this.#cborExcess += 6;
        return Math.abs(item) <= Number.MAX_SAFE_INTEGER ? item : this.#unfit(item);
      case "undefined":
        // JSON leaves out such a field, and refuses such an item of a list.
        if (typeof key !== "string") return this.#unfit(item);
        this.#cborExcess += 3 * key.length + 6;
        return item;
      case "object": {
        if (item === null || !this.#fitsJson) return item;
        if (!(item instanceof Date)) return this.#copyContainer(item, levels);
        if (item.constructor !== Date || !hasFourDigitYear(item.getTime())) return this.#unfit(item);
        this.#dates.push(holder, key, item);
        return isoTime(item.getTime());
      }
      default:
        return this.#unfit(item);
    }
  }

  #copyContainer(value: object, levels: number): unknown {
    // As in `encodePlain`, the items need a level, too.
    if (levels <= 1) return this.#unfit(value);
    if (Array.isArray(value)) {
      const isPlain = value.constructor === Array && !("toJSON" in value);
      return isPlain ? this.#copyList(value, levels) : this.#unfit(value);
    }
    const isPlain = Object.getPrototypeOf(value) === Object.prototype && !("toJSON" in value);
    return isPlain ? this.#copyObject(value as Record<string, unknown>, levels) : this.#unfit(value);
  }

  #copyObject(value: Readonly<Record<string, unknown>>, levels: number): unknown {
    if (this.#left < 0) return this.#unfit(value);
    // Engines copy a whole object, and walk it with `for … in`, much faster than they look up each key.
    const copy: Record<string, unknown> = { ...value };
    for (const key in copy) {
      if (key === "__proto__" || !hasOwnProperty.call(copy, key)) return this.#unfit(copy);
      this.#left -= key.length + 1;
      const item = copy[key];
      const copied = this.#copyItem(item, levels - 1, copy, key);
      if (typeof item === "object") copy[key] = copied;
    }
    return copy;
  }

  #copyList(value: readonly unknown[], levels: number): unknown {
    const { length } = value;
    this.#left -= length;
    if (this.#left < 0) return this.#unfit(value);
    const copy: unknown[] = [];
    for (let i = 0; i < length; i++) copy.push(this.#copyItem(value[i], levels - 1, copy, i));
    return copy;
  }

  /** Notes that CBOR must be sent. Returns the value. */
  #unfit(value: unknown): unknown {
    this.#fitsJson = false;
    return value;
  }
}

/** Returns the mark and the JSON, in a buffer of the plain writer: the mark takes the place of a CBOR text's head. */
function messageOf(json: string): Uint8Array | undefined {
  const text = encodePlain(json);
  if (text === undefined) return undefined;
  const info = text[0]! & 31;
  const message = text.subarray(info < 24 ? 0 : 1 << (info - 24));
  message[0] = AS_JSON;
  return message;
}
