/**
 * Helpers for the stores with the ability `ranges`: the upper bound of a list, and reading a list in pages.
 *
 * @module
 */

import { byUtf8, type KvEntry, type KvListOptions, type KvStep, MAX_CODE_POINT } from "../kv.ts";

/** The maximum number of entries that one request to a store reads. */
export const LIST_PAGE_ENTRIES = 256;
/** A page may end early once its values total this many bytes. */
export const PAGE_BYTES: number = 4 * 2 ** 20;

/** Returns the total size of the values of entries or steps, in bytes. */
export function valueBytesOf(entries: readonly Pick<KvStep, "value">[]): number {
  return entries.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 0);
}

/** Returns the first entries, up to and including the entry at which the values total `bytes`. */
export function takeUpToBytes<T extends Pick<KvStep, "value">>(entries: T[], bytes = Infinity): T[] {
  let totalBytes = 0;
  const lastIndex = entries.findIndex(({ value }) => (totalBytes += value?.length ?? 0) >= bytes);
  return lastIndex < 0 ? entries : entries.slice(0, lastIndex + 1);
}

/**
 * Chooses how many entries to request from a server that cannot limit a page in bytes. It estimates the number from the
 * last page of each bucket.
 */
export class PageSizeEstimator {
  readonly #firstPageSize: number;
  readonly #targetBytes: number;
  readonly #sizes = new Map<string, number>();

  /** @param options `first`: the number of entries in a bucket's first page. `bytes`: the target size of later pages. */
  constructor({ first = 16, bytes = PAGE_BYTES }: { readonly first?: number; readonly bytes?: number } = {}) {
    this.#firstPageSize = first;
    this.#targetBytes = bytes;
  }

  /** Returns the number of entries for the next page of a bucket. */
  next(bucket: string, maxEntries: number = LIST_PAGE_ENTRIES): number {
    return Math.min(maxEntries, this.#sizes.get(bucket) ?? this.#firstPageSize);
  }

  /** Updates the page size of a bucket from a page that was read. The page's values may still be encoded. */
  recordPage(bucket: string, page: readonly { readonly value?: Uint8Array | string | null }[]): void {
    if (page.length === 0) return;
    const totalBytes = page.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 1);
    this.#sizes.set(bucket, Math.ceil(this.#targetBytes * page.length / totalBytes));
  }

  /** Resets a bucket to the small size of a first page. */
  forget(bucket: string): void {
    this.#sizes.delete(bucket);
  }
}

/** Returns the exclusive upper bound of the keys in a list. */
export function endOfRange(prefix: string, before: string | undefined): string {
  const end = prefix + MAX_CODE_POINT;
  return before !== undefined && byUtf8(before, end) < 0 ? before : end;
}

/**
 * Reads a list page by page, and requests no more entries than its `limit`.
 *
 * @param read Returns the first `size` entries after a key, or from the beginning if the key is `""`. It may stop at
 *   {@link PAGE_BYTES}.
 */
export async function* readInPages<T extends Pick<KvEntry, "key" | "value">>(
  { after = "", limit = Infinity }: KvListOptions,
  read: (after: string, size: number) => Promise<readonly T[]>,
): AsyncGenerator<T, void> {
  let afterKey = after;
  let size = LIST_PAGE_ENTRIES;
  for (let remainingCount = limit; remainingCount > 0;) {
    const page = await read(afterKey, Math.min(size, remainingCount));
    const isLast = page.length < size && valueBytesOf(page) < PAGE_BYTES;
    yield* page;
    if (isLast) return;
    remainingCount -= page.length;
    // Request at most twice as many entries as the last page had, because a server also does work for the rows that it
    // omits.
    size = Math.min(LIST_PAGE_ENTRIES, 2 * page.length);
    afterKey = page.at(-1)!.key;
  }
}
