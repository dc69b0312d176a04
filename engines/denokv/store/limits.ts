/**
 * The size limits of one atomic operation in Deno KV. Source:
 * {@link https://docs.deno.com/deploy/kv/transactions/#limits | Transactions, limits}.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import type { Swap } from "../../../os/store/driver.ts";

/** Size of the version at the start of each value, in bytes. */
export const VERSION_BYTES = 8;
/** The largest value, in bytes. */
export const MAX_DENO_KV_VALUE_BYTES = 65_536;
/** The longest key, in bytes. */
export const MAX_DENO_KV_KEY_BYTES = 2_048;
/**
 * The maximum total size of the keys, and of everything, in one atomic operation. The manual allows 90 KiB of keys, but
 * Deno refuses more than 80 KiB.
 */
const MAX_ATOMIC_SIZE = { keyBytes: 80 * 1_024, bytes: 800 * 1_024 };
/**
 * The maximum total of the writes that share a commit. The remainder is reserved for the head entry, the change log,
 * the receipt and the encoding.
 */
const MAX_GROUP_SIZE = { steps: 997, keyBytes: 72 * 1_024, bytes: 750 * 1_024 };

/**
 * A write above this number of bytes may leave too little capacity for both the receipt and the head entry's list of
 * changes.
 */
export const NEARLY_FULL_COMMIT_BYTES: number = MAX_ATOMIC_SIZE.bytes - 2 * 1_024;

/** How much of an atomic operation's limits a write uses. */
export interface WriteSize {
  /** The number of the write's steps. Each step is at most one mutation. */
  readonly steps: number;
  /** The total size of the write's keys, in bytes. */
  readonly keyBytes: number;
  /** The total size of the write's keys and values, in bytes. Deno counts the key of a written entry twice. */
  readonly bytes: number;
  /**
   * Whether the write exceeds a limit by itself. It is still sent, because the client and the server decide whether to
   * refuse it.
   */
  readonly isOversized: boolean;
}

/** Measures how much of the limits a write uses. */
export function writeSizeOf(steps: readonly Swap[], database: { sizeOfKey(key: string): number }): WriteSize {
  const keySizes = steps.map(({ key }) => database.sizeOfKey(key));
  const valueSizes = steps.map(({ data }) => data ? VERSION_BYTES + data.length : 0);
  const keyBytes = keySizes.reduce((sum, size) => sum + size, 0);
  const bytes = valueSizes.reduce((sum, size) => sum + size, 2 * keyBytes);
  const isOversized = keySizes.some((size) => size > MAX_DENO_KV_KEY_BYTES) ||
    valueSizes.some((size) => size > MAX_DENO_KV_VALUE_BYTES) ||
    keyBytes > MAX_ATOMIC_SIZE.keyBytes || bytes > MAX_ATOMIC_SIZE.bytes;
  return { steps: steps.length, keyBytes, bytes, isOversized };
}

/** Returns as many of the first writes as can share a commit. A write that Deno KV may refuse gets a commit of its own. */
export function firstCommitGroup<T extends { readonly size: WriteSize }>(writes: Iterable<T>): T[] {
  const group: T[] = [];
  const remainingCapacity = { ...MAX_GROUP_SIZE };
  for (const write of writes) {
    remainingCapacity.steps -= write.size.steps;
    remainingCapacity.keyBytes -= write.size.keyBytes;
    remainingCapacity.bytes -= write.size.bytes;
    if (
      write.size.isOversized ||
      Math.min(remainingCapacity.steps, remainingCapacity.keyBytes, remainingCapacity.bytes) < 0
    ) {
      return group.length === 0 ? [write] : group;
    }
    group.push(write);
  }
  return group;
}

/** Returns how many bytes a commit with these writes has left for a page of the change log. */
export function logPageCapacityOf(writes: readonly { readonly size: WriteSize }[]): number {
  return Math.min(
    MAX_DENO_KV_VALUE_BYTES - VERSION_BYTES,
    writes.reduce((capacity, { size }) => capacity - size.bytes, MAX_GROUP_SIZE.bytes),
  );
}

/** Returns the error for a failed request that exceeded a limit. It is `invalid_argument`, because no retry can help. */
export function denoKvLimitError(cause: unknown): MuonError {
  const limitsText = "2 KiB for a key, 64 KiB for a value, 80 KiB for all keys and 800 KiB in all";
  // Use only the first line, because the client for Node and Bun may append a native backtrace.
  const [reason] = (cause instanceof MuonError ? cause.detail : messageOf(cause)).split("\n");
  const message = `The request is beyond the limits of Deno KV, which are ${limitsText} (${reason}). ` +
    "The event of a write is stored as base64, so it must stay below 48 KiB";
  return new MuonError("invalid_argument", message, { id: "muon.kv", cause });
}
