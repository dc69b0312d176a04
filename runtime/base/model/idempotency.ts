/**
 * The conventions that callers and servers share for calls that take effect only once. Source:
 * {@link https://datatracker.ietf.org/doc/draft-ietf-httpapi-idempotency-key-header/ | The Idempotency-Key header}.
 *
 * @module
 */

import type { Metadata } from "./metadata.ts";

/**
 * The metadata key that holds a call's idempotency key. It is also a key in an endpoint's metadata: there, the value
 * `true` means that the endpoint honours idempotency keys, and {@link KEY_REQUIRED} means that it rejects calls without
 * one.
 */
export const IDEMPOTENCY_KEY = "idempotency-key";

/**
 * The metadata value of an endpoint that requires an idempotency key. No client of any release generates a key for such
 * an endpoint, because a gateway that did so would hide that its caller sent no key.
 */
export const KEY_REQUIRED = "required";

/** Whether the metadata of an endpoint says that the endpoint honours idempotency keys. */
export function honoursKeys(metadata: Readonly<Record<string, string>> | undefined): boolean {
  const value = metadata?.[IDEMPOTENCY_KEY];
  return value === "true" || value === KEY_REQUIRED;
}

/** Describes, for error messages, the keys that {@link isIdempotencyKey} accepts. */
export const IDEMPOTENCY_KEY_RULE = "1 to 255 printable ASCII characters";

/**
 * Whether a value is a valid idempotency key. It must not begin or end with a space, because HTTP would remove that
 * space.
 */
export function isIdempotencyKey(key: unknown): key is string {
  return typeof key === "string" && /^(?! )[ -~]{1,255}(?<! )$/.test(key);
}

/** The first digits of each key that muon's client generates. They spell "muon", and the key remains a UUID. */
const GENERATED_KEY_PREFIX = "6d756f6e";
const RANDOM_UUID = /^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[\da-f]{4}-[\da-f]{12}$/;

/** Turns a UUID into the key of a call whose caller has chosen none. Such a key only identifies the client's retries. */
export function generatedKeyOf(uuid: string): string {
  return GENERATED_KEY_PREFIX + uuid.slice(GENERATED_KEY_PREFIX.length);
}

/** Whether a call has an idempotency key that its caller has chosen. */
export function hasChosenKey(metadata: Metadata): boolean {
  const key = metadata.get(IDEMPOTENCY_KEY);
  return !!key && !(RANDOM_UUID.test(key) && key.startsWith(GENERATED_KEY_PREFIX));
}

/** The metadata key with the time for which a caller may repeat its call, in ms. The server stores the key that long. */
export const KEY_LIFETIME = "muon-key-lifetime";

/**
 * The metadata key by which a caller says that it has first sent the key longer ago than {@link KEY_LIFETIME}. A server
 * that does not know the key may then have forgotten it.
 */
export const KEY_MAY_BE_FORGOTTEN = "muon-key-old";
