/**
 * The store `sqlite`: a file that the processes of one user share.
 *
 * @module
 */

import { FairLoop } from "../../../runtime/base/util/fair_loop.ts";
import { fileError, type FileKind, replacedError, retryWhileLocked, SqliteWriter } from "../client/writer.ts";
import type { DataLossOptions } from "../../shared/data_loss.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import { definePlugin } from "../../../runtime/plugin/plugin.ts";
import { sleep } from "../../../runtime/base/system/clock.ts";
import { missingTables, type SqlDatabase, writeAtomically } from "../../../runtime/base/system/database.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import type { Db, DbFilter, DbQuery, OnRowsRead } from "../../../os/store/db.ts";
import { SqlStore, SqlUniqueFields } from "../../../os/store/sql.ts";
import { buildIndex, findIndex } from "./indexes.ts";
import { SqliteSearch } from "./search.ts";
import {
  isAborted,
  type KvChange,
  type KvDumped,
  type KvEntry,
  type KvListOptions,
  type KvOptions,
  type KvStep,
  type KvWatchOptions,
  NO_STORE_ON_EDGE_MESSAGE,
} from "../../../os/store/kv.ts";
import { isUniqueViolation, SqliteConstraints } from "./constraints.ts";
import { CREATE_TABLES_SQL, NOT_EXPIRED_SQL, prepareTables, SqliteKvTable } from "./table.ts";
import {
  type BucketFeed,
  momentOfPosition,
  type RecentWrites,
  type RecentWritesQuery,
  SharedWatches,
  SingleFlight,
  WatchRunner,
  type WithOrigin,
  writePositionOf,
} from "../../../os/store/driver.ts";
import { fileInNamespace } from "../../../runtime/base/system/namespace.ts";
import { readInPages } from "../../../os/store/search.ts";
import { readPage } from "./pages.ts";
import { TimeBudget } from "./time_budget.ts";
import { folderToCreate } from "../../../runtime/base/system/file_path.ts";

/** How often a watch polls the file if it gets no notification of a change, in ms. */
const WATCH_POLL_INTERVAL = 1_000;
/** The delay before other processes are notified of changes, in ms. */
const NOTIFY_DELAY = 2;
/** How often a process checks whether the file was replaced, in ms. */
const FILE_CHECK_INTERVAL = 100;
/**
 * Sizes of the write-ahead log, in pages of 4 KiB. At `background`, a checkpoint begins in the background. At
 * `blocking`, SQLite runs one on this thread. `transaction` is what a transaction adds besides its values, and
 * `indexing` is what a transaction adds that builds an index.
 */
const WAL_PAGES = { background: 2_000, blocking: 32_000, transaction: 3, indexing: 500 } as const;
/** The shortest pause between two transactions that build an index, in ms. */
const MIN_INDEXING_PAUSE = 5;
/**
 * The file's change log retains only the latest changes. So a reader of recent writes must poll every `askAgainIn` ms,
 * and its position may lag by fewer than `lag` changes.
 */
const RECENT_WRITES_POLLING = { askAgainIn: 1_000, lag: 500 } as const;
const STORE_FILE_KIND: FileKind = { name: "store", flag: "--kv sqlite:PATH", id: "muon.kv" };

interface OpenFile {
  readonly database: SqlDatabase;
  readonly table: SqliteKvTable;
  readonly search: SqliteSearch;
  readonly writer: SqliteWriter;
}

/** Shows the writer whether an operation is aborted, without creating the operation's lazy signal. */
class AbortState {
  readonly #options: KvOptions;

  constructor(options: KvOptions) {
    this.#options = options;
  }

