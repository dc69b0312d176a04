/**
 * Stores the entries of a Durable Object in the object's own SQLite database, with the same tables as the store
 * `sqlite`. Source:
 * {@link https://developers.cloudflare.com/durable-objects/platform/limits/ | limits of Durable Objects}.
 *
 * @module
 */

import { checkFormat } from "../../../runtime/base/model/stored_format.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { SqlRunner, SqlValue } from "../../../runtime/base/system/database.ts";
import type { ChangeQuery, ChangeReport } from "../../../os/store/driver.ts";
import type { DbFilter, DbQuery, OnRowsRead } from "../../../os/store/db.ts";
import { buildIndex } from "../../../engines/sqlite/store/indexes.ts";
import { SqliteSearch } from "../../../engines/sqlite/store/search.ts";
import { SqliteConstraints } from "../../../engines/sqlite/store/constraints.ts";
import {
  CREATE_TABLES_SQL,
  NOT_EXPIRED_SQL,
  SQLITE_PAGE_SIZE,
  SqliteKvTable,
} from "../../../engines/sqlite/store/table.ts";
import {
  byUtf8,
  type KvChange,
  type KvEntry,
  type KvOptions,
  type KvRange,
  type KvStep,
  nextRevision,
} from "../../../os/store/kv.ts";
import { endOfRange } from "../../../os/store/search.ts";
import { ChangeReports } from "./change_reports.ts";

/** A page ends once its values total this many bytes, because a Durable Object has only 128 MB of memory. */
export const MAX_PAGE_BYTES = 4_000_000;
/** How long the request of a watch waits for a change before it gets an empty response, in ms. */
const LONG_POLL_TIMEOUT = 20_000;
/** The minimum time for which the change log retains a change, in ms, so that watches and isolates can still read it. */
const CHANGE_RETENTION = 600_000;
/**
 * A clean-up is due after every `commits` commits of one instance of the object, or if the instance's first commit
 * finds a change older than `age` ms.
 */
const CLEAN_UP_THRESHOLDS = { commits: 1_000, age: 86_400_000 };
/** The maximum number of changes that one clean-up removes. */
const CLEAN_UP_BATCH_SIZE = 5_000;

/** The storage of a Durable Object with SQLite. */
export interface ObjectStorage {
  /** Runs SQL statements. */
  readonly sql: { exec(sql: string, ...values: unknown[]): Iterable<Record<string, unknown>> };
  /** Runs a function in a transaction. */
  transactionSync<T>(work: () => T): T;
  /** Returns the time of the alarm, in ms since the epoch. */
  getAlarm(): Promise<number | null>;
  /** Sets the alarm to a time in ms since the epoch, and replaces any earlier alarm. */
  setAlarm(time: number): Promise<void>;
}

/** One page of entries. */
export interface EntryPage {
  /** The entries of this page. */
  readonly entries: readonly KvEntry[];
  /** Whether more pages may follow. */
  readonly more: boolean;
}

/** The changes since a given revision. */
export interface ChangesSinceRevision {
  /** The changes, or `undefined` if the change log lacks them, so that all entries must be read again. */
  readonly changes: readonly KvChange[] | undefined;
  /** The store's latest revision. */
  readonly revision: number;
}

type MetadataName = "format" | "job" | "plan" | "workflows" | "failing" | "restoring";
type Row = Record<string, SqlValue>;

/** Reads and writes the entries of a Durable Object. */
export class ObjectSql {
  /** The triggers that enforce unique fields. A violation makes {@link ObjectSql.commit} throw SQLite's own error. */
  readonly constraints: SqliteConstraints;
  /** Runs SQL statements on the object's database. */
  readonly database: SqlRunner;
  readonly #storage: ObjectStorage;
  readonly #clock: Clock;
  readonly #table: SqliteKvTable;
  readonly #longPolls = new Set<{ readonly prefix: string; wake(): void }>();
  #changeReports: ChangeReports | undefined;
  #restoreId: string | undefined;
  #commitCount = 0;
  /**
   * Whether the alarm should call {@link ObjectSql.cleanUp}. The clean-up runs in the alarm so that no request has to
   * wait for it.
   */
  needsCleanUp = false;

