/**
 * What `muon store` needs of a store whose services cannot be stopped, as those of a Worker.
 *
 * @module
 */

import type { Kv, KvDumped, KvEntry, KvOptions } from "./kv.ts";

/** The key of a store's {@link LiveStore}. A program's own store may have a member of any name. */
export const LIVE: unique symbol = Symbol("live store");

/** A part of a snapshot. */
export interface SnapshotPage {
  /** The entries after those of the earlier pages, in the order of their keys. */
  readonly entries: readonly KvDumped[];
  /** The present state of entries before these that have changed. An entry that is gone has the `ttl` 0. */
  readonly changed: readonly KvDumped[];
  /** Whether some changes are not known, so that the pages make no snapshot. */
  readonly lacksChanges: boolean;
}

/** Keeps services away during a restore, and follows their writes during a backup. */
export interface LiveStore {
  /** The most bytes of a key. */
  readonly maxKey: number;
  /** Whether the store has changed while its last dump was read. */
  changedDuringDump(): boolean;
  /**
   * Reads all entries. With all changes applied, they are those of the moment of the last page.
   *
   * @throws {MuonError} `unimplemented`, if the store belongs to an earlier release.
   */
  snapshot(options?: KvOptions): AsyncIterable<SnapshotPage>;
  /** Returns the id of the restore that has not ended, if there is one. */
  restoring(options?: KvOptions): Promise<string | undefined>;
  /** Refuses the operations of services and holds the alarms, until the restore with this id ends. */
  beginRestore(id: string, options?: KvOptions): Promise<void>;
  /** Opens the store again. @throws {MuonError} `aborted`, if another restore has begun meanwhile. */
  endRestore(id: string, options?: KvOptions): Promise<void>;
  /** Makes all later commits of this process depend on the revision of an entry. They fail with `aborted` once it changes. */
  fence(entry: Pick<KvEntry, "key" | "revision">): void;
}

/** Returns that part of a store, if it has one. */
export function liveStoreOf(kv: Kv & { readonly [LIVE]?: LiveStore }): LiveStore | undefined {
  return kv[LIVE];
}
