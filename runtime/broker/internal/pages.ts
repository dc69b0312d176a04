/**
 * Limits the total size of the stored events that are read at a time.
 *
 * @module
 */

/**
 * Size limit of a page of events, in bytes. The event whose body makes the page reach this size is the last event of
 * the page.
 */
export const PAGE_BYTES: number = 4 * 2 ** 20;

/**
 * Returns how many events, counted from the first, are needed for their sizes to add up to `bytes`. Returns the number
 * of all events if their total size is smaller.
 */
export function countToReachBytes(sizes: readonly number[], bytes: number = Infinity): number {
  let totalBytes = 0;
  const lastIndex = sizes.findIndex((size) => (totalBytes += size) >= bytes);
  return lastIndex < 0 ? sizes.length : lastIndex + 1;
}
