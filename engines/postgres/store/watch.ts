/**
 * The watches of the `postgres` store.
 *
 * @module
 */

import { type BucketFeed, type KeyChange, SharedWatches } from "../../../os/store/driver.ts";
import type { Kv, KvEntry } from "../../../os/store/kv.ts";
import { LIST_PAGE_ENTRIES, readInPages } from "../../../os/store/search.ts";
import { failureOf } from "../../../runtime/base/system/server_errors.ts";
import { idlePollInterval, timeUntilPollTick } from "../../../runtime/base/system/poll_tick.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { plainBytes } from "../../../runtime/base/util/bytes.ts";
import type { PostgresSession } from "../client/postgres.ts";
import type { PostgresStoreClient } from "./schema.ts";
import { IS_CHANGED_SQL, NOTIFY_CHANNEL, POSITION_SQL, TOMBSTONE_RETENTION } from "./sql.ts";
import {
  type ChangePosition,
  changesSql,
  hasChangedCondition,
  type KeyRanges,
  LOW_TRAFFIC_MAX_POSITION_AGE,
  MAX_POSITION_AGE,
  rangesOf,
  READ_BY_KEYS_SQL,
  SERVER_ORIGIN_SQL,
} from "./watch_sql.ts";
import type { CommitOptions } from "./writer.ts";

/**
 * How often a watch polls for changes when none is announced, in ms. Polling is needed because a writer may die before
 * it announces a change.
 */
const FALLBACK_POLL_INTERVAL = 2_000;
/** How often a process that cannot receive notifications polls for changed buckets, in ms. */
const BUCKET_POLL_INTERVAL = 200;
/** The pause before another attempt to delete an expired entry that another transaction had locked, in ms. */
const LOCKED_RETRY_DELAY = 20;
/** How long expiries are batched before a sweep if they may belong to keys that nobody watches, in ms. */
const EXPIRY_BATCH_DELAY = 100;

/** A row of `muon_kv`. */
export interface Row {
  /** The entry's key. */
  readonly key: string;
  /** The entry's value, or `null` if the entry is deleted. */
  readonly value: Uint8Array | null;
  /** The entry's revision, as decimal text. */
  readonly revision: string;
  /** Whether the entry expires. Only the read of a single key selects this. */
  readonly expiring?: boolean;
}

/** The first row of a read of changes, with the position, the server's time and the next expiry. */
interface HeaderRow extends ChangePosition {
  readonly now: number;
  readonly expiry: number | null;
}

/**
 * A row for a changed entry. A live entry has no value if the read omitted all values, or if this value did not fit
 * into the page.
 */
interface ChangedRow extends Row {
  readonly alive: boolean;
  /** Whether the entry has expired, and waits for another process to delete it. */
  readonly expired: boolean;
}

/** Follows the changes of a store. */
export class PostgresWatches {
  /** Runs the watches. */
  readonly shared: SharedWatches;
  readonly #store: Pick<Kv, "commit">;
  readonly #client: PostgresStoreClient;
  readonly #clock: Clock;
  /** The maximum time between two reads of a bucket's changes, in ms. */
  readonly #maxReadInterval: number;
  readonly #listenPromisesBySession = new WeakMap<PostgresSession, Promise<unknown>>();
  /** The callbacks of {@link PostgresWatches.followAnnouncements}, with their buckets. */
  readonly #bucketsByFollower = new Map<() => void, string>();
  #isPolling = false;

