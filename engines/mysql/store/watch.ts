/**
 * The watches of the `mysql` store. A single polling loop serves all of them.
 *
 * Revisions of different writers become visible in any order, but the revisions of one writer become visible in
 * increasing order. So the position of the poll consists of the last revision of each writer. No commit can appear
 * before that position, however late it is.
 *
 * @module
 */

import { SharedChangeFeeds, WatchSession } from "../../../os/store/driver.ts";
import { LOCKS_BUCKET } from "../../../os/store/fence.ts";
import { type KvChange, type KvEntry, MAX_CODE_POINT } from "../../../os/store/kv.ts";
import { LIST_PAGE_ENTRIES } from "../../../os/store/search.ts";
import { literal } from "../client/literal.ts";
import { type Clock, sleep } from "../../../runtime/base/system/clock.ts";
import { text } from "../../../runtime/base/util/bytes.ts";
import type { Query } from "../client/connection.ts";
import type { MysqlClient } from "../client/mysql.ts";
import { readEntries } from "./pages.ts";
import { KEY_COLUMN, readWriterRevisions, type Row, TOMBSTONE_RETENTION } from "./table.ts";

/** The time between two polls, in ms. `quick` applies after a write by this process, or after a lock has changed. */
const POLL_INTERVAL = { usual: 100, quick: 10 } as const;
/** The number of polls that use the quick interval after a lock has changed. */
const QUICK_POLL_COUNT = 20;
/** The maximum number of changes in one poll. With more changes, the watches read all their entries again instead. */
const MAX_CHANGES_PER_POLL = 100_000;

type Client = MysqlClient<unknown>;

