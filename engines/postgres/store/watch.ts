/**
 * The watches of the store `postgres`.
 *
 * @module
 */

import type { BucketFeed, KeyChange } from "../../../os/store/bucket_feed.ts";
import type { Kv, KvEntry } from "../../../os/store/kv.ts";
import { inPages, PAGE } from "../../../os/store/ranges.ts";
import { SharedWatches } from "../../../os/store/shared_watches.ts";
import { failureOf } from "../../../runtime/engine_support/errors.ts";
import { idlePeriod, savesStatements, untilBeat } from "../../../runtime/system/beat.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { plainBytes } from "../../../runtime/util/bytes.ts";
import type { PostgresSession } from "../client/postgres.ts";
import type { Link } from "./schema.ts";
import { CHANNEL, FORMATS, REMEMBERED } from "./sql.ts";
import {
  BY_KEYS,
  changesSql,
  hasChanged,
  type KeyRanges,
  ORIGIN,
  type Position,
  rangesOf,
  SAME_POSITION,
  SAVING_POSITION,
} from "./watch_sql.ts";
import type { CommitOptions } from "./writer.ts";

/** How often a watch looks for changes if none is announced, in ms. A writer may die before it announces one. */
const LOOK = 2_000;
/** How often a process without notifications asks which buckets have changed, in ms. */
const POLL = 200;
/** Pause before an expired entry is deleted again, because another transaction had locked it, in ms. */
const LOCKED = 20;
/** How long expiries are collected if they may be those of keys that nobody watches, in ms. */
const COLLECT = 100;

/** A row of `muon_kv`. */
export interface Row {
  /** Its key. */
  readonly key: string;
  /** Its value; `null`: it is deleted. */
  readonly value: Uint8Array | null;
  /** Its revision. */
  readonly revision: string;
}

/** The first row of a read. */
interface Head extends Position {
  readonly now: number;
  readonly expiry: number | null;
}

/** A further row. It is alive and has no value if the read had no values, or no room for this value. */
interface Changed extends Row {
  readonly alive: boolean;
  /** Whether it has expired, and waits for another process to delete it. */
  readonly expired: boolean;
}

/** Follows the changes of a store. */
export class PostgresWatches {
  /** Runs the watches. */
  readonly shared: SharedWatches;
  readonly #store: Pick<Kv, "commit">;
  readonly #link: Link;
  readonly #clock: Clock;
  /** The longest time between two reads of a bucket's changes, in ms. */
  readonly #longestWait: number;
  readonly #listening = new WeakMap<PostgresSession, Promise<unknown>>();
  /** The callbacks of {@link PostgresWatches.followAnnouncements}, with their buckets. */
  readonly #followers = new Map<() => void, string>();
  #polling = false;

  constructor(store: Pick<Kv, "get" | "list" | "commit">, link: Link, clock: Clock) {
    this.shared = new SharedWatches(store, clock, (feed) => this.#readChanges(feed));
    this.#store = store;
    this.#link = link;
    this.#clock = clock;
    this.#longestWait = savesStatements(clock) ? SAVING_POSITION : SAME_POSITION;
    // The first watch then need not wait a round trip for its notifications.
    if (savesStatements(clock)) void this.#listenIfDirect();
  }

  /** Reports that a bucket may have changed, or any bucket. */
  readonly wake = (bucket?: string): void => {
    this.shared.wake(bucket);
    for (const [announced, own] of this.#followers) if (own === (bucket ?? own)) announced();
  };

  /** As `WithAnnouncements`. */
  async followAnnouncements(bucket: string, announced: () => void, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return false;
    if (!this.#followers.has(announced)) {
      signal.addEventListener("abort", () => this.#followers.delete(announced));
    }
    this.#followers.set(announced, bucket);
    return await this.#listenIfDirect(signal);
  }

  /** Returns whether notifications arrive. Never rejects. */
  #listenIfDirect(signal?: AbortSignal): Promise<boolean> {
    return this.#link.run(async (session) => {
      if (session.pooled || session.readOnly) return false;
      await this.#listen(session);
      return true;
    }, { signal }).catch(() => false);
  }

