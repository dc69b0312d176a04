/**
 * What one atomic operation of Deno KV can take.
 * Source: {@link https://docs.deno.com/deploy/kv/transactions/#limits | Transactions, limits}.
 *
 * @module
 */

import { messageOf, MuonError } from "../../../../runtime/model/errors.ts";
import type { Swap } from "../../versioned.ts";

/** Size of the version at the start of each value, in bytes. */
export const VERSION = 8;
/** The largest value, in bytes. */
export const MAX_VALUE = 65_536;
/** The longest key, in bytes. */
export const MAX_KEY = 2_048;
/** The manual allows 90 KiB of keys, but Deno refuses more than 80 KiB. */
const MAX_TOTAL = { keyBytes: 80 * 1_024, bytes: 800 * 1_024 };
/** What the writes of a shared commit may add up to. The rest is left for the head, the log, the receipt and the encoding. */
const MAX_SHARED = { steps: 997, keyBytes: 72 * 1_024, bytes: 750 * 1_024 };

/** Above this number of bytes, a write may leave no room for both the receipt and the changes in the head. */
export const NEARLY_FULL: number = MAX_TOTAL.bytes - 2 * 1_024;

/** How much of an atomic operation a write takes. */
export interface WriteSize {
  /** The number of its steps. Each is at most one mutation. */
  readonly steps: number;
  /** The size of its keys. */
  readonly keyBytes: number;
  /** The size of its keys and values. Deno counts the key of a written entry twice. */
  readonly bytes: number;
  /** Whether the write alone is beyond a limit. It is still sent, because the client and the server have the last word. */
  readonly isOversized: boolean;
}

/** Measures a write. */
export function sizeOf(steps: readonly Swap[], database: { sizeOfKey(key: string): number }): WriteSize {
  const keys = steps.map(({ key }) => database.sizeOfKey(key));
  const values = steps.map(({ data }) => data ? VERSION + data.length : 0);
  const keyBytes = keys.reduce((sum, size) => sum + size, 0);
  const bytes = values.reduce((sum, size) => sum + size, 2 * keyBytes);
  const isOversized = keys.some((size) => size > MAX_KEY) || values.some((size) => size > MAX_VALUE) ||
    keyBytes > MAX_TOTAL.keyBytes || bytes > MAX_TOTAL.bytes;
  return { steps: steps.length, keyBytes, bytes, isOversized };
}

/** Returns as many of the first writes as can share a commit. A write that Deno KV may refuse stays alone. */
export function firstGroup<T extends { readonly size: WriteSize }>(writes: Iterable<T>): T[] {
  const group: T[] = [];
  const left = { ...MAX_SHARED };
  for (const write of writes) {
    left.steps -= write.size.steps;
    left.keyBytes -= write.size.keyBytes;
    left.bytes -= write.size.bytes;
    if (write.size.isOversized || Math.min(left.steps, left.keyBytes, left.bytes) < 0) {
      return group.length === 0 ? [write] : group;
    }
    group.push(write);
  }
  return group;
}

/** Returns how many bytes the commit of some writes has left for a page of the log. */
export function roomBeside(writes: readonly { readonly size: WriteSize }[]): number {
  return Math.min(
    MAX_VALUE - VERSION,
    writes.reduce((room, { size }) => room - size.bytes, MAX_SHARED.bytes),
  );
}

/** Returns the error for a failed request that was beyond a limit. No retry can help. */
export function tooLarge(cause: unknown): MuonError {
  const limits = "2 KiB for a key, 64 KiB for a value, 80 KiB for all keys and 800 KiB in all";
  // The client of Node and Bun may add a native backtrace.
  const [reason] = (cause instanceof MuonError ? cause.detail : messageOf(cause)).split("\n");
  const message = `The request is beyond the limits of Deno KV, which are ${limits} (${reason}). ` +
    "The event of a write is stored as base64, so it must stay below 48 KiB";
  return new MuonError("invalid_argument", message, { id: "muon.kv", cause });
}