  /** @throws {MuonError} `failed_precondition`, if a later version of muon has created the tables. */
  constructor(storage: ObjectStorage, clock: Clock) {
    this.#storage = storage;
    this.#clock = clock;
    const queryRows = (sql: string, values: readonly SqlValue[]): Row[] =>
      Array.from(storage.sql.exec(sql, ...values), rowOf);
    const database = this.database = {
      exec: (sql) => void queryRows(sql, []),
      prepare: (sql) => ({
        all: (...values) => queryRows(sql, values),
        get: (...values) => queryRows(sql, values)[0],
        run: (...values) => ({ changes: queryRows(sql, values).length }),
      }),
    } satisfies SqlRunner;
    // Record the format version in a metadata table, because SQLite's `user_version` is not available in a Durable
    // Object.
    storage.transactionSync(() => {
      database.exec("CREATE TABLE IF NOT EXISTS muon(name TEXT PRIMARY KEY, value TEXT NOT NULL)");
      if (this.note("format") !== undefined) return;
      database.exec(CREATE_TABLES_SQL);
      this.setNote("format", "1");
    });
    checkFormat("the entries of a Durable Object", this.note("format"));
    this.#restoreId = this.note("restoring");
    this.#table = new SqliteKvTable(database, { cleansUp: false });
    this.constraints = new SqliteConstraints({
      read: async (work) => await work(database),
      write: async (work) => await storage.transactionSync(() => work(database)),
      index: async (table, field) => {
        while (!await this.index({ table, field }));
      },
      now: () => clock.wall(),
    });
  }

  /** Returns a metadata value that the object has stored about itself. */
  note(name: MetadataName): string | undefined {
    return this.database.prepare("SELECT value FROM muon WHERE name=?").get(name)?.value as
      | string
      | undefined;
  }

  /** Stores a metadata value about the object. The value `undefined` deletes it. */
  setNote(name: MetadataName, value: string | undefined): void {
    // Use an upsert, because `REPLACE` would also write an index row, which Cloudflare bills.
    const upsertSql = "INSERT INTO muon VALUES(?,?) ON CONFLICT DO UPDATE SET value=excluded.value";
    if (value === undefined) this.database.prepare("DELETE FROM muon WHERE name=?").run(name);
    else this.database.prepare(upsertSql).run(name, value);
  }

  /** The id of the unfinished restore, if there is one. */
  get restoring(): string | undefined {
    return this.#restoreId;
  }

  set restoring(id: string | undefined) {
    this.setNote("restoring", id);
    this.#restoreId = id;
  }

  /** Returns the revision of the last change. */
  revision(): number {
    return this.#table.revision();
  }

  /** Returns the entry with this key, unless it is missing or has expired. */
  get(key: string, options?: KvOptions): KvEntry | undefined {
    return this.#table.get(key, this.#clock.wall(), options);
  }

  /** Applies all steps atomically, or none of them. */
  commit(steps: readonly KvStep[]): number | undefined {
    const revision = this.#storage.transactionSync(() => this.#table.commit(steps, this.#clock.wall()));
    for (const { prefix, wake } of this.#longPolls) {
      if (steps.some(({ key }) => key.startsWith(prefix))) wake();
    }
    this.#commitCount++;
    // Also check the age of the change log on the first commit: an object that is often evicted from memory never
    // reaches the commit count.
    this.needsCleanUp ||= this.#commitCount === 1
      ? this.#lastChangeOlderThan(CLEAN_UP_THRESHOLDS.age, 1) !== undefined
      : this.#commitCount % CLEAN_UP_THRESHOLDS.commits === 0;
    return revision;
  }