  constructor(store: Pick<Kv, "get" | "list" | "commit">, client: PostgresStoreClient, clock: Clock) {
    this.shared = new SharedWatches(store, clock, (feed) => this.#readChanges(feed));
    this.#store = store;
    this.#client = client;
    this.#clock = clock;
    this.#maxReadInterval = clock.savesStatements ? LOW_TRAFFIC_MAX_POSITION_AGE : MAX_POSITION_AGE;
    // Start listening early, so that the first watch does not have to wait a round trip for its notifications.
    if (clock.savesStatements) void this.#listenIfDirect();
  }

  /** Reports that a bucket may have changed. Without an argument, it applies to all buckets. */
  readonly wake = (bucket?: string): void => {
    this.shared.wake(bucket);
    for (const [onAnnouncement, followedBucket] of this.#bucketsByFollower) {
      if (followedBucket === (bucket ?? followedBucket)) onAnnouncement();
    }
  };

  /** Implements `WithAnnouncements` for the `postgres` store. */
  async followAnnouncements(
    bucket: string,
    onAnnouncement: () => void,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (signal.aborted) return false;
    if (!this.#bucketsByFollower.has(onAnnouncement)) {
      signal.addEventListener("abort", () => this.#bucketsByFollower.delete(onAnnouncement));
    }
    this.#bucketsByFollower.set(onAnnouncement, bucket);
    return await this.#listenIfDirect(signal);
  }

  /**
   * Listens for notifications, unless the session is pooled or read-only. Returns whether notifications will arrive.
   * Never rejects.
   */
  #listenIfDirect(signal?: AbortSignal): Promise<boolean> {
    return this.#client.run(async (session) => {
      if (session.pooled || session.readOnly) return false;
      await this.#listen(session);
      return true;
    }, { signal }).catch(() => false);
  }

  async #readChanges(feed: BucketFeed): Promise<void> {
    let seenHeader: HeaderRow | undefined;
    let readAheadRevisions = new Map<string, number>();
    let expiredRowsByKey = new Map<string, ChangedRow>();
    for (let mayWrite = true;;) {
      feed.beginRead();
      const ranges = rangesOf(feed);
      const [headerRow, ...changedRows] = await this.#readChangedRows(ranges, {
        seen: seenHeader,
        mayWrite,
        signal: feed.signal,
      });
      if (headerRow === undefined) return;
      if (
        seenHeader !== undefined &&
        (headerRow.origin !== seenHeader.origin || headerRow.now - seenHeader.now > TOMBSTONE_RETENTION / 2)
      ) return;
      const rows: ChangedRow[] = changedRows.filter(({ key }) => feed.wants(key));
      const unreportedRows = rows.filter(({ key, revision, alive }) =>
        alive
          ? readAheadRevisions.get(key) !== Number(revision)
          : expiredRowsByKey.get(key)?.revision !== revision
      );
      // Read the entries again that were expired and are no longer reported. A renewal that becomes visible only after
      // the expiry brings an entry back without marking it as changed.
      for (const { key } of rows) expiredRowsByKey.delete(key);
      for (const row of expiredRowsByKey.values()) {
        if (feed.wants(row.key)) unreportedRows.push({ ...row, alive: true });
      }
      expiredRowsByKey = new Map(rows.filter((row) => row.expired).map((row) => [row.key, row]));
      readAheadRevisions = new Map();
      feed.endRead(await Array.fromAsync(this.#changesOf(unreportedRows, readAheadRevisions, feed)));
      const timeUntilExpiry = (headerRow.expiry ?? Infinity) - headerRow.now +
        (ranges.hasOthers ? EXPIRY_BATCH_DELAY : 0);
      const wasSweepTried = seenHeader !== undefined && seenHeader.expiry === headerRow.expiry &&
        seenHeader.expiry! <= seenHeader.now;
      seenHeader = headerRow;
      if (timeUntilExpiry > 0) {
        await this.#waitForChange(
          feed,
          headerRow,
          Math.min(
            expiredRowsByKey.size > 0 ? FALLBACK_POLL_INTERVAL : this.#maxReadInterval,
            timeUntilExpiry + 1,
          ),
        );
      } else {
        if (wasSweepTried) await feed.wait(LOCKED_RETRY_DELAY);
        const sweepOptions: CommitOptions = {
          signal: feed.signal,
          sweepFrom: Math.floor(headerRow.expiry!) - 1,
        };
        await this.#store.commit([], sweepOptions).catch((error) => {
          if (failureOf(error) !== "denied") throw error;
          mayWrite = false;
        });
      }
    }
  }

  /** Waits until the feed is woken, `within` ms have passed, or a poll finds a change that was not announced. */
  async #waitForChange(feed: BucketFeed, seen: ChangePosition, within: number): Promise<void> {
    const dueAt = this.#clock.now() + within;
    for (let mayHaveChanged = false; !mayHaveChanged;) {
      const timeUntilDue = dueAt - this.#clock.now();
      const timeUntilPoll = timeUntilPollTick(
        this.#clock,
        idlePollInterval(this.#clock, FALLBACK_POLL_INTERVAL),
      );
      await feed.wait(Math.min(timeUntilDue, timeUntilPoll));
      if (timeUntilDue <= timeUntilPoll || feed.isWoken) return;
      const condition = hasChangedCondition(seen, rangesOf(feed));
      mayHaveChanged = await this.#client.run(async (session) => {
        await this.#listen(session);
        return await session.mayHold(...condition);
      }, { signal: feed.signal });
    }
  }

  /**
   * Yields the changes that the rows describe, and reads their missing values in pages. An entry that was deleted in
   * the meantime is skipped, because the next read reports the deletion.
   *
   * @param readAheadRevisions Receives the revisions of the entries in those pages. They may be newer than the rows, so
   *   the next read may find them again.
   */
  async *#changesOf(
    rows: readonly ChangedRow[],
    readAheadRevisions: Map<string, number>,
    { signal }: BucketFeed,
  ): AsyncGenerator<KeyChange, void> {
    for (let start = 0; start < rows.length; start += LIST_PAGE_ENTRIES) {
      const batch = rows.slice(start, start + LIST_PAGE_ENTRIES);
      const missingKeys = batch.filter(({ alive, value }) => alive && value === null).map(({ key }) => key);
      const missingEntries = readInPages({ limit: missingKeys.length }, async (after, size) => {
        const parameters = [JSON.stringify(missingKeys), after, size];
        return (await this.#client.run((session) => session.query<Row>(READ_BY_KEYS_SQL, parameters), {
          signal,
        })).map(
          entryOf,
        );
      });
      const entriesByKey = new Map<string, KvEntry>();
      for await (const entry of missingEntries) {
        entriesByKey.set(entry.key, entry);
        readAheadRevisions.set(entry.key, entry.revision);
      }
      for (const row of batch) {
        const entry = row.value === null ? entriesByKey.get(row.key) : entryOf(row);
        if (entry !== undefined) yield { type: "set", entry };
        else if (!row.alive) yield { type: "delete", key: row.key };
      }
    }
  }

  /** Reads the changes since `seen`. Returns no rows if the store's format has changed. */
  #readChangedRows(
    ranges: KeyRanges,
    { seen, mayWrite, signal }: {
      readonly seen: HeaderRow | undefined;
      readonly mayWrite: boolean;
      readonly signal: AbortSignal;
    },
  ): Promise<readonly (HeaderRow & ChangedRow)[]> {
    return this.#client.run(async (session, { version }) => {
      await this.#listen(session);
      const canSweep = mayWrite && !session.readOnly;
      // Do not prepare this statement: its best plan depends on whether the ranges have fewer keys or fewer changes.
      const rows = await session.query<HeaderRow & ChangedRow>(
        ...changesSql(ranges, {
          since: seen?.position,
          sweeps: canSweep,
          clearUntil: seen && Math.min(seen.now, seen.expiry ?? Infinity),
          ahead: this.#maxReadInterval,
        }),
      );
      if (rows[0]?.version === version) return rows;
      this.#client.forget();
      return [];
    }, { signal });
  }

  async #listen(session: PostgresSession): Promise<void> {
    if (session.pooled || session.readOnly) return void (this.#isPolling || this.#pollChangedBuckets());
    if (!this.#listenPromisesBySession.has(session)) {
      const listenPromise = session.listen(NOTIFY_CHANNEL, this.wake);
      this.#listenPromisesBySession.set(session, listenPromise);
      listenPromise.catch(() => this.#listenPromisesBySession.delete(session));
    }
    await this.#listenPromisesBySession.get(session);
  }

  /** Polls for changed buckets as a substitute for notifications, with one query for all watches. */
  async #pollChangedBuckets(): Promise<void> {
    this.#isPolling = true;
    const clock = this.#clock;
    let seenPosition: ChangePosition | undefined;
    let idleUntil = -Infinity;
    for (
      ;
      !this.shared.isIdle;
      await sleep(clock, timeUntilPollTick(clock, BUCKET_POLL_INTERVAL), { background: true })
    ) {
      const rows = await this.#client.run(async (session, { version }) => {
        const hasPosition = seenPosition !== undefined;
        if (
          hasPosition && clock.now() < idleUntil &&
          !await session.mayHold(...hasChangedCondition(seenPosition!))
        ) {
          return undefined;
        }
        return await session.query<ChangePosition & { bucket: string | null }>(
          `SELECT DISTINCT head.version, ${SERVER_ORIGIN_SQL} AS origin, ${POSITION_SQL} AS position, split_part(kv.key, '/', 1) AS bucket
          FROM muon_kv_head head LEFT JOIN muon_kv kv ON ${hasPosition ? IS_CHANGED_SQL : "false"}`,
          hasPosition ? [seenPosition!.position] : [],
        ).then((rows) => rows.filter((row) => row.version === version));
      }).catch((): never[] => []); // The watches report failures themselves.
      if (rows === undefined) continue;
      if (seenPosition === undefined) this.shared.wake();
      for (const { bucket } of rows) if (bucket !== null) this.shared.wake(bucket);
      seenPosition = rows[0];
      idleUntil = rows[0]?.bucket === null ? clock.now() + MAX_POSITION_AGE : -Infinity;
    }
    this.#isPolling = false;
  }
}

/** Returns the entry of a row that is not deleted. */
export function entryOf({ key, value, revision }: Row): KvEntry {
  return { key, value: plainBytes(value!), revision: Number(revision) };
}
