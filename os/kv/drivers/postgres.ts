/**
 * The store `postgres`: the table `muon_kv` in PostgreSQL. It can search, too.
 *
 * @module
 */

import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import type { Clock } from "../../../runtime/system/clock.ts";
import { untilAborted } from "../../../runtime/util/async.ts";
import { plainBytes, toBase64 } from "../../../runtime/util/bytes.ts";
import type { Db, DbFilter, DbQuery } from "../../db/db.ts";
import { columnsOf, inTable, searchSql } from "../../db/sql_search.ts";
import {
  bucketOf,
  byUtf8,
  isUnavailable,
  type KvChange,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  LAST,
} from "../kv.ts";
import { PostgresLink } from "./postgres_link.ts";
import { ALIVE, CHANGES, DIALECT, REMEMBERED, SCHEMA_LOCK } from "./postgres_sql.ts";
import { Watches, type WatchSession } from "../watches.ts";

const PAGE = 256;
/** How often a watch looks for changes if none is announced, in ms. */
const LOOK = 5_000;
/** Limits of the commits that share a transaction: their number, and the characters of their JSON. */
const BATCH = { commits: 256, size: 2 ** 20 } as const;
/** How long the creation of an index may take, in ms. */
const INDEXING = 3_600_000;
const SELECT = `SELECT key, value, revision FROM muon_kv WHERE ${ALIVE}`;

interface Row {
  readonly key: string;
  readonly value: Uint8Array | null;
  readonly revision: string;
}

interface Head {
  readonly origin: string;
  readonly latest: string;
  readonly now: number;
  readonly expiry: number | null;
}

interface Commit extends PromiseWithResolvers<number | undefined>, KvOptions {
  readonly json: string;
}

/** A store in PostgreSQL. */
export class PostgresKv implements Db {
  readonly name = "postgres";
  readonly can = { steps: 1_000, durable: true, minTtl: 1, maxValue: 64 * 2 ** 20 };
  readonly #reader: PostgresLink;
  /** A connection of its own, so that the renewal of a lock does not wait behind a slow search. */
  readonly #writer: PostgresLink;
  readonly #watches: Watches;
  readonly #waiting = new Set<Commit>();
  readonly #indexing = new Map<string, Promise<void>>();
  #writing = false;

