/**
 * The watches of the store `mysql`. One poll serves all of them.
 *
 * Revisions become visible in any order, but those of one writer in their own. So a position has the last revision of each
 * writer, and no commit can land behind it, however late it is.
 *
 * @module
 */

import { Feeds } from "../../../os/store/drivers/feeds.ts";
import { LOCKS } from "../../../os/store/fence.ts";
import { type KvChange, type KvEntry, LAST } from "../../../os/store/kv.ts";
import { PAGE } from "../../../os/store/ranges.ts";
import { WatchSession } from "../../../os/store/watches.ts";
import { literal } from "../../../runtime/engine_support/mysql_literal.ts";
import { type Clock, sleep } from "../../../runtime/system/clock.ts";
import { text } from "../../../runtime/util/bytes.ts";
import type { Query } from "../client/connection.ts";
import type { MysqlLink } from "../client/mysql.ts";
import { readEntries } from "./pages.ts";
import { KEY, positionsIn, REMEMBERED, type Row } from "./table.ts";

/** Time between two polls, in ms: usually, and after a write of this process or a change of a lock. */
const POLL = { usual: 100, quick: 10 } as const;
/** For how many polls a change of a lock makes them quick. */
const QUICK = 20;
/** With more changes in one poll, the watches read their entries again instead. */
const MOST = 100_000;

type Link = MysqlLink<unknown>;

/** Follows the changes of a store. */
export class MysqlWatches {
  readonly #table: string;
  readonly #reader: Link;
  readonly #poller: Link;
  readonly #clock: Clock;
  readonly #feeds = new Feeds((_, signal) => this.#poll(signal), { single: true });
  #pause: WatchSession | undefined;

  /** @param parts `poller` keeps the same connection. */
  constructor(table: string, parts: { readonly reader: Link; readonly poller: Link; readonly clock: Clock }) {
    this.#table = table;
    this.#reader = parts.reader;
    this.#poller = parts.poller;
    this.#clock = parts.clock;
  }

  /** Polls soon. */
  wake(): void {
    this.#pause?.wake();
  }

  /** Reports the entries with a prefix, and then their changes. Returns if it may have missed one. */
  async *follow(prefix: string, watch: WatchSession): AsyncGenerator<KvChange, void> {
    const share = await this.#feeds.join(prefix, watch);
    const revisions = new Map<string, number>();
    /** When to look whether an entry has expired. */
    const deadlines = new Map<string, number>();
    const run = <Result>(sql: string) => this.#reader.run((query) => query<Result>(sql), watch);
    const read = async (where: string, limit?: number) => {
      const found: KvEntry[] = [];
      for await (const { ttl, ...entry } of readEntries(run, { table: this.#table, where, limit })) {
        if (ttl !== undefined) deadlines.set(entry.key, this.#clock.now() + Math.ceil(ttl));
        found.push(entry);
      }
      return found;
    };
    const entries = await read(`${KEY} >= ${literal(prefix)} AND ${KEY} < ${literal(prefix + LAST)}`);
    for (const { key, revision } of entries) revisions.set(key, revision);
    yield { type: "sync", entries };
    for (;;) {
      let wait = REMEMBERED;
      const before = this.#clock.now();
      for (const deadline of deadlines.values()) wait = Math.min(wait, deadline - before);
      await watch.wait(wait);
      const changes = share.take();
      if (changes === undefined) return;
      const now = this.#clock.now();
      const due = new Set(changes.map(({ key }) => key));
      for (const [key, deadline] of deadlines) if (deadline <= now) due.add(key);
      for (const key of due) deadlines.delete(key);
      for (const left = [...due]; left.length > 0;) {
        const keys = left.splice(0, PAGE);
        const found = new Map(
          (await read(`${KEY} IN (${keys.map(literal).join()})`, keys.length)).map((one) => [one.key, one]),
        );
        for (const key of keys) {
          const entry = found.get(key);
          if (entry?.revision === revisions.get(key)) continue;
          if (entry === undefined) revisions.delete(key);
          else revisions.set(key, entry.revision);
          yield entry === undefined ? { type: "delete", key } : { type: "set", entry };
        }
      }
    }
  }

  /** Yields the keys that change. Ends with its connection: the next one may lead to a server that has lost writes. */
  async *#poll(signal: AbortSignal): AsyncGenerator<{ readonly key: string }[], void> {
    const clock = this.#clock;
    const pause = this.#pause = new WatchSession(clock, signal);
    const [connection, seen] = await this.#poller.run(
      async (query) => [query, await positionsIn(query, this.#table)] as const,
      { signal },
    );
    yield [];
    for (let quick = 0, polled = clock.now();; quick--) {
      await sleep(clock, POLL.quick, { signal });
      if (quick <= 0) await pause.wait(POLL.usual - POLL.quick);
      const began = clock.now();
      const keys = await this.#poller.run(
        async (query) => query === connection ? await this.#changed(query, seen) : undefined,
        { signal },
      );
      if (keys === undefined || clock.now() - polled > REMEMBERED / 2) return;
      polled = began;
      if (keys.some((key) => key.startsWith(LOCKS))) quick = QUICK;
      yield keys.map((key) => ({ key }));
    }
  }

  /** Returns the keys that were written after a position, and moves it; `undefined` if they cannot be told. */
  async #changed(query: Query, seen: Map<number, number>): Promise<string[] | undefined> {
    const positions = await positionsIn(query, this.#table);
    // Only a restore lowers the highest revision.
    if (Math.max(0, ...positions.values()) < Math.max(0, ...seen.values())) return undefined;
    const moved = [...positions].filter(([writer, revision]) => revision > (seen.get(writer) ?? 0));
    if (moved.length === 0) return [];
    // A row that is written again meanwhile leaves its range, and the next poll finds it.
    const ranges = moved.map(([writer, revision]) =>
      `writer = ${writer} AND revision > ${seen.get(writer) ?? 0} AND revision <= ${revision}`
    );
    const rows = await query<Pick<Row, "key" | "revision">[]>(
      `SELECT ${KEY}, revision FROM ${this.#table} FORCE INDEX (changes) WHERE ${
        ranges.join(" OR ")
      } LIMIT ${MOST}`,
    );
    if (rows.length === MOST) return undefined;
    for (const [writer, revision] of moved) seen.set(writer, revision);
    return rows.sort((a, b) => a.revision - b.revision).map(({ key }) => text(key));
  }
}