  /** Removes a batch of old changes and of expired entries. */
  cleanUp(): void {
    const now = this.#clock.wall();
    this.#storage.transactionSync(() => {
      const revision = this.#lastChangeOlderThan(CHANGE_RETENTION, CLEAN_UP_BATCH_SIZE);
      if (revision !== undefined) this.#table.forget(revision);
      this.#table.expire(now);
    });
    this.needsCleanUp = this.#table.nextExpiry() <= now ||
      this.#lastChangeOlderThan(CHANGE_RETENTION, 1) !== undefined;
  }

  /** Returns the highest revision among the oldest `limit` changes that are more than `age` ms old. */
  #lastChangeOlderThan(age: number, limit: number): number | undefined {
    return this.database.prepare("SELECT revision FROM change WHERE revision<? ORDER BY revision LIMIT ?")
      .all(nextRevision(0, this.#clock.wall() - age), limit).at(-1)?.revision as number | undefined;
  }

  /** Returns the changes under several prefixes at once. Unlike `changes`, it does not wait for a change. */
  report(queries: readonly ChangeQuery[]): ChangeReport {
    const now = this.#clock.wall();
    this.#changeReports ??= new ChangeReports(this.database, this.#table, (prefix) => this.entries(prefix));
    this.#storage.transactionSync(() => this.#table.expire(now));
    return this.#changeReports.report(queries, now);
  }

  /**
   * Yields all entries with a prefix. It reads them in pages that grow from one entry, so a caller that stops early
   * reads few rows.
   */
  *entries(prefix: string): Generator<KvEntry, void> {
    let afterKey = "";
    for (let limit = 1;; limit = Math.min(4 * limit, SQLITE_PAGE_SIZE)) {
      const { entries, more } = this.list({ prefix, after: afterKey, limit });
      yield* entries;
      if (!more) return;
      afterKey = entries.at(-1)!.key;
    }
  }

  /**
   * Returns a page of the entries that have a prefix and come after a key. `withTtl` adds each entry's remaining time
   * to live, or `null` if it does not expire.
   */
  list(
    { prefix, after = "", before, limit = SQLITE_PAGE_SIZE }: KvRange & { readonly prefix: string },
    { withTtl = false }: { readonly withTtl?: boolean } = {},
  ): EntryPage {
    const now = this.#clock.wall();
    const ttlColumnSql = withTtl ? ", expires-? AS ttl" : "";
    const rows = this.#storage.sql.exec(
      `SELECT key, value, revision${ttlColumnSql} FROM kv WHERE key>=? AND key<? AND key<>? AND ${NOT_EXPIRED_SQL} ORDER BY key LIMIT ?`,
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
      if ((bytes += entry.value.length) >= MAX_PAGE_BYTES) return { entries, more: true };
    }
    return { entries, more: entries.length === limit };
  }

  /** Returns the changes after a revision. If there are none yet, waits a limited time for one (a long poll). */
  async changes({ prefix, since }: { prefix: string; since: number }): Promise<ChangesSinceRevision> {
    const readChanges = (): ChangesSinceRevision => {
      const now = this.#clock.wall();
      this.#storage.transactionSync(() => this.#table.expire(now));
      return this.#table.changes((key) => key.startsWith(prefix), { since, now });
    };
    const firstResult = readChanges();
    if (firstResult.changes?.length !== 0) return firstResult;
    const { promise, resolve: wake } = Promise.withResolvers<void>();
    const waiter = { prefix, wake };
    const untilExpiry = Math.ceil(this.#table.nextExpiry() - this.#clock.wall());
    const timer = this.#clock.after(Math.max(0, Math.min(LONG_POLL_TIMEOUT, untilExpiry)), wake);
    this.#longPolls.add(waiter);
    await promise;
    this.#longPolls.delete(waiter);
    timer.cancel();
    return readChanges();
  }

  /** Returns a page of the rows that match a query. */
  find(query: DbQuery, onRowsRead?: OnRowsRead): readonly KvEntry[] {
    return runToCompletion(new SqliteSearch(this.database).find(query, this.#clock.wall(), onRowsRead));
  }

  /** Counts the rows that match a filter. */
  count(filter: DbFilter): number {
    return runToCompletion(new SqliteSearch(this.database).count(filter, this.#clock.wall()));
  }

  /** Builds an index, or the next part of it. Returns whether the index is complete. */
  index({ table, field }: { table: string; field: string }): boolean {
    return this.#storage.transactionSync(() => buildIndex(this.database, table, field));
  }
}

function rowOf(row: Record<string, unknown>): Row {
  if (row.value instanceof ArrayBuffer) row.value = new Uint8Array(row.value);
  return row as Row;
}

/** Runs a sliced search to its end synchronously, so that no write can happen between its slices. */
function runToCompletion<T>(search: Iterator<void, T>): T {
  for (;;) {
    const slice = search.next();
    if (slice.done) return slice.value;
  }
}
