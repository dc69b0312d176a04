/**
 * Hides the credentials in the values that the dashboard shows: the inputs and outputs of calls and of runs.
 *
 * @module
 */

import { isSecret, isSecretField, redact, REDACTED } from "../base/log/redact.ts";

const JWT_PATTERN = /\beyJ[\w-]{8,}\.[\w.-]*/g;
/** The fields that may hold the name of a sibling field `value`, as in a list of headers or in protobuf's `oneof`. */
const NAME_FIELDS = ["name", "key", "case"];

/** Redacts a text as the log does, and also hides a bare JSON Web Token. */
export function redactText(text: string): string {
  return redact(text).replaceAll(JWT_PATTERN, REDACTED);
}

/** Returns an item of a list, without its value if it is a pair with the name of a secret. */
export function shownItem(item: unknown): unknown {
  return Array.isArray(item) && item.length === 2 && isSecretName(item[0]) ? [item[0], REDACTED] : item;
}

/** Returns a member of an object, or the placeholder if it is a secret. */
export function shownMember(members: Readonly<Record<string, unknown>>, key: string): unknown {
  const isHidden = isSecretField(key, members[key]) ||
    key === "value" && NAME_FIELDS.some((name) => isSecretName(members[name]));
  return isHidden ? REDACTED : members[key];
}

/** Returns a copy of decoded data without its credentials. Bytes are left out, because they cannot be searched. */
export function redactValue(value: unknown): unknown {
  if (typeof value === "string") return redactText(value);
  if (typeof value !== "object" || value === null || value instanceof Date) return value;
  if (ArrayBuffer.isView(value)) return `[${value.byteLength} bytes]`;
  if (Array.isArray(value) || value instanceof Set) return [...value].map(shownItem).map(redactValue);
  const members = value instanceof Map ? Object.fromEntries(value) : value as Record<string, unknown>;
  return Object.fromEntries(Object.keys(members).map((key) => [key, redactValue(shownMember(members, key))]));
}

function isSecretName(name: unknown): boolean {
  return typeof name === "string" && /^[\w.-]{1,100}$/.test(name) && isSecret(name);
}
