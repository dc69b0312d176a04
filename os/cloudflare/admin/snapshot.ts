/**
 * Reads a Durable Object page by page while it changes. Each response first brings the earlier pages up to date from the
 * change log, so the log must only reach back to the previous request.
 *
 * @module
 */

import { byUtf8, type KvDumped } from "../../store/kv.ts";
import type { SnapshotPage } from "../../store/live_store.ts";
import { type ObjectSql, PAGE_BYTES } from "../object_sql.ts";

/** The most entries in a page, and the most rows of the change log that one request reads. */
export const PAGE = 1_000;

/** Up to where the change log has been read. */
export interface LogPosition {
  /** The revision of the last change. */
  readonly revision: number;
  /** Its key. @default {all keys of that revision have been read} */
  readonly key?: string | undefined;
}

/** What the reader has so far. */
export interface SnapshotRequest {
  /** The last key of its pages. */
  readonly after: string;
  /** The changes that it knows. @default {it needs no changes} */
  readonly since?: LogPosition | undefined;
}

/** A page, and how to go on. */
export interface SnapshotResponse extends SnapshotPage {
  /** The position for the next request. If that has a key, more changes follow, and the page has no entries. */
  readonly since: LogPosition;
  /** Whether more may follow. */
  readonly more: boolean;
}

/** Responds without a pause, so that no write comes between the changes and the entries. */
export function readSnapshot(sql: ObjectSql, { after, since }: SnapshotRequest): SnapshotResponse {
  const lacksChanges = since !== undefined && !reachesBack(sql, since);
  const { changed = [], stop } = since === undefined || lacksChanges ? {} : changesOf(sql, { after, since });
  if (stop !== undefined) return { entries: [], more: true, changed, lacksChanges, since: stop };
  const page = sql.list({ prefix: "", after, limit: PAGE }, { withTtl: true });
  return { ...page, changed, lacksChanges, since: { revision: sql.revision() } };
}

function reachesBack(sql: ObjectSql, { revision, key }: LogPosition): boolean {
  const forgotten = Number(sql.database.prepare("SELECT max(revision) AS last FROM forgotten").get()!.last);
  // Cloudflare can take an object back to an earlier time.
  return revision <= sql.revision() && (key === undefined ? forgotten <= revision : forgotten < revision);
}

/** `stop` is the position at which a limit has ended the changes. */
function changesOf(
  sql: ObjectSql,
  { after, since }: { readonly after: string; readonly since: LogPosition },
): { readonly changed?: readonly KvDumped[]; readonly stop?: LogPosition | undefined } {
  const rows = sql.database.prepare(
    "SELECT revision, key FROM change WHERE revision>=? AND (revision>? OR key>?) ORDER BY revision, key LIMIT ?",
  ).all(since.revision, since.revision, since.key ?? null, PAGE) as { revision: number; key: string }[];
  const changed = new Map<string, KvDumped>();
  let bytes = 0;
  for (const { revision, key } of rows) {
    // A later page has the present state of the other keys.
    if (changed.has(key) || byUtf8(key, after) > 0) continue;
    const [found] = sql.list({ prefix: key, limit: 1 }, { withTtl: true }).entries;
    const entry = found?.key === key ? found : { key, value: new Uint8Array(), revision, ttl: 0 };
    changed.set(key, entry);
    if ((bytes += entry.value.length) >= PAGE_BYTES) {
      return { changed: [...changed.values()], stop: { revision, key } };
    }
  }
  return { changed: [...changed.values()], stop: rows.length === PAGE ? rows.at(-1) : undefined };
}
