/**
 * What `muon store` needs of a store whose services cannot be stopped, as those of a Worker.
 *
 * @module
 */

import type { Kv, KvOptions } from "./kv.ts";

/** The key of a store's {@link LiveStore}. A program's own store may have a member of any name. */
export const LIVE: unique symbol = Symbol("live store");

/** Keeps services away during a restore, and notices their writes during a backup. */
export interface LiveStore {
  /** Whether the store has changed while its last dump was read. */
  changedDuringDump(): boolean;
  /** Returns the id of the restore that has not ended, if there is one. */
  restoring(options?: KvOptions): Promise<string | undefined>;
  /** Refuses the operations of services and holds the alarms, until the restore with this id ends. */
  beginRestore(id: string, options?: KvOptions): Promise<void>;
  /** Opens the store again. @throws {MuonError} `aborted`, if another restore has begun meanwhile. */
  endRestore(id: string, options?: KvOptions): Promise<void>;
}

/** Returns that part of a store, if it has one. */
export function liveStoreOf(kv: Kv & { readonly [LIVE]?: LiveStore }): LiveStore | undefined {
  return kv[LIVE];
}
