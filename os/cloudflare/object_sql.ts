/**
 * The entries of a Durable Object: the tables of the store `sqlite`, in the object's own database.
 * Source: {@link https://developers.cloudflare.com/durable-objects/platform/limits/ | limits of Durable Objects}.
 *
 * @module
 */

import { checkFormat } from "../../runtime/model/stored_format.ts";
import type { Clock } from "../../runtime/system/clock.ts";
import type { SqlRunner, SqlValue } from "../../runtime/system/database.ts";
import type { ChangeQuery, ChangeReport } from "../store/change_reads.ts";
import type { DbFilter, DbQuery } from "../store/db.ts";
import { buildIndex } from "../store/sqlite_index.ts";
import { SqliteSearch } from "../store/sqlite_search.ts";
import { SqliteConstraints } from "../store/drivers/sqlite/constraints.ts";
import { ALIVE, KvTable, PAGE, TABLES } from "../store/drivers/sqlite/table.ts";
import { byUtf8, type KvChange, type KvEntry, type KvRange, type KvStep, nextRevision } from "../store/kv.ts";
import { endOfRange } from "../store/ranges.ts";
import { ChangeReports } from "./change_reports.ts";

/** The size of values at which a page ends, in bytes. An object has 128 MB of memory. */
export const PAGE_BYTES = 4_000_000;
/** How long a watch waits for a change before it is answered, in ms. */
const LONG_POLL = 20_000;
/** How long changes are kept at least, for the watches and isolates that have not read them yet, in ms. */
const KEEP_CHANGES = 600_000;
/** A clean-up is due after this many commits of one instance, or if an instance finds a change of this age in ms. */
const CLEAN_UP = { commits: 1_000, age: 86_400_000 };
/** Most changes that one clean-up removes. */
const CLEAN_UP_BATCH = 5_000;

/** The storage of a Durable Object with SQLite. */
export interface ObjectStorage {
  /** Runs statements. */
  readonly sql: { exec(sql: string, ...values: unknown[]): Iterable<Record<string, unknown>> };
  /** Runs a function in a transaction. */
  transactionSync<T>(work: () => T): T;
  /** Returns the time of the alarm, in ms since the epoch. */
  getAlarm(): Promise<number | null>;
  /** Replaces the alarm. */
  setAlarm(time: number): Promise<void>;
}

/** Some entries, and whether more may follow. */
export interface Page {
  /** The entries. */
  readonly entries: readonly KvEntry[];
  /** Whether more may follow. */
  readonly more: boolean;
}

/** What has changed since a revision. */
export interface Changes {
  /** `undefined`: they are not known, so all entries must be read again. */
  readonly changes: readonly KvChange[] | undefined;
  /** The last revision. */
  readonly revision: number;
}

type Note = "format" | "job" | "plan" | "workflows" | "failing" | "restoring";
type Row = Record<string, SqlValue>;

/** Reads and writes the entries. */
export class ObjectSql {
  /** The triggers that keep fields unique. They make {@link ObjectSql.commit} throw SQLite's own error. */
  readonly constraints: SqliteConstraints;
  /** Runs statements on the tables. */
  readonly database: SqlRunner;
  readonly #storage: ObjectStorage;
  readonly #clock: Clock;
  readonly #table: KvTable;
  readonly #waiting = new Set<{ readonly prefix: string; wake(): void }>();
  #reports: ChangeReports | undefined;
  #restoring: string | undefined;
  #commits = 0;
  /** Whether the alarm should call {@link ObjectSql.cleanUp}. No request waits for the rows that this reads. */
  needsCleanUp = false;

  /** @throws {MuonError} `failed_precondition`, if a later version of muon has created the tables. */
  constructor(storage: ObjectStorage, clock: Clock) {
    this.#storage = storage;
    this.#clock = clock;
    const all = (sql: string, values: readonly SqlValue[]): Row[] =>
      Array.from(storage.sql.exec(sql, ...values), rowOf);
    const database = this.database = {
      exec: (sql) => void all(sql, []),
      prepare: (sql) => ({
        all: (...values) => all(sql, values),
        get: (...values) => all(sql, values)[0],
        run: (...values) => ({ changes: all(sql, values).length }),
      }),
    } satisfies SqlRunner;
    // An object has no `user_version`.
    storage.transactionSync(() => {
      database.exec("CREATE TABLE IF NOT EXISTS muon(name TEXT PRIMARY KEY, value TEXT NOT NULL)");
      if (this.note("format") !== undefined) return;
      database.exec(TABLES);
      this.setNote("format", "1");
    });
    checkFormat("the entries of a Durable Object", this.note("format"));
    this.#restoring = this.note("restoring");
    this.#table = new KvTable(database, { cleansUp: false });
    this.constraints = new SqliteConstraints({
      read: async (work) => await work(database),
      write: async (work) => await storage.transactionSync(() => work(database)),
      index: async (table, field) => {
        while (!await this.index({ table, field }));
      },
      now: () => clock.wall(),
    });
  }

  /** Returns what the object has noted about itself. */
  note(name: Note): string | undefined {
    return this.database.prepare("SELECT value FROM muon WHERE name=?").get(name)?.value as
      | string
      | undefined;
  }

  /** Notes something about the object. `undefined` removes the note. */
  setNote(name: Note, value: string | undefined): void {
    // `REPLACE` would also write a row of the index, which Cloudflare bills.
    const upsert = "INSERT INTO muon VALUES(?,?) ON CONFLICT DO UPDATE SET value=excluded.value";
    if (value === undefined) this.database.prepare("DELETE FROM muon WHERE name=?").run(name);
    else this.database.prepare(upsert).run(name, value);
  }

  /** The id of the restore that has not ended, if there is one. */
  get restoring(): string | undefined {
    return this.#restoring;
  }

