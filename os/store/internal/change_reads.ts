/**
 * Reads the changes under several prefixes with one call, for stores in which each call is billed.
 *
 * @module
 */

import type { KvChange } from "./entries.ts";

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
