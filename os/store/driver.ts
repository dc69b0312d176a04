/**
 * What the driver of a store builds on: rows, lists, watches and revisions.
 *
 * @module
 */

export { type ChangeQuery, type ChangeReport, NO_REVISION } from "./internal/change_reads.ts";
export { SharedChangeFeeds } from "./drivers/feeds.ts";
export {
  DeclaredIndexFields,
  forEachInGroups,
  FreshSingleFlight,
  onlyStep,
  type RowLocation,
  rowLocationOf,
  SingleFlight,
  tablePrefixOf,
  tablesForPrefix,
} from "./drivers/rows.ts";
export {
  countAmongCandidates,
  findAmongCandidates,
  type FindCandidates,
  jsonSubstringsOf,
} from "./internal/list_scan.ts";
export type { LiveStore, SnapshotPage } from "./internal/live_store.ts";
export { StoreOriginCheck, type WithOrigin } from "./internal/origin.ts";
export { SLOW_QUERY_ROWS } from "./internal/query.ts";
export { type BucketFeed, type KeyChange, SharedWatches } from "./internal/shared_watches.ts";
export { isTransientKey } from "./internal/transient_keys.ts";
export {
  type Backend,
  escapeKey,
  expiryOf,
  MAX_VALUE_HEADER_BYTES,
  type Swap,
  unescapeKey,
  type Versioned,
  VersionedKv,
  withRevision,
} from "./internal/versioned.ts";
export { WatchRunner, WatchSession } from "./internal/watches.ts";
export {
  momentOfPosition,
  type RecentWrites,
  type RecentWritesQuery,
  writePositionOf,
} from "./internal/written_since.ts";