  get aborted(): boolean {
    return isAborted(this.#options);
  }

  get reason(): unknown {
    return this.#options.signal?.reason;
  }
}

/** A store in an SQLite file. */
export class SqliteKv extends SqlStore implements Db, WithOrigin {
  readonly name = "sqlite";
  readonly can = {
    steps: 10_000,
    durable: true,
    snapshots: true,
    minTtl: 1,
    maxValue: 64 * 2 ** 20,
    keepTtl: true,
    ranges: true,
  };
  protected readonly uniqueFields: SqlUniqueFields;
  readonly #path: string;
  readonly #waitsForDisk: boolean;
  readonly #system: Pick<System, "clock" | "random" | "platform">;
  readonly #loop: FairLoop;
  readonly #budget: TimeBudget;
  readonly #watchRunner: WatchRunner;
  readonly #sharedWatches: SharedWatches;
  readonly #indexCreations = new SingleFlight<void>();
  #pendingOpen: Promise<OpenFile> | undefined;
  #openedFile: OpenFile | undefined;
  /** The subscription to changes by other processes. It exists once there is a watch. */
  #changeSubscription: Disposable | undefined;
  #isNotifyPending = false;
  /** The estimated number of pages that were added to the write-ahead log since the last checkpoint. */
  #walPageCount = 0;
  #checkpoint: Promise<void> | undefined;
  /** When it was last checked whether the file was replaced, in ms on the monotonic clock. */
  #fileCheckedAt = -Infinity;

