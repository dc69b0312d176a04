/**
 * Gives each call of a batch its own idempotency key, because the HTTP request carries only one key.
 *
 * @module
 */

import { IDEMPOTENCY_KEY, isIdempotencyKey } from "../../../runtime/base/model/idempotency.ts";
import type { Metadata } from "../../../runtime/base/model/metadata.ts";
import { toBase64, utf8 } from "../../../runtime/base/util/bytes.ts";
import { sha256 } from "../../../runtime/base/util/sha256.ts";

/**
 * Returns the metadata for one call of a batch, with an idempotency key derived from the request's key. The first call
 * keeps the request's key, because stored results of `once` have that key.
 *
 * @param position The index of the call among the batch's calls that honour idempotency keys, from 0. The calls' ids
 *   cannot serve instead, because clients create new ids for a retry.
 */
export function withKeyForPosition(metadata: Metadata, position: number): Metadata {
  if (position === 0) return metadata;
  // Remove the optional quotes around the key. Leave an invalid key unchanged, so that each call refuses it.
  const key = metadata.get(IDEMPOTENCY_KEY)?.replace(/^"(.*)"$/, "$1");
  if (!isIdempotencyKey(key)) return metadata;
  return metadata.with({ [IDEMPOTENCY_KEY]: `batch-${position}-${toBase64(sha256(utf8(key)))}` });
}
