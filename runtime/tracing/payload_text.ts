/**
 * Writes an input or output as JSON of a bounded size, without credentials.
 *
 * @module
 */

import { isSecret, isSecretField, redact, REDACTED } from "../system/redact.ts";

const MAX_DEPTH = 32;
const JWT = /\beyJ[\w-]{8,}\.[\w.-]*/g;
/** Members that say what the member `value` is, as in a list of headers or in protobuf's `oneof`. */
const NAMING = ["name", "key", "case"];

/** Collects the values of one direction of a call: a single value, or the items of a stream. */
export class PayloadText {
  /** A line of JSON for each value. */
  text = "";
  /** Whether something was left out because of its size or type. The text may then end within a value. */
  isCut = false;
  readonly #longest: number;

  /** @param longest Most characters. */
  constructor(longest: number) {
    this.#longest = longest;
  }

  /** Adds a value as it is now. Never throws: the call must not fail because it is recorded. */
  add(value: unknown): void {
    if (value === undefined) return;
    try {
      if (this.text !== "") this.#append("\n");
      this.#write(value, 0);
    } catch {
      this.isCut = true;
    }
  }

  #append(part: string): void {
    const room = this.#longest - this.text.length;
    this.text += part.slice(0, room).toWellFormed();
    if (part.length > room) throw new RangeError("The text is full");
  }

  #write(value: unknown, depth: number): void {
    if (depth > MAX_DEPTH) throw new RangeError("The value is too deep");
    if (typeof value === "string") return this.#string(value);
    if (typeof value === "bigint") return this.#append(String(value));
    if (typeof value !== "object" || value === null) return this.#append(JSON.stringify(value) ?? "null");
    if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) {
      // Bytes cannot be searched for credentials.
      this.isCut = true;
      return this.#string(`[${value.byteLength} bytes]`);
    }
    if ("toJSON" in value && typeof value.toJSON === "function") {
      return this.#write(value.toJSON(), depth + 1);
    }
    if (Array.isArray(value) || value instanceof Set) return this.#list(value, depth);
    this.#object(value instanceof Map ? Object.fromEntries(value) : value as Record<string, unknown>, depth);
  }

  #string(value: string): void {
    // More than fits is searched, so that the end of the text cannot split a secret.
    const start = value.slice(0, 2 * this.#longest);
    if (start.length < value.length) this.isCut = true;
    this.#append(JSON.stringify(redact(start).replaceAll(JWT, REDACTED)));
  }

  #list(items: Iterable<unknown>, depth: number): void {
    let separator = "";
    this.#append("[");
    for (const item of items) {
      this.#append(separator);
      const isSecretPair = Array.isArray(item) && item.length === 2 && namesSecret(item[0]);
      this.#write(isSecretPair ? [item[0], REDACTED] : item, depth + 1);
      separator = ",";
    }
    this.#append("]");
  }

  #object(members: Readonly<Record<string, unknown>>, depth: number): void {
    let separator = "";
    this.#append("{");
    for (const [key, member] of Object.entries(members)) {
      if (member === undefined || key === "$typeName") continue;
      this.#append(separator);
      this.#string(key);
      this.#append(":");
      const isHidden = isSecretField(key, member) ||
        key === "value" && NAMING.some((name) => namesSecret(members[name]));
      this.#write(isHidden ? REDACTED : member, depth + 1);
      separator = ",";
    }
    this.#append("}");
  }
}

function namesSecret(name: unknown): boolean {
  return typeof name === "string" && /^[\w.-]{1,100}$/.test(name) && isSecret(name);
}