  /**
   * @param path Path of the file, which is opened when it is first needed.
   * @param options With `acceptDataLoss`, a write does not wait for the disk.
   */
  constructor(
    path: string,
    system: Pick<System, "clock" | "random" | "platform">,
    { acceptDataLoss = false }: DataLossOptions = {},
  ) {
    super();
    this.#waitsForDisk = !acceptDataLoss;
    this.#path = path;
    this.#system = system;
    this.#watchRunner = new WatchRunner(system.clock);
    this.#sharedWatches = new SharedWatches(this, system.clock, (feed) => this.#readChanges(feed));
    this.#loop = new FairLoop(system.platform);
    this.#budget = new TimeBudget(system);
    const constraints = new SqliteConstraints({
      read: async (work) => {
        const { database } = this.#currentFile() ?? await this.#open();
        return this.#read(() => work(database));
      },
      write: async (work) => {
        const { database, writer } = this.#currentFile() ?? await this.#open();
        return await writer.write(() => work(database), { durable: this.#waitsForDisk });
      },
      index: (table, field) => this.index(table, field),
      now: () => system.clock.wall(),
    });
    this.uniqueFields = new SqlUniqueFields(constraints, {
      get: (key) => this.get(key),
      find: (query) => this.find(query),
      commit: (steps, options) => this.#commit(steps, options),
    });
  }

  async get(key: string, options?: KvOptions): Promise<KvEntry | undefined> {
    await this.#loop.next();
    const { table } = this.#currentFile() ?? await this.#open();
    return this.#read(() => table.get(key, this.#system.clock.wall(), options));
  }

  commit(steps: readonly KvStep[], options?: KvOptions): Promise<number | undefined> {
    return this.uniqueFields.commit(steps, options);
  }

  async #commit(steps: readonly KvStep[], options: KvOptions = {}): Promise<number | undefined> {
    const file = this.#currentFile() ?? await this.#open();
    for (const { value } of steps) this.#walPageCount += (value?.length ?? 0) / 4_096;
    const signal = new AbortState(options);
    const result = await file.writer.write(() => tryCommit(file, steps, this.#system.clock.wall()), {
      signal,
      notify: true,
      durable: this.#waitsForDisk && steps.some(({ value, ttl }) => value !== undefined || ttl !== undefined),
    });
    if (typeof result === "object") throw result.violation;
    return result;
  }

  list(prefix: string, options: KvListOptions = {}): AsyncGenerator<KvEntry, void> {
    const { before, signal } = options;
    let pageCount = 0;
    return readInPages(options, async (after, limit) => {
      await (pageCount++ === 0 ? this.#loop.next() : this.#yieldToEventLoop());
      signal?.throwIfAborted();
      const { table } = this.#currentFile() ?? await this.#open();
      return this.#read(() => table.list(prefix, { after, before, limit, now: this.#system.clock.wall() }));
    });
  }

  async isCreated(): Promise<boolean> {
    return await this.#system.platform.files!.stat(this.#path).catch((error) => {
      throw fileError(error, this.#path, { kind: STORE_FILE_KIND });
    }) !== undefined;
  }

  async *dump({ signal }: KvOptions = {}): AsyncGenerator<KvDumped, void> {
    using snapshot = await this.#openSnapshot();
    const now = this.#system.clock.wall();
    const select = (value: string) =>
      snapshot.database.prepare(
        `SELECT key, ${value} AS value, revision, expires FROM kv WHERE key>? AND ${NOT_EXPIRED_SQL} ORDER BY key LIMIT ?`,
      );
    const rows = readInPages<KvEntry & { readonly expires: number | null }>({}, async (after, limit) => {
      if (after !== "") await this.#yieldToEventLoop();
      signal?.throwIfAborted();
      return this.#read(() => readPage((value, size) => select(value).all(after, now, size), limit));
    });
    for await (const { expires, ...entry } of rows) {
      const ttl = expires === null ? undefined : expires - this.#system.clock.wall();
      if (ttl === undefined || ttl > 0) yield { ...entry, ttl };
    }
  }

  async readOrigin({ create }: { readonly create: boolean }): Promise<number | undefined> {
    const { database, table, writer } = this.#currentFile() ?? await this.#open();
    const read = (): number | undefined => table.get("", 0)?.revision;
    const origin = this.#read(read);
    if (origin !== undefined || !create) return origin;
    return await writer.write(() => {
      database.exec("INSERT OR IGNORE INTO kv VALUES('', -1 - abs(random() % 1000000000000000), NULL, x'')");
      return read();
    });
  }

  async writtenSince({ prefix, since, limit }: RecentWritesQuery): Promise<RecentWrites> {
    const origin = `sqlite ${await this.readOrigin({ create: true })}`;
    const { table } = this.#currentFile() ?? await this.#open();
    const from = Number(momentOfPosition(since, origin) ?? -1);
    const { changes, revision } = this.#read(() =>
      table.changes(() => true, { since: from, prefix, now: this.#system.clock.wall() })
    );
    const mayKeepPosition = changes?.length === 0 &&
      this.#read(() => table.countSince(from)) < RECENT_WRITES_POLLING.lag;
    return {
      entries: changes === undefined || changes.length > limit
        ? undefined
        : changes.flatMap((change): KvEntry[] => change.type === "set" ? [change.entry] : []),
      position: mayKeepPosition ? since! : writePositionOf(origin, revision),
      askAgainIn: RECENT_WRITES_POLLING.askAgainIn,
    };
  }

  async find(query: DbQuery, options?: KvOptions, onRowsRead?: OnRowsRead): Promise<readonly KvEntry[]> {
    await this.#loop.next();
    const { search } = this.#currentFile() ?? await this.#open();
    return await this.#inSlices(search.find(query, this.#system.clock.wall(), onRowsRead), options);
  }

  async count(filter: DbFilter, options?: KvOptions): Promise<number> {
    await this.#loop.next();
    const { search } = this.#currentFile() ?? await this.#open();
    const now = this.#system.clock.wall();
    const firstSlice = await this.#budget.run(() => this.#read(() => search.count(filter, now).next()));
    if (firstSlice.done) return firstSlice.value;
    // Count in a snapshot, because a write between two slices could move a row, so that it is counted twice or not at
    // all.
    using snapshot = await this.#openSnapshot();
    return await this.#inSlices(new SqliteSearch(snapshot.database).count(filter, now), options);
  }

  index(table: string, field: string): Promise<void> {
    return this.#indexCreations.run(`${table}/${field}`, () => this.#buildIndexInSlices(table, field));
  }

  async #buildIndexInSlices(table: string, field: string): Promise<void> {
    for (;;) {
      const { database, writer } = this.#currentFile() ?? await this.#open();
      if (this.#read(() => findIndex(database, table, field)) !== undefined) return;
      const { clock } = this.#system;
      const startedAt = clock.now();
      this.#walPageCount += WAL_PAGES.indexing;
      if (await writer.write(() => buildIndex(database, table, field), { notify: true })) return;
      // Pause between two transactions, because other processes poll for the write lock and need a gap to get it.
      await sleep(clock, Math.max(MIN_INDEXING_PAUSE, (clock.now() - startedAt) / 2), { background: false });
    }
  }

  /** Runs a search, and lets timers and other calls run between its slices. */
  async #inSlices<T>(search: Iterator<void, T>, options: KvOptions = {}): Promise<T> {
    const readNextSlice = (): IteratorResult<void, T> => this.#read(() => search.next());
    let slice = await this.#budget.run(readNextSlice);
    while (!slice.done) {
      slice = await this.#budget.afterTurn(() => {
        options.signal?.throwIfAborted();
        return readNextSlice();
      });
    }
    return slice.value;
  }