  set restoring(id: string | undefined) {
    this.setNote("restoring", id);
    this.#restoring = id;
  }

  /** Returns the revision of the last change. */
  revision(): number {
    return this.#table.revision();
  }

  /** Returns an entry. */
  get(key: string): KvEntry | undefined {
    return this.#table.get(key, this.#clock.wall());
  }

  /** Performs all steps or none. */
  commit(steps: readonly KvStep[]): number | undefined {
    const revision = this.#storage.transactionSync(() => this.#table.commit(steps, this.#clock.wall()));
    for (const { prefix, wake } of this.#waiting) if (steps.some(({ key }) => key.startsWith(prefix))) wake();
    this.#commits++;
    // An object that sleeps often never counts many commits.
    this.needsCleanUp ||= this.#commits === 1
      ? this.#lastChangeOlderThan(CLEAN_UP.age, 1) !== undefined
      : this.#commits % CLEAN_UP.commits === 0;
    return revision;
  }

  /** Removes a batch of old changes and of expired entries. */
  cleanUp(): void {
    const now = this.#clock.wall();
    this.#storage.transactionSync(() => {
      const revision = this.#lastChangeOlderThan(KEEP_CHANGES, CLEAN_UP_BATCH);
      if (revision !== undefined) this.#table.forget(revision);
      this.#table.expire(now);
    });
    this.needsCleanUp = this.#table.nextExpiry() <= now ||
      this.#lastChangeOlderThan(KEEP_CHANGES, 1) !== undefined;
  }

  /** Looks at the oldest changes, up to `limit`, and returns the last revision among those that are older than `age` ms. */
  #lastChangeOlderThan(age: number, limit: number): number | undefined {
    return this.database.prepare("SELECT revision FROM change WHERE revision<? ORDER BY revision LIMIT ?")
      .all(nextRevision(0, this.#clock.wall() - age), limit).at(-1)?.revision as number | undefined;
  }

  /** Returns the changes under several prefixes, without waiting for any. */
  report(queries: readonly ChangeQuery[]): ChangeReport {
    const now = this.#clock.wall();
    this.#reports ??= new ChangeReports(this.database, this.#table, (prefix) => this.entries(prefix));
    this.#storage.transactionSync(() => this.#table.expire(now));
    return this.#reports.report(queries, now);
  }

  /** Returns all entries with a prefix. Its pages grow, so a caller that stops early reads few rows. */
  *entries(prefix: string): Generator<KvEntry, void> {
    let after = "";
    for (let limit = 1;; limit = Math.min(4 * limit, PAGE)) {
      const { entries, more } = this.list({ prefix, after, limit });
      yield* entries;
      if (!more) return;
      after = entries.at(-1)!.key;
    }
  }

  /** Returns the first entries with a prefix, after a key. `withTtl` adds the time that each has left, or `null`. */
  list(
    { prefix, after = "", before, limit = PAGE }: KvRange & { readonly prefix: string },
    { withTtl = false }: { readonly withTtl?: boolean } = {},
  ): Page {
    const now = this.#clock.wall();
    const ttl = withTtl ? ", expires-? AS ttl" : "";
    const rows = this.#storage.sql.exec(
      `SELECT key, value, revision${ttl} FROM kv WHERE key>=? AND key<? AND key<>? AND ${ALIVE} ORDER BY key LIMIT ?`,
      ...[
        ...withTtl ? [now] : [],
        byUtf8(after, prefix) > 0 ? after : prefix,
        endOfRange(prefix, before),
        after,
        now,
        limit,
      ],
    );
    const entries: KvEntry[] = [];
    let bytes = 0;
    for (const row of rows) {
      const entry = rowOf(row) as unknown as KvEntry;
      entries.push(entry);
      if ((bytes += entry.value.length) >= PAGE_BYTES) return { entries, more: true };
    }
    return { entries, more: entries.length === limit };
  }

  /** Returns the changes after a revision. If there are none, it waits a while for one. */
  async changes({ prefix, since }: { prefix: string; since: number }): Promise<Changes> {
    const read = (): Changes => {
      const now = this.#clock.wall();
      this.#storage.transactionSync(() => this.#table.expire(now));
      return this.#table.changes((key) => key.startsWith(prefix), { since, now });
    };
    const first = read();
    if (first.changes?.length !== 0) return first;
    const { promise, resolve: wake } = Promise.withResolvers<void>();
    const waiter = { prefix, wake };
    const untilExpiry = Math.ceil(this.#table.nextExpiry() - this.#clock.wall());
    const timer = this.#clock.after(Math.max(0, Math.min(LONG_POLL, untilExpiry)), wake);
    this.#waiting.add(waiter);
    await promise;
    this.#waiting.delete(waiter);
    timer.cancel();
    return read();
  }

  /** Returns a page of rows. */
  find(query: DbQuery): readonly KvEntry[] {
    return resultOf(new SqliteSearch(this.database).find(query, this.#clock.wall()));
  }

  /** Counts rows. */
  count(filter: DbFilter): number {
    return resultOf(new SqliteSearch(this.database).count(filter, this.#clock.wall()));
  }

  /** Builds an index, or the next part of it. Returns whether it is complete. */
  index({ table, field }: { table: string; field: string }): boolean {
    return this.#storage.transactionSync(() => buildIndex(this.database, table, field));
  }
}

function rowOf(row: Record<string, unknown>): Row {
  if (row.value instanceof ArrayBuffer) row.value = new Uint8Array(row.value);
  return row as Row;
}

/** Runs a search without a pause, so that no write comes between its slices. */
function resultOf<T>(search: Iterator<void, T>): T {
  for (;;) {
    const slice = search.next();
    if (slice.done) return slice.value;
  }
}
