/**
 * Reads a snapshot of a Durable Object page by page, while services go on writing to it. Each response first updates
 * the entries of earlier pages from the change log, so the log only has to reach back to the previous request.
 *
 * @module
 */

import { byUtf8, type KvDumped } from "../../../os/store/kv.ts";
import type { SnapshotPage } from "../../../os/store/driver.ts";
import { MAX_PAGE_BYTES, type ObjectSql } from "../internal/object_sql.ts";

/** The maximum number of entries in a page, and of change log rows that one request reads. */
export const ADMIN_PAGE_SIZE = 1_000;

/** The position up to which the change log has been read. */
export interface ChangeLogPosition {
  /** The revision of the last change that was read. */
  readonly revision: number;
  /** The key of the last change that was read. @default {all keys of that revision have been read} */
  readonly key?: string | undefined;
}

/** A request for the next page of a snapshot. It says how much the reader already has. */
export interface SnapshotRequest {
  /** The last key of the pages that the reader has received. */
  readonly after: string;
  /** The position up to which the reader has received changes. @default {the reader needs no changes} */
  readonly since?: ChangeLogPosition | undefined;
}

/** A page of a snapshot, with the position at which to continue. */
export interface SnapshotResponse extends SnapshotPage {
  /**
   * The change log position for the next request. If the position has a key, more changes follow, and this page has no
   * entries.
   */
  readonly since: ChangeLogPosition;
  /** Whether more pages may follow. */
  readonly more: boolean;
}

/**
 * Reads the next page of a snapshot. The function is synchronous, so that no write can happen between reading the
 * changes and reading the entries.
 */
export function readSnapshot(sql: ObjectSql, { after, since }: SnapshotRequest): SnapshotResponse {
  const lacksChanges = since !== undefined && !logReachesBackTo(sql, since);
  const { changed: changedEntries = [], stop } = since === undefined || lacksChanges
    ? {}
    : readChangedEntries(sql, { after, since });
  if (stop !== undefined) {
    return { entries: [], more: true, changed: changedEntries, lacksChanges, since: stop };
  }
  const page = sql.list({ prefix: "", after, limit: ADMIN_PAGE_SIZE }, { withTtl: true });
  return { ...page, changed: changedEntries, lacksChanges, since: { revision: sql.revision() } };
}

function logReachesBackTo(sql: ObjectSql, { revision, key }: ChangeLogPosition): boolean {
  const lastPrunedRevision = Number(
    sql.database.prepare("SELECT max(revision) AS last FROM forgotten").get()!.last,
  );
  // The reader's revision may be ahead of the store's, because Cloudflare can restore an object to an earlier point in
  // time.
  return revision <= sql.revision() &&
    (key === undefined ? lastPrunedRevision <= revision : lastPrunedRevision < revision);
}

/**
 * Reads the changes to the entries of earlier pages. If a size limit cuts the changes short, `stop` is the log position
 * at which to continue.
 */
function readChangedEntries(
  sql: ObjectSql,
  { after, since }: { readonly after: string; readonly since: ChangeLogPosition },
): { readonly changed?: readonly KvDumped[]; readonly stop?: ChangeLogPosition | undefined } {
  const rows = sql.database.prepare(
    "SELECT revision, key FROM change WHERE revision>=? AND (revision>? OR key>?) ORDER BY revision, key LIMIT ?",
  ).all(since.revision, since.revision, since.key ?? null, ADMIN_PAGE_SIZE) as {
    revision: number;
    key: string;
  }[];
  const changedEntriesByKey = new Map<string, KvDumped>();
  let bytes = 0;
  for (const { revision, key } of rows) {
    // Skip duplicates, and keys beyond the pages read so far: a later page will have their current state.
    if (changedEntriesByKey.has(key) || byUtf8(key, after) > 0) continue;
    const [foundEntry] = sql.list({ prefix: key, limit: 1 }, { withTtl: true }).entries;
    const entry = foundEntry?.key === key ? foundEntry : { key, value: new Uint8Array(), revision, ttl: 0 };
    changedEntriesByKey.set(key, entry);
    if ((bytes += entry.value.length) >= MAX_PAGE_BYTES) {
      return { changed: [...changedEntriesByKey.values()], stop: { revision, key } };
    }
  }
  return {
    changed: [...changedEntriesByKey.values()],
    stop: rows.length === ADMIN_PAGE_SIZE ? rows.at(-1) : undefined,
  };
}
