/**
 * Lets a store report how many rows it has read for a page. The number is attached to the page's array, so it survives
 * any store that wraps another.
 *
 * @module
 */

/** The number of unneeded rows that a query may read for one page before muon warns. */
export const SLOW_QUERY_ROWS = 2_000;

const rowsReadByPage = new WeakMap<readonly object[], number>();

/** Records that a store has read at least this many rows for a page, and returns the page. */
export function withRowsRead<Page extends readonly object[]>(page: Page, rows: number): Page {
  if (rows >= SLOW_QUERY_ROWS) rowsReadByPage.set(page, rows);
  return page;
}

/**
 * Returns the number that {@link withRowsRead} has recorded for a page. Returns 0 if the number was small, or if the
 * store does not count.
 */
export function rowsReadFor(page: readonly object[]): number {
  return rowsReadByPage.get(page) ?? 0;
}
