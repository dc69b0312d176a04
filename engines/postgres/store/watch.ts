/**
 * The watches of the store `postgres`.
 *
 * @module
 */

import type { BucketFeed, KeyChange } from "../../../os/store/bucket_feed.ts";
import { type Kv, type KvEntry, LAST } from "../../../os/store/kv.ts";
import { inPages, PAGE, PAGE_BYTES } from "../../../os/store/ranges.ts";
import { SharedWatches } from "../../../os/store/shared_watches.ts";
import { untilBeat } from "../../../runtime/system/beat.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { plainBytes } from "../../../runtime/util/bytes.ts";
import type { Condition } from "../client/polls.ts";
import type { PostgresSession } from "../client/postgres.ts";
import type { Link } from "./schema.ts";
import { ALIVE, BYTES_BEFORE, CHANNEL, type Format, FORMATS, REMEMBERED, withinBytes } from "./sql.ts";

/** How often a watch looks for changes if none is announced, in ms. A writer may die before it announces one. */
const LOOK = 2_000;
/** How often a process without notifications asks which buckets have changed, in ms. */
const POLL = 200;
/** How long polls may ask for the changes since the same position, in ms. The server walks over all of them each time. */
const SAME_POSITION = 20_000;
/** Pause before an expired entry is deleted again, because another transaction had locked it, in ms. */
const LOCKED = 20;
/** The largest value that is read before it is known to be watched, in bytes. That saves a round trip for most changes. */
const SMALL_VALUE = 1_024;

/** A row of `muon_kv`. */
export interface Row {
  /** Its key. */
  readonly key: string;
  /** Its value; `null`: it is deleted. */
  readonly value: Uint8Array | null;
  /** Its revision. */
  readonly revision: string;
}

/** `origin` differs after a restart or a failover, either of which may have lost writes. */
interface Head {
  readonly version: number;
  readonly origin: string;
  readonly position: string;
  readonly now: number;
  readonly expiry: number | null;
}

type Position = Pick<Head, "version" | "origin" | "position">;

/** A row that a watch has read. It is alive and has no value if the value is large, or the response had no room for it. */
interface Changed extends Row {
  readonly alive: boolean;
}

/** Reads up to $3 entries after the key $2, among the keys in $1. */
const BY_KEYS = withinBytes(
  `SELECT key, value, revision FROM muon_kv WHERE key = ANY(ARRAY(SELECT jsonb_array_elements_text($1::text::jsonb)))
    AND key > $2 AND ${ALIVE} ORDER BY key LIMIT $3`,
  PAGE_BYTES,
);

const ORIGIN = "pg_postmaster_start_time()::text || head.tableoid";

/** Returns the condition that a read would report something after `seen`: of the keys with a prefix, or of all. */
function hasChanged({ position, version, origin }: Position, prefix?: string): Condition {
  const range = prefix === undefined ? [] : [prefix, prefix + LAST];
  const inRange = prefix === undefined ? "true" : "kv.key >= $4 AND kv.key < $5";
  return [
    `SELECT head.version <> $2 OR ${ORIGIN} <> $3 OR
      (SELECT count(*) FROM muon_kv kv WHERE ${inRange} AND ${
      FORMATS[version]!.changed
    }) > 0 FROM muon_kv_head head`,
    [position, version, origin, ...range],
  ];
}

/** Returns what a watch reads, in one snapshot: the rows from the key $2 to $3 that meet a condition. There is always one row. */
function changesSql({ position }: Format, condition: string): string {
  return `
SELECT head.version, ${ORIGIN} AS origin, ${position} AS position,
  extract(epoch FROM statement_timestamp())::float8 * 1000 AS now,
  (SELECT extract(epoch FROM min(expires))::float8 * 1000 FROM muon_kv
    WHERE key >= $2 AND key < $3 AND value IS NOT NULL
      AND expires < statement_timestamp() + interval '${SAME_POSITION} ms') AS expiry,
  kv.key, kv.revision, ${ALIVE} AS alive,
  CASE WHEN ${ALIVE} AND octet_length(value) <= ${SMALL_VALUE} AND ${BYTES_BEFORE} < ${PAGE_BYTES} THEN value END AS value
FROM muon_kv_head head LEFT JOIN muon_kv kv ON kv.key >= $2 AND kv.key < $3 AND ${condition}
ORDER BY kv.revision`;
}

/** Follows the changes of a store. */
export class PostgresWatches {
  /** Runs the watches. */
  readonly shared: SharedWatches;
  readonly #store: Pick<Kv, "commit">;
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #listening = new WeakMap<PostgresSession, Promise<unknown>>();
  #polling = false;

  constructor(store: Pick<Kv, "get" | "list" | "commit">, link: Link, clock: Clock) {
    this.shared = new SharedWatches(store, clock, (feed) => this.#readChanges(feed));
    this.#store = store;
    this.#link = link;
    this.#clock = clock;
  }

  async #readChanges(feed: BucketFeed): Promise<void> {
    let seen: Head | undefined;
    let ahead = new Map<string, number>();
    for (;;) {
      feed.beginRead();
      const rows = await this.#read(feed, seen);
      const head = rows[0];
      if (head === undefined) return;
      if (seen !== undefined && (head.origin !== seen.origin || head.now - seen.now > REMEMBERED / 2)) return;
      const news = rows.filter(({ key, revision, alive }) =>
        key !== null && feed.wants(key) && !(alive && ahead.get(key) === Number(revision))
      );
      ahead = new Map();
      feed.endRead(await Array.fromAsync(this.#changesOf(news, ahead, feed)));
      const left = (head.expiry ?? Infinity) - head.now;
      const swept = seen !== undefined && seen.expiry === head.expiry && seen.expiry! <= seen.now;
      seen = head;
      if (left > 0) await this.#untilChange(feed, head, Math.min(SAME_POSITION, left + 1));
      else {
        if (swept) await feed.wait(LOCKED);
        // Each commit deletes expired entries.
        await this.#store.commit([], { signal: feed.signal });
      }
    }
  }

  /** Waits until a feed is woken, for `within` ms, or until a look finds a change that nobody has announced. */
  async #untilChange(feed: BucketFeed, seen: Position, within: number): Promise<void> {
    const due = this.#clock.now() + within;
    for (let mayHaveChanged = false; !mayHaveChanged;) {
      const [untilDue, untilLook] = [due - this.#clock.now(), untilBeat(this.#clock, LOOK)];
      await feed.wait(Math.min(untilDue, untilLook));
      if (untilDue <= untilLook || feed.isWoken) return;
      mayHaveChanged = await this.#link.run(async (session) => {
        await this.#listen(session);
        return await session.mayHold(...hasChanged(seen, feed.prefix));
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
  #read({ prefix, signal }: BucketFeed, seen: Head | undefined): Promise<readonly (Head & Changed)[]> {
    return this.#link.run(async (session, { version }) => {
      if (seen !== undefined && seen.version !== version) return [];
      await this.#listen(session);
      const format = FORMATS[version]!;
      const sql = changesSql(format, seen === undefined ? "$1::text = '' AND false" : format.changed);
      // Not prepared: whether the keys or the changes are fewer depends on the prefix.
      const rows = await session.query<Head & Changed>(sql, [seen?.position ?? "", prefix, prefix + LAST]);
      if (rows[0]?.version === version) return rows;
      this.#link.forget();
      return [];
    }, { signal });
  }

  async #listen(session: PostgresSession): Promise<void> {
    if (session.pooled || session.readOnly) return void (this.#polling || this.#poll());
    if (!this.#listening.has(session)) {
      const listening = session.listen(CHANNEL, this.shared.wake);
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
