/**
 * Header fields, and the rules for them.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-8.2 | RFC 9113 §8.2, §8.3}.
 *
 * @module
 */

import type { HeaderField } from "../system/host.ts";

/** A received field. It is classified once, however often the peer refers to it in the header table. */
export interface DecodedField extends HeaderField {
  /** One bit that says what kind of field it is. */
  readonly kind: number;
}

/** What a header list is. */
export type HeaderListKind = "request" | "response" | "trailers";

const METHOD = 1, SCHEME = 2, PATH = 4, AUTHORITY = 8, STATUS = 16, REGULAR = 32, LENGTH = 64, INVALID = 128;
const PSEUDO = METHOD | SCHEME | PATH | AUTHORITY | STATUS;

const NAME = /^[!#$%&'*+\-.^_`|~\da-z]+$/;
const FORBIDDEN_IN_VALUE = /[\0\r\n\u0100-\uffff]/;

/** Headers of an HTTP/1.1 connection, which HTTP/2 forbids. */
export const CONNECTION_HEADERS: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

/** Fields with rules for their value. */
const SPECIAL: ReadonlyMap<string, readonly [kind: number, value: RegExp]> = new Map([
  [":method", [METHOD, /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/]],
  [":scheme", [SCHEME, /^[A-Za-z][A-Za-z\d+.-]*$/]],
  [":path", [PATH, /^(?:\/[\x21-\x7e\x80-\xff]*|\*)$/]],
  [":authority", [AUTHORITY, /^[\x21-\x7e]*$/]],
  [":status", [STATUS, /^\d{3}$/]],
  ["content-length", [LENGTH, /^\d{1,15}$/]],
  ["te", [REGULAR, /^trailers$/i]],
]);

/** Whether HTTP/2 can carry a field that is not a pseudo-header. */
export function isValidField(name: string, value: string): boolean {
  return NAME.test(name) && !FORBIDDEN_IN_VALUE.test(value) && !CONNECTION_HEADERS.has(name);
}

/** Classifies a received field. */
export function decodedField(name: string, value: string): DecodedField {
  const special = SPECIAL.get(name);
  const valid = special === undefined ? isValidField(name, value) : special[1].test(value);
  return { name, value, kind: valid ? special?.[0] ?? REGULAR : INVALID };
}

/** Returns what a header list is, or `undefined` if it is malformed. */
export function kindOfList(fields: readonly DecodedField[]): HeaderListKind | undefined {
  let seen = 0;
  for (const { kind } of fields) {
    const repeated = (seen & kind & ~REGULAR) !== 0;
    const late = (kind & PSEUDO) !== 0 && seen > PSEUDO;
    if (kind === INVALID || repeated || late) return undefined;
    seen |= kind;
  }
  const pseudo = seen & PSEUDO;
  if (pseudo === 0) return "trailers";
  if (pseudo === STATUS) return "response";
  return (pseudo & ~AUTHORITY) === (METHOD | SCHEME | PATH) ? "request" : undefined;
}

/** Returns the value of `content-length`, or `undefined` if it is missing. */
export function contentLength(fields: readonly DecodedField[]): number | undefined {
  for (const { kind, value } of fields) if (kind === LENGTH) return Number(value);
  return undefined;
}

/** Returns the size of a field as HTTP/2's limits count it, in bytes. */
export function sizeOfField({ name, value }: HeaderField): number {
  return name.length + value.length + 32;
}

/** Returns the size of a header list as HTTP/2's limits count it, in bytes. */
export function sizeOfList(fields: readonly HeaderField[]): number {
  let size = 0;
  for (const field of fields) size += sizeOfField(field);
  return size;
}

/** Returns the value of a header, or `null` if it is missing. Repeated fields are joined. */
export function headerOf(fields: readonly HeaderField[], name: string): string | null {
  let found: string | null = null;
  for (const field of fields) {
    if (field.name === name) found = found === null ? field.value : joinValues(found, field);
  }
  return found;
}

/** Whether two lists have the same objects. They do if a peer repeats a list from the header table. */
export function sameFields(one: readonly HeaderField[], other: readonly HeaderField[]): boolean {
  if (one.length !== other.length) return false;
  for (let at = 0; at < one.length; at++) if (one[at] !== other[at]) return false;
  return true;
}

/** Appends the value of a repeated field. */
export function joinValues(before: string, { name, value }: HeaderField): string {
  return `${before}${name === "cookie" ? ";" : ","} ${value}`;
}

/** Returns a field that is sent again and again. Keep the object: the header table recognizes it. */
export function indexedField(name: string, value: string): HeaderField {
  return { name, value, indexed: true };
}
