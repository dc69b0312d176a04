/**
 * The watches of the store `postgres`.
 *
 * @module
 */

import type { PostgresSession } from "../../../../runtime/engine/postgres.ts";
import { type Clock, sleep } from "../../../../runtime/system/clock.ts";
import { plainBytes } from "../../../../runtime/util/bytes.ts";
import { bucketOf, byUtf8, type KvChange, type KvEntry, LAST } from "../../kv.ts";
import type { WatchSession } from "../../watches.ts";
import type { Link } from "./schema.ts";
import { ALIVE, CHANNEL, type Format, FORMATS, REMEMBERED } from "./sql.ts";

/** How often a watch looks for changes if none is announced, in ms. A writer may die before it announces one. */
const LOOK = 2_000;
/** How often a process without notifications asks which buckets have changed, in ms. */
const POLL = 200;
/** Pause before an expired entry is deleted again, because another transaction had locked it, in ms. */
const LOCKED = 20;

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

/** Returns what a watch reads, in one snapshot: the rows from the key $2 to $3 that meet a condition. There is always one row. */
function changesSql({ position }: Format, condition: string): string {
  return `
SELECT head.version, pg_postmaster_start_time()::text || head.tableoid AS origin, ${position} AS position,
  extract(epoch FROM statement_timestamp())::float8 * 1000 AS now,
  (SELECT extract(epoch FROM min(expires))::float8 * 1000 FROM muon_kv
    WHERE key >= $2 AND key < $3 AND value IS NOT NULL) AS expiry,
  kv.key, kv.revision, CASE WHEN ${ALIVE} THEN value END AS value
FROM muon_kv_head head LEFT JOIN muon_kv kv ON kv.key >= $2 AND kv.key < $3 AND ${condition}
ORDER BY kv.revision`;
}

/** Follows the changes of a store. */
export class PostgresWatches {
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #sweep: (session: WatchSession) => Promise<unknown>;
  readonly #listeners = new Set<(bucket?: string) => void>();
  readonly #listening = new WeakMap<PostgresSession, Promise<unknown>>();
  #polling = false;

  /** @param sweep Deletes expired entries. */
  constructor(link: Link, clock: Clock, sweep: (session: WatchSession) => Promise<unknown>) {
    this.#link = link;
    this.#clock = clock;
    this.#sweep = sweep;
  }

  /** Wakes the watches of a bucket, or all. */
  readonly wake = (bucket?: string): void => {
    for (const listener of this.#listeners) listener(bucket);
  };

  /** Reports the entries with a prefix, and then their changes. Returns if it may have missed one. */
  async *follow(prefix: string, watch: WatchSession): AsyncGenerator<KvChange, void> {
    const own = bucketOf(prefix);
    const listener = (bucket = own) => (own === "" || bucket === own) && watch.wake();
    this.#listeners.add(listener);
    try {
      let seen: Head | undefined;
      for (;;) {
        const rows = await this.#read(prefix, seen, watch);
        const head = rows[0];
        if (head === undefined) return;
        if (seen === undefined) {
          const entries = rows.filter(({ value }) => value !== null).map(entryOf);
          yield { type: "sync", entries: entries.sort((a, b) => byUtf8(a.key, b.key)) };
        } else if (head.origin !== seen.origin || head.now - seen.now > REMEMBERED / 2) return;
        else {
          for (const row of rows.filter(({ key }) => key !== null)) {
            yield row.value === null
              ? { type: "delete", key: row.key }
              : { type: "set", entry: entryOf(row) };
          }
        }
        const left = (head.expiry ?? Infinity) - head.now;
        const swept = seen !== undefined && seen.expiry === head.expiry && seen.expiry! <= seen.now;
        seen = head;
        if (left > 0 || swept) await watch.wait(left > 0 ? Math.min(LOOK, left + 1) : LOCKED);
        if (left <= 0) await this.#sweep(watch);
      }
    } finally {
      this.#listeners.delete(listener);
    }
  }

  /** Returns no rows if the format has changed. */
  #read(prefix: string, seen: Head | undefined, { signal }: WatchSession): Promise<readonly (Head & Row)[]> {
    return this.#link.run(async (session, { version }) => {
      if (seen !== undefined && seen.version !== version) return [];
      await this.#listen(session);
      const format = FORMATS[version]!;
      const sql = changesSql(
        format,
        seen === undefined ? "$1::text = '' AND kv.value IS NOT NULL" : format.changed,
      );
      // Not prepared: whether the keys or the changes are fewer depends on the prefix.
      const rows = await session.query<Head & Row>(sql, [seen?.position ?? "", prefix, prefix + LAST]);
      if (rows[0]?.version === version) return rows;
      this.#link.forget();
      return [];
    }, { signal });
  }

  async #listen(session: PostgresSession): Promise<void> {
    if (session.pooled || session.readOnly) return void (this.#polling || this.#poll());
    if (!this.#listening.has(session)) this.#listening.set(session, session.listen(CHANNEL, this.wake));
    await this.#listening.get(session);
  }

  /** Stands in for notifications, with one query for all watches. */
  async #poll(): Promise<void> {
    this.#polling = true;
    let seen: Pick<Head, "version" | "position"> | undefined;
    for (; this.#listeners.size > 0; await sleep(this.#clock, POLL, { background: true })) {
      const rows = await this.#link.run((session, { version }) => {
        const { position, changed } = FORMATS[version]!;
        const known = seen?.version === version;
        return session.query<Head & { bucket: string | null }>(
          `SELECT DISTINCT head.version, ${position} AS position, split_part(kv.key, '/', 1) AS bucket
          FROM muon_kv_head head LEFT JOIN muon_kv kv ON ${known ? changed : "false"}`,
          known ? [seen!.position] : [],
        ).then((rows) => rows.filter((row) => row.version === version));
      }).catch(() => []); // The watches report failures.
      if (seen === undefined) this.wake();
      for (const { bucket } of rows) if (bucket !== null) this.wake(bucket);
      seen = rows[0];
    }
    this.#polling = false;
  }
}

/** Returns the entry of a row that is not deleted. */
export function entryOf({ key, value, revision }: Row): KvEntry {
  return { key, value: plainBytes(value!), revision: Number(revision) };
}
