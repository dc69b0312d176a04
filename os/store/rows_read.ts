/**
 * Lets a store tell how many rows it has read for a page. The number stays with the page through each store that wraps
 * another.
 *
 * @module
 */

/** The number of rows that a query may read in vain for one page. If it reads more, muon warns. */
export const MANY_ROWS = 2_000;

const counts = new WeakMap<readonly object[], number>();

/** Notes that a store has read at least some rows for a page, and returns the page. */
export function withRowsRead<Page extends readonly object[]>(page: Page, rows: number): Page {
  if (rows >= MANY_ROWS) counts.set(page, rows);
  return page;
}

/** Returns the number that {@link withRowsRead} has noted; 0 if that was small, or if the store does not count. */
export function rowsReadFor(page: readonly object[]): number {
  return counts.get(page) ?? 0;
}
