/**
 * The conventions that callers and servers share for calls that take effect only once. Source:
 * {@link https://datatracker.ietf.org/doc/draft-ietf-httpapi-idempotency-key-header/ | The Idempotency-Key header}.
 *
 * @module
 */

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
