/**
 * What the stores with the ability `ranges` share: the end of a list, and its pages.
 *
 * @module
 */

import { byUtf8, type KvEntry, type KvListOptions, type KvStep, LAST } from "./kv.ts";

/** The most entries that one request to a store reads. */
export const PAGE = 256;
/** A page may end with the entry with which its values reach this size, in bytes. */
export const PAGE_BYTES: number = 4 * 2 ** 20;

/** Returns the size of the values of some entries or steps, in bytes. */
export function bytesIn(entries: readonly Pick<KvStep, "value">[]): number {
  return entries.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 0);
}

/** Returns the entries up to the one with which the values reach some bytes. */
export function upToBytes<T extends Pick<KvStep, "value">>(entries: T[], bytes = Infinity): T[] {
  let total = 0;
  const last = entries.findIndex(({ value }) => (total += value?.length ?? 0) >= bytes);
  return last < 0 ? entries : entries.slice(0, last + 1);
}

/** Chooses how many entries to ask of a server that cannot limit a page in bytes, from the last page of each bucket. */
export class PageSizes {
  readonly #first: number;
  readonly #bytes: number;
  readonly #sizes = new Map<string, number>();

  /** @param options `first`: the entries in a bucket's first page. `bytes`: the size that later pages should have. */
  constructor({ first = 16, bytes = PAGE_BYTES }: { readonly first?: number; readonly bytes?: number } = {}) {
    this.#first = first;
    this.#bytes = bytes;
  }

  /** Returns the number of entries for the next page of a bucket. */
  next(bucket: string, most: number = PAGE): number {
    return Math.min(most, this.#sizes.get(bucket) ?? this.#first);
  }

  /** Learns from a page that was read. Its values may still be encoded. */
  note(bucket: string, page: readonly { readonly value?: Uint8Array | string | null }[]): void {
    if (page.length === 0) return;
    const total = page.reduce((bytes, { value }) => bytes + (value?.length ?? 0), 1);
    this.#sizes.set(bucket, Math.ceil(this.#bytes * page.length / total));
  }

  /** Begins with a small page again. */
  forget(bucket: string): void {
    this.#sizes.delete(bucket);
  }
}

/** Returns the key before which a list ends. */
export function endOfRange(prefix: string, before: string | undefined): string {
  const end = prefix + LAST;
  return before !== undefined && byUtf8(before, end) < 0 ? before : end;
}

/**
 * Reads a list page by page, and asks for no more entries than its `limit`.
 *
 * @param read Returns the first `size` entries after a key; `""`: from the beginning. It may stop at {@link PAGE_BYTES}.
 */
export async function* inPages<T extends Pick<KvEntry, "key" | "value">>(
  { after = "", limit = Infinity }: KvListOptions,
  read: (after: string, size: number) => Promise<readonly T[]>,
): AsyncGenerator<T, void> {
  let from = after;
  let size = PAGE;
  for (let left = limit; left > 0;) {
    const page = await read(from, Math.min(size, left));
    const isLast = page.length < size && bytesIn(page) < PAGE_BYTES;
    yield* page;
    if (isLast) return;
    left -= page.length;
    // A server also works for the rows that it leaves out.
    size = Math.min(PAGE, 2 * page.length);
    from = page.at(-1)!.key;
  }
}
