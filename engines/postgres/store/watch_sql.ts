/**
 * The statements with which the watches of the store `postgres` read changes.
 *
 * @module
 */

import type { BucketFeed } from "../../../os/store/bucket_feed.ts";
import { LAST } from "../../../os/store/kv.ts";
import { PAGE_BYTES } from "../../../os/store/ranges.ts";
import type { Condition } from "../client/polls.ts";
import { ALIVE, BYTES_BEFORE, FORMATS, withinBytes } from "./sql.ts";

/** How long polls may ask for the changes since the same position, in ms. The server walks over all of them each time. */
export const SAME_POSITION = 20_000;
/** The same time in a process that saves statements. */
export const SAVING_POSITION = 60_000;
/** How long after an expiry a read still finds it, in ms, if the commit that has set the expiry was not visible before. */
const LATE = 10_000;
/** The most keys and prefixes that a statement names. Each of them makes every read dearer. */
const NAMED = 16;

/** Differs after a restart or a failover, either of which may have lost writes. */
export const ORIGIN = "pg_postmaster_start_time()::text || head.tableoid";

/** Reads up to $3 entries after the key $2, among the keys in $1. */
export const BY_KEYS: string = withinBytes(
  `SELECT key, value, revision FROM muon_kv WHERE key = ANY(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb)))
    AND key > $2 AND ${ALIVE} ORDER BY key LIMIT $3`,
  PAGE_BYTES,
);

/** How far the changes have been read. */
export interface Position {
  /** The format of the store. */
  readonly version: number;
  /** The value of {@link ORIGIN}. */
  readonly origin: string;
  /** The snapshot of the read, or in format 1 its last revision. */
  readonly position: string;
}

/** The keys whose changes a read asks for. */
export interface KeyRanges {
  /** The first key of each range, and the key before which it ends. */
  readonly bounds: readonly (readonly [from: string, to: string])[];
  /** Whether they include keys that nobody watches. */
  readonly hasOthers: boolean;
}

/** Returns the ranges of a feed's watches, or that of its bucket if there are many watches. */
export function rangesOf(feed: BucketFeed): KeyRanges {
  const watched = feed.watched(NAMED);
  const bounds = (watched ?? [{ prefix: feed.bucket && `${feed.bucket}/`, exact: false }]).map((
    { prefix, exact },
  ) =>
    // The server refuses a text with U+0000, which must not fail the other watches.
    prefix.includes("\0") ? ["", ""] as const : [prefix, prefix + (exact ? "\x01" : LAST)] as const
  );
  return { bounds, hasOthers: watched === undefined };
}

/** Returns the condition that a read would report something after a position: in some ranges, or of all keys. */
export function hasChanged({ position, version, origin }: Position, ranges?: KeyRanges): Condition {
  const changed = `${ranges === undefined ? "true" : inRanges(ranges, 4)} AND ${FORMATS[version]!.changed}`;
  return [
    `SELECT head.version <> $2 OR ${ORIGIN} <> $3 OR
      (SELECT count(*) FROM muon_kv kv WHERE ${changed}) > 0 FROM muon_kv_head head`,
    [position, version, origin, ...ranges?.bounds.flat() ?? []],
  ];
}

/** Options of {@link changesSql}. */
export interface ChangesOptions {
  /** The format of the store. */
  readonly version: number;
  /** The position of the last read. The first read has none. */
  readonly since: string | undefined;
  /** Whether the reader deletes expired entries. If not, each read returns those entries, until a writer deletes them. */
  readonly sweeps: boolean;
  /** The time up to which the reader has no entry that has expired, in ms on the server's clock. @default {0} */
  readonly clearUntil?: number | undefined;
  /** How far ahead to look for the next expiry, in ms. @default {SAME_POSITION} */
  readonly ahead?: number;
}

/** Returns the statement that reads, in one snapshot, a row with the position and the next expiry, and then the changes. */
export function changesSql(
  ranges: KeyRanges,
  { version, since, sweeps, clearUntil = 0, ahead = SAME_POSITION }: ChangesOptions,
): [sql: string, parameters: string[]] {
  const { position, changed } = FORMATS[version]!;
  const isInRanges = inRanges(ranges, 2);
  const isChanged = since === undefined ? "$1::text = '' AND false" : changed;
  const isExpired = sweeps ? "false" : "value IS NOT NULL AND expires <= statement_timestamp()";
  // The index of `expires` begins with the entries of all rows that were swept since the last vacuum.
  const earliest = 2 + 2 * ranges.bounds.length;
  const hasValue = ranges.hasOthers ? "false" : `${ALIVE} AND ${BYTES_BEFORE} < ${PAGE_BYTES}`;
  const sql = `
SELECT * FROM (
  SELECT head.version, ${ORIGIN} AS origin, ${position} AS position,
    extract(epoch FROM statement_timestamp())::float8 * 1000 AS now,
    (SELECT extract(epoch FROM min(expires))::float8 * 1000 FROM muon_kv
      WHERE ${isInRanges} AND value IS NOT NULL AND NOT (${isExpired})
        AND expires >= to_timestamp($${earliest}::text::float8 / 1000) AND expires < statement_timestamp() + interval '${ahead} ms') AS expiry
  FROM muon_kv_head head
) head FULL JOIN (
  SELECT key, revision, ${ALIVE} AS alive, ${isExpired} AS expired, CASE WHEN ${hasValue} THEN value END AS value
  FROM muon_kv kv WHERE ${isInRanges} AND (${isChanged} OR ${isExpired})
) kv ON false ORDER BY revision NULLS FIRST`;
  return [sql, [since ?? "", ...ranges.bounds.flat(), String(Math.max(0, clearUntil - LATE))]];
}

/** @param first The number of the parameter with the first bound. */
function inRanges({ bounds }: KeyRanges, first: number): string {
  return `(${bounds.map((_, n) => `key >= $${first + 2 * n} AND key < $${first + 2 * n + 1}`).join(" OR ")})`;
}
