/**
 * Fences: conditions that make a store refuse a write after its lock was lost. Calls carry them as metadata.
 * Source: {@link https://martin.kleppmann.com/2016/02/08/how-to-do-distributed-locking.html | fencing tokens}.
 *
 * @module
 */

import type { Context } from "../../runtime/base/model/context.ts";
import { MuonError } from "../../runtime/base/model/errors.ts";
import { FENCE } from "../../runtime/base/model/metadata.ts";

/** The bucket of all locks. */
export const LOCKS_BUCKET = "muon.locks";
/** The maximum number of fences that a call may carry. */
const MAX_FENCES = 16;

/** A held lock with its fencing token. A write with a fence succeeds only while the lock is still held. */
export interface Fence {
  /** Name of the lock, or `name/key`. */
  readonly lock: string;
  /** The revision with which the lock was acquired. */
  readonly token: number;
}

/** Returns the condition step that makes a commit succeed only while the lock is held. */
export function fenceConditionOf(
  { lock, token }: Fence,
): { readonly key: string; readonly revision: number } {
  return { key: `${LOCKS_BUCKET}/${lock}`, revision: token };
}

/** Returns the metadata that carries fences: `muon-fence: nightly@17,orders%2F42@23`. */
export function fenceMetadata(fences: readonly Fence[]): Record<string, string> {
  return { [FENCE]: fences.map(({ lock, token }) => `${encodeURIComponent(lock)}@${token}`).join() };
}

/**
 * Returns the fences that a call carries in its metadata.
 *
 * @throws {MuonError} `invalid_argument`, if the fences are malformed. Ignoring them would allow a stale write.
 */
export function fencesOf(call: Pick<Context, "metadata"> | undefined): readonly Fence[] {
  const header = call?.metadata.get(FENCE);
  if (header === undefined || header === "") return [];
  const fences = header.split(",", MAX_FENCES + 1).map(parseFence);
  if (fences.length <= MAX_FENCES && fences.every((fence) => fence !== undefined)) return fences;
  throw new MuonError(
    "invalid_argument",
    `The metadata ${FENCE} must have up to ${MAX_FENCES} entries LOCK@TOKEN: pass the metadata of a lease unchanged`,
    { id: "muon.sync" },
  );
}

function parseFence(text: string): Fence | undefined {
  const [, lock, token] = /^([^@]{1,2048})@([1-9]\d{0,15})$/.exec(text.trim()) ?? [];
  try {
    return lock === undefined ? undefined : { lock: decodeURIComponent(lock), token: Number(token) };
  } catch {
    return undefined;
  }
}
