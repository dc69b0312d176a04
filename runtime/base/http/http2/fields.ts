/**
 * Header fields, and the rules for them.
 * Source: {@link https://www.rfc-editor.org/rfc/rfc9113#section-8.2 | RFC 9113 §8.2, §8.3}.
 *
 * @module
 */

import type { HeaderField } from "../host.ts";

/**
 * A received header field with its classification. A field is classified only once, however often the peer refers to it
 * in the header table.
 */
export interface DecodedField extends HeaderField {
  /** One bit that says what kind of field it is. */
  readonly kind: number;
}

/** The role of a header list in a stream. */
export type HeaderListKind = "request" | "response" | "trailers";

const METHOD_BIT = 1,
  SCHEME_BIT = 2,
  PATH_BIT = 4,
  AUTHORITY_BIT = 8,
  STATUS_BIT = 16,
  REGULAR_FIELD = 32,
  CONTENT_LENGTH = 64,
  INVALID_BIT = 128;
const PSEUDO_HEADERS = METHOD_BIT | SCHEME_BIT | PATH_BIT | AUTHORITY_BIT | STATUS_BIT;

const VALID_NAME = /^[!#$%&'*+\-.^_`|~\da-z]+$/;
const FORBIDDEN_IN_VALUE = /[\0\r\n\u0100-\uffff]/;

/** Headers of an HTTP/1.1 connection, which HTTP/2 forbids. */
export const CONNECTION_HEADERS: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

/** The fields whose values must match a pattern, by name, each with its kind and its pattern. */
const FIELD_RULES: ReadonlyMap<string, readonly [kind: number, value: RegExp]> = new Map([
  [":method", [METHOD_BIT, /^[!#$%&'*+\-.^_`|~\dA-Za-z]+$/]],
  [":scheme", [SCHEME_BIT, /^[A-Za-z][A-Za-z\d+.-]*$/]],
  [":path", [PATH_BIT, /^(?:\/[\x21-\x7e\x80-\xff]*|\*)$/]],
  [":authority", [AUTHORITY_BIT, /^[\x21-\x7e]*$/]],
  [":status", [STATUS_BIT, /^\d{3}$/]],
  ["content-length", [CONTENT_LENGTH, /^\d{1,15}$/]],
  ["te", [REGULAR_FIELD, /^trailers$/i]],
]);

/** Whether HTTP/2 can carry a field that is not a pseudo-header. */
export function isValidField(name: string, value: string): boolean {
  return VALID_NAME.test(name) && !FORBIDDEN_IN_VALUE.test(value) && !CONNECTION_HEADERS.has(name);
}

/** Classifies a received field. */
export function decodedField(name: string, value: string): DecodedField {
  const rule = FIELD_RULES.get(name);
  const isValid = rule === undefined ? isValidField(name, value) : rule[1].test(value);
  return { name, value, kind: isValid ? rule?.[0] ?? REGULAR_FIELD : INVALID_BIT };
}

/** Returns whether a header list is a request, a response or trailers, or `undefined` if it is malformed. */
export function kindOfList(fields: readonly DecodedField[]): HeaderListKind | undefined {
  let seenKinds = 0;
  for (const { kind } of fields) {
    const isRepeated = (seenKinds & kind & ~REGULAR_FIELD) !== 0;
    const isLatePseudoHeader = (kind & PSEUDO_HEADERS) !== 0 && seenKinds > PSEUDO_HEADERS;
    if (kind === INVALID_BIT || isRepeated || isLatePseudoHeader) return undefined;
    seenKinds |= kind;
  }
  const pseudoHeaderBits = seenKinds & PSEUDO_HEADERS;
  if (pseudoHeaderBits === 0) return "trailers";
  if (pseudoHeaderBits === STATUS_BIT) return "response";
  return (pseudoHeaderBits & ~AUTHORITY_BIT) === (METHOD_BIT | SCHEME_BIT | PATH_BIT) ? "request" : undefined;
}

/** Returns the value of `content-length`, or `undefined` if it is missing. */
export function contentLength(fields: readonly DecodedField[]): number | undefined {
  for (const { kind, value } of fields) if (kind === CONTENT_LENGTH) return Number(value);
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
  let headerValue: string | null = null;
  for (const field of fields) {
    if (field.name === name) {
      headerValue = headerValue === null ? field.value : joinValues(headerValue, field);
    }
  }
  return headerValue;
}

/**
 * Whether two lists contain the identical field objects. That is the case if a peer repeats a list by referring to the
 * header table.
 */
export function sameFields(first: readonly HeaderField[], second: readonly HeaderField[]): boolean {
  if (first.length !== second.length) return false;
  for (let index = 0; index < first.length; index++) if (first[index] !== second[index]) return false;
  return true;
}

/** Appends the value of a repeated field. */
export function joinValues(previousValue: string, { name, value }: HeaderField): string {
  return `${previousValue}${name === "cookie" ? ";" : ","} ${value}`;
}

/**
 * Creates a field that is to be sent many times, and so enters the header table. Reuse the returned object, because the
 * table recognizes fields by identity.
 */
export function indexedField(name: string, value: string): HeaderField {
  return { name, value, indexed: true };
}