/** Follows the changes of a store. */
export class MysqlWatches {
  readonly #table: string;
  readonly #reader: Client;
  readonly #pollClient: Client;
  readonly #clock: Clock;
  readonly #changeFeeds = new SharedChangeFeeds((_, signal) => this.#pollChangedKeys(signal), {
    single: true,
  });
  #pollPause: WatchSession | undefined;

  /** @param dependencies `poller` must always use the same connection. */
  constructor(
    table: string,
    dependencies: { readonly reader: Client; readonly poller: Client; readonly clock: Clock },
  ) {
    this.#table = table;
    this.#reader = dependencies.reader;
    this.#pollClient = dependencies.poller;
    this.#clock = dependencies.clock;
  }

  /** Ends the pause before the next poll early. */
  wake(): void {
    this.#pollPause?.wake();
  }

  /** Yields the entries with a prefix, and then their changes. Returns if it may have missed a change. */
  async *follow(prefix: string, watch: WatchSession): AsyncGenerator<KvChange, void> {
    const subscription = await this.#changeFeeds.join(prefix, watch);
    const revisionsByKey = new Map<string, number>();
    /** For each key with a TTL, the time at which to check whether the entry has expired. */
    const deadlinesByKey = new Map<string, number>();
    const run = <Result>(sql: string) => this.#reader.run((query) => query<Result>(sql), watch);
    const readMatchingEntries = async (where: string, limit?: number) => {
      const foundEntries: KvEntry[] = [];
      for await (const { ttl, ...entry } of readEntries(run, { table: this.#table, where, limit })) {
        if (ttl !== undefined) deadlinesByKey.set(entry.key, this.#clock.now() + Math.ceil(ttl));
        foundEntries.push(entry);
      }
      return foundEntries;
    };
    const entries = await readMatchingEntries(
      `${KEY_COLUMN} >= ${literal(prefix)} AND ${KEY_COLUMN} < ${literal(prefix + MAX_CODE_POINT)}`,
    );
    for (const { key, revision } of entries) revisionsByKey.set(key, revision);
    yield { type: "sync", entries };
    for (;;) {
      let waitDuration = TOMBSTONE_RETENTION;
      const waitStartedAt = this.#clock.now();
      for (const deadline of deadlinesByKey.values()) {
        waitDuration = Math.min(waitDuration, deadline - waitStartedAt);
      }
      await watch.wait(waitDuration);
      const changes = subscription.take();
      if (changes === undefined) return;
      const now = this.#clock.now();
      const keysToRead = new Set(changes.map(({ key }) => key));
      for (const [key, deadline] of deadlinesByKey) if (deadline <= now) keysToRead.add(key);
      for (const key of keysToRead) deadlinesByKey.delete(key);
      for (const remainingKeys = [...keysToRead]; remainingKeys.length > 0;) {
        const keys = remainingKeys.splice(0, LIST_PAGE_ENTRIES);
        const entriesByKey = new Map(
          (await readMatchingEntries(`${KEY_COLUMN} IN (${keys.map(literal).join()})`, keys.length)).map((
            entry,
          ) => [entry.key, entry]),
        );
        for (const key of keys) {
          const entry = entriesByKey.get(key);
          if (entry?.revision === revisionsByKey.get(key)) continue;
          if (entry === undefined) revisionsByKey.delete(key);
          else revisionsByKey.set(key, entry.revision);
          yield entry === undefined ? { type: "delete", key } : { type: "set", entry };
        }
      }
    }
  }

  /**
   * Yields the keys that have changed, after each poll. Ends if the connection is replaced, because the new connection
   * may lead to a server that has lost writes.
   */
  async *#pollChangedKeys(signal: AbortSignal): AsyncGenerator<{ readonly key: string }[], void> {
    const clock = this.#clock;
    const pauseSession = this.#pollPause = new WatchSession(clock, signal);
    const [connection, seenRevisions] = await this.#pollClient.run(
      async (query) => [query, await readWriterRevisions(query, this.#table)] as const,
      { signal },
    );
    yield [];
    for (let quickPollsLeft = 0, lastPolledAt = clock.now();; quickPollsLeft--) {
      await sleep(clock, POLL_INTERVAL.quick, { signal });
      if (quickPollsLeft <= 0) await pauseSession.wait(POLL_INTERVAL.usual - POLL_INTERVAL.quick);
      const startedAt = clock.now();
      const keys = await this.#pollClient.run(
        async (query) => query === connection ? await this.#readChangedKeys(query, seenRevisions) : undefined,
        { signal },
      );
      if (keys === undefined || clock.now() - lastPolledAt > TOMBSTONE_RETENTION / 2) return;
      lastPolledAt = startedAt;
      if (keys.some((key) => key.startsWith(LOCKS_BUCKET))) quickPollsLeft = QUICK_POLL_COUNT;
      yield keys.map((key) => ({ key }));
    }
  }

  /**
   * Returns the keys that were written after the revisions in `seenRevisions`, and advances `seenRevisions`. Returns `undefined` if the
   * keys cannot be determined.
   */
  async #readChangedKeys(query: Query, seenRevisions: Map<number, number>): Promise<string[] | undefined> {
    const writerRevisions = await readWriterRevisions(query, this.#table);
    // A lower highest revision means that the database was restored from a backup.
    if (Math.max(0, ...writerRevisions.values()) < Math.max(0, ...seenRevisions.values())) return undefined;
    const advancedWriters = [...writerRevisions].filter(([writer, revision]) =>
      revision > (seenRevisions.get(writer) ?? 0)
    );
    if (advancedWriters.length === 0) return [];
    // No change is lost if a row is written again in the meantime: it moves out of its range, and the next poll finds
    // it.
    const rangeConditions = advancedWriters.map(([writer, revision]) =>
      `writer = ${writer} AND revision > ${seenRevisions.get(writer) ?? 0} AND revision <= ${revision}`
    );
    const rows = await query<Pick<Row, "key" | "revision">[]>(
      `SELECT ${KEY_COLUMN}, revision FROM ${this.#table} FORCE INDEX (changes) WHERE ${
        rangeConditions.join(" OR ")
      } LIMIT ${MAX_CHANGES_PER_POLL}`,
    );
    if (rows.length === MAX_CHANGES_PER_POLL) return undefined;
    for (const [writer, revision] of advancedWriters) seenRevisions.set(writer, revision);
    return rows.sort((a, b) => a.revision - b.revision).map(({ key }) => text(key));
  }
}