  /** Opens a second connection, which sees a snapshot of the file from the time of its first read. */
  async #openSnapshot(): Promise<Disposable & { readonly database: SqlDatabase }> {
    if (this.#currentFile() === undefined) await this.#open();
    const database = await this.#system.platform.openDatabase!(this.#path);
    database.exec("BEGIN");
    return { database, [Symbol.dispose]: () => database.close() };
  }

  #yieldToEventLoop(): Promise<void> {
    return new Promise((resolve) => this.#system.platform.endOfTurn(resolve));
  }

  watch(prefix: string, options?: KvWatchOptions): AsyncIterable<KvChange> {
    return this.#watchRunner.run((session) => this.#sharedWatches.follow(prefix, session, options), options);
  }

  async #readChanges(feed: BucketFeed): Promise<void> {
    const { clock } = this.#system;
    const file = this.#currentFile() ?? await this.#open();
    const { database, table, writer } = file;
    feed.signal.throwIfAborted();
    this.#changeSubscription ??= database.watch(() => this.#sharedWatches.wake());
    // Stop if the file is replaced, because the new file has unrelated revisions.
    for (let sinceRevision = this.#read(() => table.revision()); this.#currentFile() === file;) {
      feed.beginRead();
      const { changes, revision } = this.#read(() =>
        table.changes(feed.wants, { since: sinceRevision, now: clock.wall() })
      );
      if (changes === undefined) return;
      feed.endRead(changes);
      sinceRevision = revision;
      const expiry = this.#read(() => table.nextExpiry());
      await feed.wait(Math.min(WATCH_POLL_INTERVAL, expiry - clock.wall()));
      if (expiry <= clock.wall() && this.#openedFile === file) {
        await writer.write(() => table.expire(clock.wall()), { notify: true });
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#watchRunner.close();
    const opened = await this.#pendingOpen?.catch((): undefined => undefined);
    if (opened === undefined) return;
    this.#openedFile = this.#pendingOpen = undefined;
    this.#changeSubscription?.[Symbol.dispose]();
    await this.#checkpoint;
    await closeFile(opened);
  }

