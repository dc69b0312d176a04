/**
 * Writes an input or output as JSON of a bounded size, without credentials.
 *
 * @module
 */

import { isSecret, isSecretField, redact, REDACTED } from "../system/redact.ts";

const MAX_DEPTH = 32;
const JWT_PATTERN = /\beyJ[\w-]{8,}\.[\w.-]*/g;
/** The fields that may hold the name of a sibling field `value`, as in a list of headers or in protobuf's `oneof`. */
const NAME_FIELDS = ["name", "key", "case"];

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
    this.#append(JSON.stringify(redact(start).replaceAll(JWT_PATTERN, REDACTED)));
  }

  #writeList(items: Iterable<unknown>, depth: number): void {
    let separator = "";
    this.#append("[");
    for (const item of items) {
      this.#append(separator);
      const isSecretPair = Array.isArray(item) && item.length === 2 && isSecretName(item[0]);
      this.#writeValue(isSecretPair ? [item[0], REDACTED] : item, depth + 1);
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
      const isHidden = isSecretField(key, member) ||
        key === "value" && NAME_FIELDS.some((name) => isSecretName(members[name]));
      this.#writeValue(isHidden ? REDACTED : member, depth + 1);
      separator = ",";
    }
    this.#append("}");
  }
}

function isSecretName(name: unknown): boolean {
  return typeof name === "string" && /^[\w.-]{1,100}$/.test(name) && isSecret(name);
}
