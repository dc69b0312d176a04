/**
 * Gives each call of a batch its own idempotency key. The HTTP request has only one.
 *
 * @module
 */

import { IDEMPOTENCY_KEY, isIdempotencyKey } from "../../model/idempotency.ts";
import type { Metadata } from "../../model/metadata.ts";
import { toBase64, utf8 } from "../../util/bytes.ts";
import { sha256 } from "../../util/sha256.ts";

/**
 * Returns the metadata for a call of a batch. The first call keeps the request's key, under which older nodes store it.
 *
 * @param position Counts the calls that honour keys, from 0. Their ids do not count: clients create new ids for a retry.
 */
export function withKeyForPosition(metadata: Metadata, position: number): Metadata {
  if (position === 0) return metadata;
  // The quotes are optional. An invalid key stays, so that each call refuses it.
  const key = metadata.get(IDEMPOTENCY_KEY)?.replace(/^"(.*)"$/, "$1");
  if (!isIdempotencyKey(key)) return metadata;
  return metadata.with({ [IDEMPOTENCY_KEY]: `batch-${position}-${toBase64(sha256(utf8(key)))}` });
}
