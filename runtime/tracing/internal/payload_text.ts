/**
 * Writes an input or output as JSON of a bounded size, without credentials.
 *
 * @module
 */

import { redactText, shownItem, shownMember } from "../redacted_values.ts";

const MAX_DEPTH = 32;

/** Collects the values of one direction of a call: a single value, or the items of a stream. */
export class PayloadText {
  /** The recorded values, as one line of JSON for each value. */
  text = "";
  /** Whether something was left out because of its size or type. The text may then end within a value. */
  isCut = false;
  readonly #maxLength: number;

  /** @param maxLength The maximum length of the text, in characters. */
  constructor(maxLength: number) {
    this.#maxLength = maxLength;
  }

  /** Adds a snapshot of a value. Never throws, because recording must not make the call fail. */
  add(value: unknown): void {
    if (value === undefined) return;
    try {
      if (this.text !== "") this.#append("\n");
      this.#writeValue(value, 0);
    } catch {
      this.isCut = true;
    }
  }

  #append(part: string): void {
    const remainingLength = this.#maxLength - this.text.length;
    this.text += part.slice(0, remainingLength).toWellFormed();
    if (part.length > remainingLength) throw new RangeError("The text is full");
  }

  #writeValue(value: unknown, depth: number): void {
    if (depth > MAX_DEPTH) throw new RangeError("The value is too deep");
    if (typeof value === "string") return this.#writeString(value);
    if (typeof value === "bigint") return this.#append(String(value));
    if (typeof value !== "object" || value === null) return this.#append(JSON.stringify(value) ?? "null");
    if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) {
      // Leave bytes out, because they cannot be searched for credentials.
      this.isCut = true;
      return this.#writeString(`[${value.byteLength} bytes]`);
    }
    if ("toJSON" in value && typeof value.toJSON === "function") {
      return this.#writeValue(value.toJSON(), depth + 1);
    }
    if (Array.isArray(value) || value instanceof Set) return this.#writeList(value, depth);
    this.#writeObject(
      value instanceof Map ? Object.fromEntries(value) : value as Record<string, unknown>,
      depth,
    );
  }

  #writeString(value: string): void {
    // Search twice as much text as fits, so that cutting the text cannot split a secret and leave its beginning
    // unredacted.
    const start = value.slice(0, 2 * this.#maxLength);
    if (start.length < value.length) this.isCut = true;
    this.#append(JSON.stringify(redactText(start)));
  }

  #writeList(items: Iterable<unknown>, depth: number): void {
    let separator = "";
    this.#append("[");
    for (const item of items) {
      this.#append(separator);
      this.#writeValue(shownItem(item), depth + 1);
      separator = ",";
    }
    this.#append("]");
  }

  #writeObject(members: Readonly<Record<string, unknown>>, depth: number): void {
    let separator = "";
    this.#append("{");
    for (const [key, member] of Object.entries(members)) {
      if (member === undefined || key === "$typeName") continue;
      this.#append(separator);
      this.#writeString(key);
      this.#append(":");
      this.#writeValue(shownMember(members, key), depth + 1);
      separator = ",";
    }
    this.#append("}");
  }
}
