/**
 * Lets a store report how many rows it has read for a page. The number is attached to the page's array, so it survives
 * any store that wraps another.
 *
 * @module
 */

/** The number of unneeded rows that a query may read for one page before muon warns. */
export const SLOW_QUERY_ROWS = 2_000;

/** A page of a query's result. */
export type Page<Row> = readonly Row[] & {
  /** @internal The store has read at least this many rows for the page. @default {few, or the store does not count} */
  readonly rowsRead?: number;
};

/** Records that a store has read at least this many rows for a page, and returns the page. */
export function withRowsRead<Row>(page: readonly Row[], rowsRead: number = 0): Page<Row> {
  return rowsRead < SLOW_QUERY_ROWS ? page : Object.assign(page, { rowsRead });
}
