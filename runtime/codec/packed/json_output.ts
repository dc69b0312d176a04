/**
 * Encodes an output as the same JSON that a gateway would produce from its CBOR, so that the gateway can forward the
 * bytes unchanged.
 *
 * @module
 */

import { hasFourDigitYear, isoTime } from "../../base/util/iso_time.ts";
import { DEEPEST, encodePlain, LONGEST } from "../cbor/plain_writer.ts";
import { JSON_OUTPUT_MARK } from "./format.ts";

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
 * A copy of an output, with its dates as text, ready for `JSON.stringify`. Copying stops at the first part that
 * `JSON.stringify` cannot write correctly, and the remaining parts are shared with the original. Only the copy is
 * encoded, so getters run no more often than for CBOR.
 */
export class JsonSnapshot {
  readonly #maxMessage: number;
  readonly #copy: unknown;
  /** Whether `JSON.stringify` writes the copy as a gateway would. */
  #fitsJson = true;
  /**
   * An upper bound on how many bytes longer the CBOR would be than the JSON, not counting the headers of very long
   * texts.
   */
  #cborExcess = 0;
  /**
   * How many more items, fields and characters may be copied. The budget is needed because a value may contain the same
   * list many times.
   */
  #remainingBudget: number;
  /**
   * Three entries for each date: the copied list or object that holds the date's text, its key there, and the original
   * date.
   */
  readonly #dates: unknown[] = [];

  /**
   * @param maxMessage The maximum size in bytes, both of the JSON message and of the value's CBOR.
   * @throws What a getter throws.
   */
  constructor(value: object, maxMessage: number) {
    this.#maxMessage = maxMessage;
    this.#remainingBudget = Math.min(maxMessage, LONGEST);
    this.#copy = this.#copyContainer(value, DEEPEST);
  }

  /** Returns the message with the JSON; `undefined` if CBOR must be sent. */
  toMessage(): Uint8Array | undefined {
    if (!this.#fitsJson || this.#remainingBudget < 0) return undefined;
    const json = JSON.stringify(this.#copy);
    // Use CBOR if the JSON has a lone surrogate: CBOR replaces those, which can even make two keys equal.
    const message = json.includes("\\ud") ? undefined : toJsonMessage(json);
    if (message === undefined) return undefined;
    // Check the size that the CBOR would have. The header of a CBOR text or list is two bytes longer from 65,536 bytes
    // or items on.
    return message.length + this.#cborExcess + (message.length >> 15) > this.#maxMessage
      ? undefined
      : message;
  }

  /** Returns the copy with its original dates restored. After that, {@link JsonSnapshot.toMessage} must not be called. */
  toValue(): unknown {
    const dates = this.#dates;
    for (let i = 0; i < dates.length; i += 3) {
      (dates[i] as Record<string, unknown>)[dates[i + 1] as string] = dates[i + 2];
    }
    return this.#copy;
  }

  /** @param holder The copied list or object that will hold the item. */
  #copyItem(item: unknown, levels: number, holder: object, key: string | number): unknown {
    switch (typeof item) {
      case "string":
        this.#remainingBudget -= item.length;
        return item;
      case "boolean":
        return item;
      case "number":
        // A fraction may be longer in CBOR, which takes nine bytes for `0.5`.
        if (!Number.isInteger(item)) this.#cborExcess += 6;
        return Math.abs(item) <= Number.MAX_SAFE_INTEGER ? item : this.#fallBackToCbor(item);
      case "undefined":
        // JSON leaves out a field that is `undefined`, but cannot represent `undefined` as an item of a list.
        if (typeof key !== "string") return this.#fallBackToCbor(item);
        this.#cborExcess += 3 * key.length + 6;
        return item;
      case "object": {
        if (item === null || !this.#fitsJson) return item;
        if (!(item instanceof Date)) return this.#copyContainer(item, levels);
        if (item.constructor !== Date || !hasFourDigitYear(item.getTime())) return this.#fallBackToCbor(item);
        this.#dates.push(holder, key, item);
        return isoTime(item.getTime());
      }
      default:
        return this.#fallBackToCbor(item);
    }
  }

  #copyContainer(value: object, levels: number): unknown {
    // Require one more level for the container's items, as `encodePlain` does.
    if (levels <= 1) return this.#fallBackToCbor(value);
    if (Array.isArray(value)) {
      const isPlain = value.constructor === Array && !("toJSON" in value);
      return isPlain ? this.#copyList(value, levels) : this.#fallBackToCbor(value);
    }
    const isPlain = Object.getPrototypeOf(value) === Object.prototype && !("toJSON" in value);
    return isPlain ? this.#copyObject(value as Record<string, unknown>, levels) : this.#fallBackToCbor(value);
  }

  #copyObject(value: Readonly<Record<string, unknown>>, levels: number): unknown {
    if (this.#remainingBudget < 0) return this.#fallBackToCbor(value);
    // Spread the object and use `for … in`: JavaScript engines do that much faster than looking up each key.
    const copy: Record<string, unknown> = { ...value };
    for (const key in copy) {
      if (key === "__proto__" || !hasOwnProperty.call(copy, key)) return this.#fallBackToCbor(copy);
      this.#remainingBudget -= key.length + 1;
      const item = copy[key];
      const copiedItem = this.#copyItem(item, levels - 1, copy, key);
      if (typeof item === "object") copy[key] = copiedItem;
    }
    return copy;
  }

  #copyList(value: readonly unknown[], levels: number): unknown {
    const { length } = value;
    this.#remainingBudget -= length;
    if (this.#remainingBudget < 0) return this.#fallBackToCbor(value);
    const copy: unknown[] = [];
    for (let i = 0; i < length; i++) copy.push(this.#copyItem(value[i], levels - 1, copy, i));
    return copy;
  }

  /** Records that the output must be sent as CBOR, and returns the value unchanged. */
  #fallBackToCbor(value: unknown): unknown {
    this.#fitsJson = false;
    return value;
  }
}

/**
 * Returns a message that consists of {@link JSON_OUTPUT_MARK} and the JSON text. The JSON is encoded as a CBOR text, in a buffer
 * of the plain writer, and the marker byte then replaces that text's header.
 */
function toJsonMessage(json: string): Uint8Array | undefined {
  const text = encodePlain(json);
  if (text === undefined) return undefined;
  const additionalInfo = text[0]! & 31;
  const message = text.subarray(additionalInfo < 24 ? 0 : 1 << (additionalInfo - 24));
  message[0] = JSON_OUTPUT_MARK;
  return message;
}
