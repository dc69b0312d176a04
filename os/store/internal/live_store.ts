/**
 * The features that `muon store` needs from a store whose services cannot be stopped, such as the services of a Worker.
 *
 * @module
 */

import type { KvDumped, KvEntry, KvOptions } from "./entries.ts";

/** One page of a snapshot. */
export interface SnapshotPage {
  /** The entries that follow those of the earlier pages, in the order of their keys. */
  readonly entries: readonly KvDumped[];
  /** The current state of the entries of earlier pages that have changed since. A deleted entry has the `ttl` 0. */
  readonly changed: readonly KvDumped[];
  /** Whether some changes are unknown, so that the pages do not form a consistent snapshot. */
  readonly lacksChanges: boolean;
}

/**
 * Backs up and restores a store that is in use. It locks services out during a restore, and tracks their writes during
 * a backup.
 */
export interface LiveStore {
  /** The maximum size of a key, in bytes. */
  readonly maxKey: number;
  /**
   * Reads all entries, page by page. With all changes applied, they show the state at the moment of the last page.
   */
  snapshot(options?: KvOptions): AsyncIterable<SnapshotPage>;
  /** Returns the id of the unfinished restore, if there is one. */
  restoring(options?: KvOptions): Promise<string | undefined>;
  /** Makes the store refuse the operations of services and suspend its alarms, until the restore with this id ends. */
  beginRestore(id: string, options?: KvOptions): Promise<void>;
  /** Opens the store again. @throws {MuonError} `aborted`, if another restore has begun meanwhile. */
  endRestore(id: string, options?: KvOptions): Promise<void>;
  /**
   * Makes all later commits of this process conditional on the revision of an entry. They fail with `aborted` once that
   * revision changes.
   */
  fence(entry: Pick<KvEntry, "key" | "revision">): void;
}