  #open(): Promise<OpenFile> {
    if (this.#watchRunner.closed) {
      throw new MuonError("failed_precondition", `The store "${this.#path}" is closed`, { id: "muon.kv" });
    }
    return this.#pendingOpen ??= this.#openFile().catch((error) => {
      this.#pendingOpen = undefined;
      throw fileError(error, this.#path, { kind: STORE_FILE_KIND });
    });
  }

  async #openFile(): Promise<OpenFile> {
    const { platform } = this.#system;
    const path = this.#path;
    await platform.files!.makeDirectory(folderToCreate(path), { mode: 0o700 });
    const database = await platform.openDatabase!(path);
    try {
      return await retryWhileLocked(this.#system, () => {
        prepareTables(database, path);
        const table = new SqliteKvTable(database);
        if (database.checkpoint !== undefined) {
          database.exec(`PRAGMA wal_autocheckpoint=${WAL_PAGES.blocking}`);
        }
        const writer = new SqliteWriter({
          database,
          path,
          kind: STORE_FILE_KIND,
          system: this.#system,
          began: () => {
            if (!this.#watchRunner.closed && this.#currentFile()?.database !== database) {
              throw replacedError(path, STORE_FILE_KIND);
            }
          },
          committed: () => {
            this.#sharedWatches.wake();
            this.#scheduleNotification(database);
            if ((this.#walPageCount += WAL_PAGES.transaction) < WAL_PAGES.background) return;
            this.#walPageCount = 0;
            this.#checkpoint = database.checkpoint?.();
          },
        });
        return this.#openedFile = { database, table, writer, search: new SqliteSearch(database) };
      });
    } catch (error) {
      database.close();
      throw error;
    }
  }

  /** Notifies other processes of changes after a short delay, so that many writes cause only one notification. */
  #scheduleNotification(database: SqlDatabase): void {
    if (this.#isNotifyPending) return;
    this.#isNotifyPending = true;
    this.#system.clock.after(NOTIFY_DELAY, () => {
      this.#isNotifyPending = false;
      if (this.#openedFile?.database === database) notifyOtherProcesses(database);
    }, { background: false });
  }

  /**
   * Returns the open file, or `undefined` if the file or its tables are gone. Reads from such a file would be stale,
   * and writes would be lost.
   */
  #currentFile(): OpenFile | undefined {
    const now = this.#system.clock.now();
    if (now - this.#fileCheckedAt >= FILE_CHECK_INTERVAL) {
      this.#fileCheckedAt = now;
      if (this.#openedFile !== undefined && isGone(this.#openedFile.database)) {
        this.#discardFile(this.#openedFile);
      }
    }
    return this.#openedFile;
  }

  #discardFile(opened: OpenFile): void {
    this.#changeSubscription?.[Symbol.dispose]();
    this.#openedFile = this.#pendingOpen = this.#changeSubscription = undefined;
    this.#sharedWatches.wake();
    // Close the file only at the end of this tick of the event loop, so that its writer can still report the error.
    this.#system.platform.endOfTurn(() => void closeFile(opened));
  }

  #read<T>(read: () => T): T {
    try {
      return read();
    } catch (error) {
      throw fileError(error, this.#path, { kind: STORE_FILE_KIND });
    }
  }
}

/**
 * Commits steps. The error for a duplicate is returned and not thrown, because throwing would fail all commits that
 * share the transaction.
 */
function tryCommit(
  { database, table }: OpenFile,
  steps: readonly KvStep[],
  now: number,
): number | undefined | { readonly violation: unknown } {
  try {
    // Use a savepoint only if a step after the first writes a value. Otherwise it is enough that SQLite undoes the
    // failing statement.
    if (steps.every(({ value }, index) => index === 0 || !value)) return table.commit(steps, now);
    let revision: number | undefined;
    writeAtomically(database, () => revision = table.commit(steps, now));
    return revision;
  } catch (error) {
    if (isUniqueViolation(error)) return { violation: error };
    throw error;
  }
}

/** Whether the file was deleted or replaced, or has lost a table. */
function isGone(database: SqlDatabase): boolean {
  if (database.replaced()) return true;
  try {
    return missingTables(database, CREATE_TABLES_SQL).length > 0;
  } catch {
    // Ignore the error here: the operation itself will report why the file cannot be read.
    return false;
  }
}

function notifyOtherProcesses(database: SqlDatabase): void {
  try {
    database.notify();
  } catch {
    // Ignore a failure, such as a full disk, because watches also poll.
  }
}

async function closeFile({ writer, database }: OpenFile): Promise<void> {
  await writer.idle();
  // Notify now, because the notification of the last write may still be pending.
  if (!database.replaced()) notifyOtherProcesses(database);
  database.close();
}

export default definePlugin({
  kind: "kv",
  name: "sqlite",
  namespaces: true,
  create({ address, namespace, system, acceptDataLoss }) {
    const { platform } = system;
    if (platform.runtime === "workers") throw new TypeError(NO_STORE_ON_EDGE_MESSAGE);
    if (platform.openDatabase === undefined || platform.files === undefined) {
      throw new TypeError(`${platform.runtime} has no files and no SQLite: choose another store with --kv`);
    }
    return new SqliteKv(
      fileInNamespace(namespace, address ?? `${platform.stateDirectory}/muon/kv.db`, platform),
      system,
      { acceptDataLoss },
    );
  },
});
