/**
 * Reads the changes under several prefixes with one call, for stores in which each call is billed.
 *
 * @module
 */

import type { KvChange, KvOptions } from "./kv.ts";

/** The key of the method that reads changes. It is a symbol because a program's own store may have a member of any name. */
export const READ_CHANGES: unique symbol = Symbol("read changes");

/** The revision that a reader passes if it has no entries yet. */
export const NO_REVISION = -1;

/** A request for the changes under a prefix. */
export interface ChangeQuery {
  /** The prefix of the keys. */
  readonly prefix: string;
  /** The revision of the reader's last report, or {@link NO_REVISION}. */
  readonly since: number;
}

/** The response to a list of change queries. */
export interface ChangeReport {
  /** The changes for each query. If the store cannot tell what has changed, it reports all entries as one `sync`. */
  readonly changes: readonly (readonly KvChange[])[];
  /** The store's latest revision. */
  readonly revision: number;
}

/** A store that may be able to report changes. */
export interface WithChangeReads {
  /**
   * Returns the changes so far, without waiting for new ones. Returns `undefined` if the server is too old to report
   * changes.
   */
  readonly [READ_CHANGES]?:
    | ((queries: readonly ChangeQuery[], options?: KvOptions) => Promise<ChangeReport | undefined>)
    | undefined;
}
