/**
 * The statements with which the watches of the `postgres` store read changes.
 *
 * @module
 */

import type { BucketFeed } from "../../../os/store/driver.ts";
import { MAX_CODE_POINT } from "../../../os/store/kv.ts";
import { PAGE_BYTES } from "../../../os/store/search.ts";
import type { Condition } from "../client/polls.ts";
import { BYTES_BEFORE_SQL, IS_ALIVE_SQL, IS_CHANGED_SQL, POSITION_SQL, withinBytes } from "./sql.ts";

/**
 * How long polls may keep querying for the changes since the same position, in ms. The time is limited because the
 * server scans all of those changes at each poll.
 */
export const MAX_POSITION_AGE = 20_000;
/** Replaces {@link MAX_POSITION_AGE} in a process that minimizes SQL statements (see `Clock.savesStatements`), in ms. */
export const LOW_TRAFFIC_MAX_POSITION_AGE = 60_000;
/**
 * How far back a read searches for expiries, in ms. This finds an expiry whose commit became visible only after the
 * time had passed.
 */
const LATE_COMMIT_MARGIN = 10_000;
/** The maximum number of keys and prefixes that one statement lists. Each of them makes every read more expensive. */
const MAX_LISTED_RANGES = 16;

/** SQL for a text that changes after a restart or a failover of the server, either of which may have lost writes. */
export const SERVER_ORIGIN_SQL =
  "extract(epoch FROM pg_postmaster_start_time())::text || ' ' || head.tableoid";

/** Reads up to $3 entries after the key $2, among the keys in the JSON array $1. */
export const READ_BY_KEYS_SQL: string = withinBytes(
  `SELECT key, value, revision FROM muon_kv WHERE key = ANY(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb)))
    AND key > $2 AND ${IS_ALIVE_SQL} ORDER BY key LIMIT $3`,
  PAGE_BYTES,
);

/** A position in the store's history: how far the changes have been read. */
export interface ChangePosition {
  /** The version of the store's format. */
  readonly version: number;
  /** The value of {@link SERVER_ORIGIN_SQL}. */
  readonly origin: string;
  /** The snapshot of the read. */
  readonly position: string;
}

/** The key ranges whose changes a read requests. */
export interface KeyRanges {
  /** For each range, its first key and its exclusive end. */
  readonly bounds: readonly (readonly [from: string, to: string])[];
  /** Whether the ranges include keys that nobody watches. */
  readonly hasOthers: boolean;
}

/** Returns the key ranges of a feed's watches, or the range of its whole bucket if there are many watches. */
export function rangesOf(feed: BucketFeed): KeyRanges {
  const watchedRanges = feed.watched(MAX_LISTED_RANGES);
  const bounds = (watchedRanges ?? [{ prefix: feed.bucket && `${feed.bucket}/`, exact: false }]).map((
    { prefix, exact },
  ) =>
    // Use an empty range for a prefix with U+0000. The server refuses such a text, and that must not fail the other
    // watches.
    prefix.includes("\0") ? ["", ""] as const : [prefix, prefix + (exact ? "\x01" : MAX_CODE_POINT)] as const
  );
  return { bounds, hasOthers: watchedRanges === undefined };
}

/**
 * Returns the SQL condition that something has changed since a position: in `ranges`, or in any key if there are no
 * ranges.
 */
export function hasChangedCondition(
  { position, version, origin }: ChangePosition,
  ranges?: KeyRanges,
): Condition {
  const changedSql = `${ranges === undefined ? "true" : inRangesSql(ranges, 4)} AND ${IS_CHANGED_SQL}`;
  return [
    `SELECT head.version <> $2 OR ${SERVER_ORIGIN_SQL} <> $3 OR
      (SELECT count(*) FROM muon_kv kv WHERE ${changedSql}) > 0 FROM muon_kv_head head`,
    [position, version, origin, ...ranges?.bounds.flat() ?? []],
  ];
}

/** Options of {@link changesSql}. */
export interface ChangesOptions {
  /** The position of the previous read, or `undefined` for the first read. */
  readonly since: string | undefined;
  /**
   * Whether the reader deletes expired entries. If not, each read returns the expired entries until a writer deletes
   * them.
   */
  readonly sweeps: boolean;
  /** The time up to which the reader knows that no expired entry is left, in ms on the server's clock. @default {0} */
  readonly clearUntil?: number | undefined;
  /** How far into the future to search for the next expiry, in ms. @default {MAX_POSITION_AGE} */
  readonly ahead?: number;
}

/**
 * Returns the statement that reads changes from one snapshot. Its first row has the position and the next expiry, and
 * the other rows are the changes.
 */
export function changesSql(
  ranges: KeyRanges,
  { since, sweeps, clearUntil = 0, ahead = MAX_POSITION_AGE }: ChangesOptions,
): [sql: string, parameters: string[]] {
  const isInRanges = inRangesSql(ranges, 2);
  const isChanged = since === undefined ? "$1::text = '' AND false" : IS_CHANGED_SQL;
  const isExpired = sweeps ? "false" : "value IS NOT NULL AND expires <= statement_timestamp()";
  // Give the search for the next expiry a lower bound. The index on `expires` begins with dead entries for all rows
  // swept since the last vacuum.
  const earliestExpiryParameter = 2 + 2 * ranges.bounds.length;
  const hasValue = ranges.hasOthers ? "false" : `${IS_ALIVE_SQL} AND ${BYTES_BEFORE_SQL} < ${PAGE_BYTES}`;
  const sql = `
SELECT * FROM (
  SELECT head.version, ${SERVER_ORIGIN_SQL} AS origin, ${POSITION_SQL} AS position,
    extract(epoch FROM statement_timestamp())::float8 * 1000 AS now,
    (SELECT extract(epoch FROM min(expires))::float8 * 1000 FROM muon_kv
      WHERE ${isInRanges} AND value IS NOT NULL AND NOT (${isExpired})
        AND expires >= to_timestamp($${earliestExpiryParameter}::text::float8 / 1000) AND expires < statement_timestamp() + interval '${ahead} ms') AS expiry
  FROM muon_kv_head head
) head FULL JOIN (
  SELECT key, revision, ${IS_ALIVE_SQL} AS alive, ${isExpired} AS expired, CASE WHEN ${hasValue} THEN value END AS value
  FROM muon_kv kv WHERE ${isInRanges} AND (${isChanged} OR ${isExpired})
) kv ON false ORDER BY revision NULLS FIRST`;
  return [sql, [since ?? "", ...ranges.bounds.flat(), String(Math.max(0, clearUntil - LATE_COMMIT_MARGIN))]];
}

/** @param firstParameter The number of the SQL parameter that holds the first bound. */
function inRangesSql({ bounds }: KeyRanges, firstParameter: number): string {
  return `(${
    bounds.map((_, n) => `key >= $${firstParameter + 2 * n} AND key < $${firstParameter + 2 * n + 1}`).join(
      " OR ",
    )
  })`;
}