  constructor({ reader, writer }: Record<"reader" | "writer", PostgresLink>, clock: Clock) {
    this.#reader = reader;
    this.#writer = writer;
    this.#watches = new Watches(clock, { keepsAlive: true });
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    const [row] = await this.#reader.run(
      (sql) => sql.unsafe<Row[]>(`${SELECT} AND key = $1`, [key], { prepare: true }),
      options,
    );
    return row && entryOf(row);
  }

  async commit(steps: readonly KvStep[], { signal }: KvOptions = {}): Promise<number | undefined> {
    signal?.throwIfAborted();
    const json = JSON.stringify(
      steps.map(({ key, value, revision, ttl }) => ({
        key,
        revision,
        ttl,
        remove: value === null,
        value: value && toBase64(value),
      })),
    );
    const commit = { ...Promise.withResolvers<number | undefined>(), json, signal };
    this.#waiting.add(commit);
    if (!this.#writing) void this.#flush();
    return await untilAborted(commit.promise, signal).finally(() => this.#waiting.delete(commit));
  }

  async *list(prefix: string, { after = "", signal }: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    const query = `${SELECT} AND key > $1 AND key >= $2 AND key < $3 ORDER BY key LIMIT ${PAGE}`;
    for (let from = after;;) {
      const rows = await this.#reader.run(
        (sql) => sql.unsafe<Row[]>(query, [from, prefix, prefix + LAST], { prepare: true }),
        { signal },
      );
      yield* rows.map(entryOf);
      if (rows.length < PAGE) return;
      from = rows.at(-1)!.key;
    }
  }

  watch(prefix: string, options?: KvOptions): AsyncIterable<KvChange> {
    return this.#watches.run((session) => this.#follow(prefix, session), options);
  }

  async find(query: DbQuery, options?: KvOptions): Promise<KvEntry[]> {
    const { sql: rest, parameters } = searchSql(DIALECT, query);
    return (await this.#reader.run((sql) => sql.unsafe<Row[]>(`${SELECT} AND ${rest}`, parameters), options))
      .map(entryOf);
  }

  async count({ table, where }: DbFilter, options?: KvOptions): Promise<number> {
    const { sql: rest, parameters } = searchSql(DIALECT, { table, where });
    const query = `SELECT count(*) FROM muon_kv WHERE ${ALIVE} AND ${rest}`;
    return Number((await this.#reader.run((sql) => sql.unsafe(query, parameters), options))[0]!.count);
  }

  index(table: string, field: string): Promise<void> {
    const id = `${table}/${field}`;
    const indexing = this.#indexing.get(id) ??
      this.#index(table, field).finally(() => this.#indexing.delete(id));
    this.#indexing.set(id, indexing);
    return indexing;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watches.close();
    await Promise.all([this.#reader, this.#writer].map((link) => link[Symbol.asyncDispose]()));
  }

  async #index(table: string, field: string): Promise<void> {
    const definition = `ON muon_kv(${columnsOf(DIALECT, field).join()}, key) WHERE ${inTable(table)}`;
    // A name may have only 63 bytes.
    const [missing] = await this.#reader.run((sql) =>
      sql`SELECT name FROM concat('muon_kv_', md5(${`${table}/${field}`}::text)) AS name WHERE to_regclass(name) IS NULL`
    );
    if (missing === undefined) return;
    const create = `${SCHEMA_LOCK}; CREATE INDEX IF NOT EXISTS ${missing.name} ${definition}`;
    await this.#reader.run((sql) => sql.unsafe(create), { timeout: INDEXING });
  }

  /** The server performs one transaction at a time. Commits that arrive meanwhile share the next one, and its fsync. */
  async #flush(): Promise<void> {
    this.#writing = true;
    while (this.#waiting.size > 0) {
      const batch: Commit[] = [];
      let size = 0;
      for (const commit of this.#waiting) {
        this.#waiting.delete(commit);
        size += commit.json.length;
        if (batch.push(commit) === BATCH.commits || size >= BATCH.size) break;
      }
      await this.#send(batch);
    }
    this.#writing = false;
  }

  async #send(batch: readonly Commit[]): Promise<void> {
    try {
      await this.#writer.run(async (sql) => {
        const wanted = batch.filter(({ signal }) => !signal?.aborted);
        const rows = await sql`SELECT muon_kv_commit(${`[${
          wanted.map(({ json }) => json).join()
        }]`}::text::jsonb) AS revision`;
        rows.forEach(({ revision }, n) =>
          wanted[n]!.resolve(revision === null ? undefined : Number(revision))
        );
      }, { writes: true });
    } catch (error) {
      for (const commit of batch) {
        // A commit that the server refuses must not fail the others.
        if (batch.length > 1 && !isUnavailable(error)) await this.#send([commit]);
        else commit.reject(error);
      }
    }
  }

  async *#follow(prefix: string, session: WatchSession): AsyncGenerator<KvChange, void> {
    const own = bucketOf(prefix);
    using _listening = this.#reader.onChange((bucket = own) =>
      (own === "" || bucket === own) && session.wake()
    );
    let seen: Head | undefined;
    for (;;) {
      const parameters = [prefix, prefix + LAST, seen?.latest ?? 0];
      const rows: readonly (Head & Row)[] = await this.#reader.run(async (sql) => {
        await this.#reader.listen();
        return await sql.unsafe<(Head & Row)[]>(CHANGES, parameters, { prepare: true });
      }, session);
      const head = rows[0]!;
      if (seen === undefined) {
        const entries = rows.filter(({ value }) => value !== null).map(entryOf);
        yield { type: "sync", entries: entries.sort((a, b) => byUtf8(a.key, b.key)) };
      } else if (head.origin !== seen.origin || head.now - seen.now > REMEMBERED / 2) return;
      else {
        for (const row of rows.filter(({ key }) => key !== null)) {
          yield row.value === null ? { type: "delete", key: row.key } : { type: "set", entry: entryOf(row) };
        }
      }
      seen = head;
      const left = (head.expiry ?? Infinity) - head.now;
      // Each commit deletes expired entries.
      if (left <= 0) await this.commit([], session);
      else await session.wait(Math.min(LOOK, left + 1));
    }
  }
}

function entryOf({ key, value, revision }: Row): KvEntry {
  return { key, value: plainBytes(value!), revision: Number(revision) };
}

export default definePlugin({
  kind: "kv",
  name: "postgres",
  async create({ address, tls, system: { clock } }) {
    const reader = await PostgresLink.load({ address, tls, clock });
    return new PostgresKv({
      reader,
      writer: await PostgresLink.load({ address, tls, clock, connections: 1 }),
    }, clock);
  },
});
