/**
 * What callers and servers agree on for calls that take effect once.
 * Source: {@link https://datatracker.ietf.org/doc/draft-ietf-httpapi-idempotency-key-header/ | The Idempotency-Key header}.
 *
 * @module
 */

/**
 * Key of a call's metadata. In the metadata of an endpoint, the value `true` says that the endpoint honours it, and
 * {@link KEY_REQUIRED} that it refuses calls without it.
 */
export const IDEMPOTENCY_KEY = "idempotency-key";

/** No client of any release creates a key for such an endpoint. A gateway would otherwise hide that its caller sent none. */
export const KEY_REQUIRED = "required";

/** Whether the metadata of an endpoint says that it honours idempotency keys. */
export function honoursKeys(metadata: Readonly<Record<string, string>> | undefined): boolean {
  const value = metadata?.[IDEMPOTENCY_KEY];
  return value === "true" || value === KEY_REQUIRED;
}

/** What {@link isIdempotencyKey} accepts, for errors. */
export const IDEMPOTENCY_KEY_RULE = "1 to 255 printable ASCII characters";

/** Whether a value is a valid key. HTTP would remove a space at either end. */
export function isIdempotencyKey(key: unknown): key is string {
  return typeof key === "string" && /^(?! )[ -~]{1,255}(?<! )$/.test(key);
}
