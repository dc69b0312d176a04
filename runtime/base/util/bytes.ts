/**
 * Helpers for bytes and text: UTF-8, hex and base64.
 *
 * @module
 */

const encoder = new TextEncoder();
const decoder = /* @__PURE__ */ new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const documentDecoder = /* @__PURE__ */ new TextDecoder("utf-8", { fatal: true });
const lenient = /* @__PURE__ */ new TextDecoder("utf-8", { ignoreBOM: true });

/** An empty array. */
export const EMPTY: Uint8Array = /* @__PURE__ */ new Uint8Array(0);

/** Whether a value is a `Uint8Array`, also one of another realm: Jest and `node:vm` have their own. */
export function isBytes(value: unknown): value is Uint8Array {
  return value instanceof Uint8Array ||
    (ArrayBuffer.isView(value) &&
      Object.prototype.toString.call(value) === "[object Uint8Array]");
}

/** Whether `bytes` has the first `length` bytes of `these` at position `at`. */
export function hasAt(bytes: Uint8Array, at: number, these: Uint8Array, length: number): boolean {
  if (at + length > bytes.length) return false;
  for (let i = 0; i < length; i++) if (bytes[at + i] !== these[i]) return false;
  return true;
}

/** Encodes a text as UTF-8. */
export function utf8(text: string): Uint8Array {
  return encoder.encode(text);
}

/**
 * Writes a text as UTF-8 into an array, as far as there is room. Returns how many UTF-16 units it read and how many
 * bytes it wrote.
 */
export function utf8Into(
  text: string,
  into: Uint8Array,
): { readonly read: number; readonly written: number } {
  return encoder.encodeInto(text, into);
}

/** Longest text that a loop measures faster than the native encoder, in UTF-16 units. */
const SHORT_TEXT = 64;
const SCRATCH_BYTES = 16_384;
/** Bytes that are needed only briefly are encoded into this buffer, because allocating an array costs more than encoding. */
let scratch: Uint8Array | undefined;

/** Returns the number of bytes that {@link utf8} makes of a text. */
export function utf8Length(text: string): number {
  if (text.length <= SHORT_TEXT) {
    let units = 0;
    for (let i = 0; i < text.length; i++) units |= text.charCodeAt(i);
    if (units < 0x80) return text.length;
  }
  const { read, written } = utf8Into(text, scratch ??= new Uint8Array(SCRATCH_BYTES));
  return read === text.length ? written : utf8(text).length;
}

/**
 * Decodes UTF-8.
 *
 * @throws {TypeError} If the bytes are not valid UTF-8.
 */
export function text(bytes: Uint8Array): string {
  return decoder.decode(bytes);
}

/** As {@link text}, but without the byte order mark that Windows editors and PowerShell write before a document. */
export function documentText(bytes: Uint8Array): string {
  return documentDecoder.decode(bytes);
}

/** Decodes UTF-8, with U+FFFD for invalid bytes. Use it for messages to people. */
export function looseText(bytes: Uint8Array): string {
  return lenient.decode(bytes);
}

/** Returns the bytes in lower-case hex. */
export function toHex(bytes: Uint8Array): string {
  // Pages load this function too, and browsers of before 2025 lack the method.
  return bytes.toHex?.() ?? Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** Returns the bytes of a text that has only pairs of hex digits. */
export function fromHex(hex: string): Uint8Array {
  const bytes = new Uint8Array(hex.length / 2);
  fromHexInto(hex, bytes, 0);
  return bytes;
}

/** As {@link fromHex}, but writes the bytes into an array, from position `at` on. */
export function fromHexInto(hex: string, into: Uint8Array, at: number): void {
  for (let i = 0; i < hex.length; i += 2) into[at + i / 2] = (hexDigit(hex, i) << 4) | hexDigit(hex, i + 1);
}

/** Returns the value of the hex digit at a position, in either case. */
export function hexDigit(hex: string, at: number): number {
  const code = hex.charCodeAt(at);
  // Without a branch, which the processor would often mispredict in random ids.
  return (code & 15) + 9 * (code >> 6);
}

/** Joins arrays of bytes, in order. A single array is returned as it is. */
export function concat(parts: readonly Uint8Array[]): Uint8Array {
  if (parts.length === 1) return parts[0]!;
  let length = 0;
  for (const part of parts) length += part.length;
  const whole = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/**
 * Encodes bytes as standard base64 with padding
 * ({@link https://www.rfc-editor.org/rfc/rfc4648#section-4 | RFC 4648 §4}).
 *
 * @example
 * ```ts
 * toBase64(utf8("hi")); // "aGk="
 * ```
 */
export function toBase64(bytes: Uint8Array): string {
  return plainBytes(bytes).toBase64();
}

/** Encodes bytes as standard base64 without padding, as Connect and gRPC send it. */
export function toUnpaddedBase64(bytes: Uint8Array): string {
  return plainBytes(bytes).toBase64({ omitPadding: true });
}

/**
 * Decodes standard base64. Padding may be missing, and ASCII white space is skipped.
 *
 * @throws {SyntaxError} If the text is not base64.
 *
 * @example
 * ```ts
 * fromBase64("aGk="); // Uint8Array [104, 105]
 * ```
 */
export function fromBase64(encoded: string): Uint8Array {
  const digits = encoded.replaceAll(/[\t\n\f\r ]/g, "");
  const missing = (4 - digits.length % 4) % 4;
  if (digits.endsWith("=") && (missing > 0 || digits.at(-3) === "=")) {
    throw new SyntaxError("Invalid base64 padding");
  }
  if (missing === 3) throw new SyntaxError("Invalid base64 length");
  // Only the strict mode refuses bits after the last byte, and it needs the padding.
  return Uint8Array.fromBase64(digits + "=".repeat(missing), { lastChunkHandling: "strict" });
}

/** Encodes bytes as base64 for URLs, without padding ({@link https://www.rfc-editor.org/rfc/rfc4648#section-5 | RFC 4648 §5}). */
export function toBase64Url(bytes: Uint8Array): string {
  return plainBytes(bytes).toBase64({ alphabet: "base64url", omitPadding: true });
}

/** As {@link toBase64Url}, for the UTF-8 of a text. */
export function textToBase64Url(text: string): string {
  const { read, written } = utf8Into(text, scratch ??= new Uint8Array(SCRATCH_BYTES));
  return toBase64Url(read === text.length ? scratch.subarray(0, written) : utf8(text));
}

/** As {@link fromBase64}, but also reads the alphabet for URLs. */
export function fromBase64Url(encoded: string): Uint8Array {
  return fromBase64(encoded.replaceAll("-", "+").replaceAll("_", "/"));
}

/** Returns the same bytes as a plain `Uint8Array`. A `Buffer` has other methods. */
export function plainBytes(bytes: Uint8Array): Uint8Array {
  return bytes.constructor === Uint8Array
    ? bytes
    : new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