  async #readChanges(feed: BucketFeed): Promise<void> {
    let seen: Head | undefined;
    let ahead = new Map<string, number>();
    let expired = new Map<string, Changed>();
    for (let mayWrite = true;;) {
      feed.beginRead();
      const ranges = rangesOf(feed);
      const [head, ...found] = await this.#read(ranges, { seen, mayWrite, signal: feed.signal });
      if (head === undefined) return;
      if (seen !== undefined && (head.origin !== seen.origin || head.now - seen.now > REMEMBERED / 2)) return;
      const rows: Changed[] = found.filter(({ key }) => feed.wants(key));
      const news = rows.filter(({ key, revision, alive }) =>
        alive ? ahead.get(key) !== Number(revision) : expired.get(key)?.revision !== revision
      );
      // A renewal that becomes visible only after the expiry brings an entry back, and does not mark it as changed.
      for (const { key } of rows) expired.delete(key);
      for (const row of expired.values()) if (feed.wants(row.key)) news.push({ ...row, alive: true });
      expired = new Map(rows.filter((row) => row.expired).map((row) => [row.key, row]));
      ahead = new Map();
      feed.endRead(await Array.fromAsync(this.#changesOf(news, ahead, feed)));
      const left = (head.expiry ?? Infinity) - head.now + (ranges.hasOthers ? COLLECT : 0);
      const swept = seen !== undefined && seen.expiry === head.expiry && seen.expiry! <= seen.now;
      seen = head;
      if (left > 0) {
        await this.#untilChange(feed, head, Math.min(expired.size > 0 ? LOOK : this.#longestWait, left + 1));
      } else {
        if (swept) await feed.wait(LOCKED);
        const sweep: CommitOptions = { signal: feed.signal, sweepFrom: Math.floor(head.expiry!) - 1 };
        await this.#store.commit([], sweep).catch((error) => {
          if (failureOf(error) !== "denied") throw error;
          mayWrite = false;
        });
      }
    }
  }

  /** Waits until a feed is woken, for `within` ms, or until a look finds a change that nobody has announced. */
  async #untilChange(feed: BucketFeed, seen: Position, within: number): Promise<void> {
    const due = this.#clock.now() + within;
    for (let mayHaveChanged = false; !mayHaveChanged;) {
      const untilDue = due - this.#clock.now();
      const untilLook = untilBeat(this.#clock, idlePeriod(this.#clock, LOOK));
      await feed.wait(Math.min(untilDue, untilLook));
      if (untilDue <= untilLook || feed.isWoken) return;
      const condition = hasChanged(seen, rangesOf(feed));
      mayHaveChanged = await this.#link.run(async (session) => {
        await this.#listen(session);
        return await session.mayHold(...condition);
      }, { signal: feed.signal });
    }
  }

  /**
   * Yields the changes that some rows stand for, and reads their missing values in pages. An entry that was deleted
   * meanwhile is left out, as the next read reports that.
   *
   * @param ahead Gets the revisions of those pages. They may be newer than the rows, so the next read may find them again.
   */
  async *#changesOf(
    rows: readonly Changed[],
    ahead: Map<string, number>,
    { signal }: BucketFeed,
  ): AsyncGenerator<KeyChange, void> {
    for (let start = 0; start < rows.length; start += PAGE) {
      const some = rows.slice(start, start + PAGE);
      const missing = some.filter(({ alive, value }) => alive && value === null).map(({ key }) => key);
      const pages = inPages({ limit: missing.length }, async (after, size) => {
        const parameters = [JSON.stringify(missing), after, size];
        return (await this.#link.run((session) => session.query<Row>(BY_KEYS, parameters), { signal })).map(
          entryOf,
        );
      });
      const found = new Map<string, KvEntry>();
      for await (const entry of pages) {
        found.set(entry.key, entry);
        ahead.set(entry.key, entry.revision);
      }
      for (const row of some) {
        const entry = row.value === null ? found.get(row.key) : entryOf(row);
        if (entry !== undefined) yield { type: "set", entry };
        else if (!row.alive) yield { type: "delete", key: row.key };
      }
    }
  }

  /** Returns no rows if the format has changed. */
  #read(
    ranges: KeyRanges,
    { seen, mayWrite, signal }: {
      readonly seen: Head | undefined;
      readonly mayWrite: boolean;
      readonly signal: AbortSignal;
    },
  ): Promise<readonly (Head & Changed)[]> {
    return this.#link.run(async (session, { version }) => {
      if (seen !== undefined && seen.version !== version) return [];
      await this.#listen(session);
      const sweeps = mayWrite && !session.readOnly;
      // Not prepared: whether the keys or the changes are fewer depends on the ranges.
      const rows = await session.query<Head & Changed>(
        ...changesSql(ranges, {
          version,
          since: seen?.position,
          sweeps,
          clearUntil: seen && Math.min(seen.now, seen.expiry ?? Infinity),
          ahead: this.#longestWait,
        }),
      );
      if (rows[0]?.version === version) return rows;
      this.#link.forget();
      return [];
    }, { signal });
  }

  async #listen(session: PostgresSession): Promise<void> {
    if (session.pooled || session.readOnly) return void (this.#polling || this.#poll());
    if (!this.#listening.has(session)) {
      const listening = session.listen(CHANNEL, this.wake);
      this.#listening.set(session, listening);
      listening.catch(() => this.#listening.delete(session));
    }
    await this.#listening.get(session);
  }

  /** Stands in for notifications, with one query for all watches. */
  async #poll(): Promise<void> {
    this.#polling = true;
    const clock = this.#clock;
    let seen: Position | undefined;
    let idleUntil = -Infinity;
    for (; !this.shared.isIdle; await sleep(clock, untilBeat(clock, POLL), { background: true })) {
      const rows = await this.#link.run(async (session, { version }) => {
        const { position, changed } = FORMATS[version]!;
        const known = seen?.version === version;
        if (known && clock.now() < idleUntil && !await session.mayHold(...hasChanged(seen!))) {
          return undefined;
        }
        return await session.query<Position & { bucket: string | null }>(
          `SELECT DISTINCT head.version, ${ORIGIN} AS origin, ${position} AS position, split_part(kv.key, '/', 1) AS bucket
          FROM muon_kv_head head LEFT JOIN muon_kv kv ON ${known ? changed : "false"}`,
          known ? [seen!.position] : [],
        ).then((rows) => rows.filter((row) => row.version === version));
      }).catch((): never[] => []); // The watches report failures.
      if (rows === undefined) continue;
      if (seen === undefined) this.shared.wake();
      for (const { bucket } of rows) if (bucket !== null) this.shared.wake(bucket);
      seen = rows[0];
      idleUntil = rows[0]?.bucket === null ? clock.now() + SAME_POSITION : -Infinity;
    }
    this.#polling = false;
  }
}

/** Returns the entry of a row that is not deleted. */
export function entryOf({ key, value, revision }: Row): KvEntry {
  return { key, value: plainBytes(value!), revision: Number(revision) };
}
