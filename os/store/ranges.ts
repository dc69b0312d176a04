/**
 * What the stores with the ability `ranges` share: the end of a list, and its pages.
 *
 * @module
 */

import { byUtf8, type KvEntry, type KvListOptions, LAST } from "./kv.ts";

/** The most entries that one request to a store reads. */
export const PAGE = 256;

/** Returns the key before which a list ends. */
export function endOfRange(prefix: string, before: string | undefined): string {
  const end = prefix + LAST;
  return before !== undefined && byUtf8(before, end) < 0 ? before : end;
}

/**
 * Reads a list page by page, and asks for no more entries than its `limit`.
 *
 * @param read Returns the first `size` entries after a key; `""`: from the beginning.
 */
export async function* inPages<T extends Pick<KvEntry, "key">>(
  { after = "", limit = Infinity }: KvListOptions,
  read: (after: string, size: number) => Promise<readonly T[]>,
): AsyncGenerator<T, void> {
  let from = after;
  for (let left = limit; left > 0; left -= PAGE) {
    const page = await read(from, Math.min(PAGE, left));
    yield* page;
    if (page.length < PAGE) return;
    from = page.at(-1)!.key;
  }
}
