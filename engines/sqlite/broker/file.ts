/**
 * One process's access to the events file. The file is opened when needed, and watched while a subscriber waits for
 * events.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Timer } from "../../../runtime/base/system/clock.ts";
import { type SqlDatabase, sqlFailure } from "../../../runtime/base/system/database.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { untilAborted } from "../../../runtime/base/util/async.ts";
import type { Message } from "../../../runtime/broker/broker.ts";
import {
  ChangeNotifier,
  DISK_RETENTION,
  nextRetention,
  type TopicRole,
} from "../../../runtime/broker/create_broker.ts";
import { DiskReserve } from "./disk_reserve.ts";
import { EventHistory } from "./history.ts";
import { Repairs } from "./repairs.ts";
import { prepareTables, type StatementCache, statementsOf } from "./schema.ts";
import { freeBytesOf, shrinkDatabaseFile } from "./space.ts";
import { EventStore } from "./store.ts";
import { diskFullError, fileError, replacedError, retryWhileLocked, SqliteWriter } from "../client/writer.ts";
import { folderToCreate } from "../../../runtime/base/system/file_path.ts";

/** How often a subscriber polls the file if no change is reported, in ms. */
const POLL_INTERVAL = 1_000;
/**
 * Maximum time between two retention sweeps, which delete expired data, in ms. The first sweep starts within a tenth of
 * this time.
 */
const SWEEP_INTERVAL = 600_000;
/** Pause between two steps of a retention sweep, in ms. It lets other processes write. */
const SWEEP_STEP_PAUSE = 10;
/** An estimate of what an event needs in the file beside its body, in bytes. */
const ROW_OVERHEAD_BYTES = 512;

/** Options of {@link EventsFile}. */
export interface EventsFileOptions {
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Path of the file, or a function that returns the path. The function is called only when the path is first needed. */
  readonly path: string | (() => string);
  /**
   * How long the events of this process's topics are retained, in ms. If `undefined`, the retention that is stored with
   * each topic applies.
   */
  readonly retention: number | undefined;
  /** Logs deletions that users may want to know about. */
  readonly log: Logger;
  /** Called before the process first publishes or subscribes to a topic, and may refuse that. @default {nothing is called} */
  readonly onUse?: () => void;
}

/** The objects that work on an open events file. */
export interface OpenFile {
  /** Commits changes. */
  readonly writer: SqliteWriter;
  /** Reads queues, and changes them inside the writer's transactions. */
  readonly store: EventStore;
  /** Reads and deletes events. */
  readonly history: EventHistory;
  /** Restores tables and position counters that other programs have removed. */
  readonly repairs: Repairs;
  /** Frees space when the disk is full. */
  readonly reserve: DiskReserve;
  /** Returns the prepared statements of the file. */
  readonly sql: StatementCache;
  /**
   * The sequence number of this file among the files that this process has opened. Positions and ids are valid only
   * within one file.
   */
  readonly number: number;
}

/** Opens, watches and cleans up the events file, and wakes the subscribers that wait for changes in it. */
export class EventsFile implements AsyncDisposable {
  /** Reports changes of the file, made by this process or by other processes. */
  readonly changeNotifier: ChangeNotifier;
  readonly #options: EventsFileOptions;
  #pendingOpen: Promise<OpenFile> | undefined;
  #openedFile: OpenFile | undefined;
  #database: SqlDatabase | undefined;
  #path: string | undefined;
  #watcher: Disposable | undefined;
  #sweepTimer: Timer | undefined;
  #isClosed = false;
  #openedFileCount = 0;
  /** The topics whose retention was stored in the open file. */
  readonly #topicsWithRetention = { publisher: new Set<string>(), subscriber: new Set<string>() };

  constructor(options: EventsFileOptions) {
    const { platform } = options.system;
    if (platform.openDatabase === undefined || platform.files === undefined) {
      throw new MuonError(
        "unimplemented",
        `The sqlite broker needs files and SQLite, and ${platform.runtime} has none: choose another with --broker`,
        { id: "muon.broker" },
      );
    }
    this.#options = options;
    this.changeNotifier = new ChangeNotifier(options.system.clock, POLL_INTERVAL);
  }

  /** Path of the file. */
  get path(): string {
    const { path } = this.#options;
    return this.#path ??= typeof path === "string" ? path : path();
  }

  /** The file, if it is open. */
  get opened(): OpenFile | undefined {
    return this.#openedFile;
  }

  /**
   * Whether `open` still refers to the file at the path. If the file was deleted or replaced, this method logs an error
   * and drops the old file, so that the next call of {@link open} opens the new file.
   */
  isCurrent(open: OpenFile): boolean {
    if (this.#openedFile === open && this.#database!.replaced()) this.#dropReplacedFile(open);
    return this.#openedFile === open;
  }

  /**
   * Opens the file, unless it is open.
   *
   * @throws {MuonError} If the file cannot be opened. The message says why.
   */
  open(): Promise<OpenFile> {
    return this.#pendingOpen ??= this.#open().catch((error) => {
      this.#pendingOpen = undefined;
      throw fileError(error, this.#path ?? "events.db");
    });
  }

  /** Returns the open file. If the file was deleted or replaced, opens the file that is now at the path. */
  async current(): Promise<OpenFile> {
    const openedFile = await this.open();
    return this.isCurrent(openedFile) ? openedFile : await this.open();
  }

  /**
   * Runs `work` in a transaction, and resolves when the transaction has been flushed to disk.
   *
   * @param options `messages` are those that `work` adds to the file.
   */
  writeDurably<T>(
    work: (openedFile: OpenFile) => T,
    options: {
      readonly signal?: AbortSignal | undefined;
      readonly topic?: string;
      readonly messages?: readonly Message[];
    } = {},
  ): Promise<T> {
    const { signal, topic, messages } = options;
    const openedFile = this.#openedFile;
    if (openedFile === undefined) return this.open().then(() => this.writeDurably(work, options));
    const admission = messages === undefined || openedFile.reserve.admit(messages.reduce(addStoredBytes, 0));
    if (admission === false) return Promise.reject(diskFullError(this.path));
    if (admission !== true) {
      return untilAborted(admission, signal).then(() => this.writeDurably(work, options));
    }
    if (topic !== undefined) this.retain(openedFile, topic, "publisher");
    return openedFile.writer.write(() => work(openedFile), { durable: true, signal, notify: true }).catch(
      (error) => {
        // If the file was deleted or replaced, repeat the write in the new file.
        if (signal?.aborted || this.#isClosed || this.isCurrent(openedFile)) throw error;
        return this.writeDurably(work, options);
      },
    );
  }

  /** Stores the retention of a topic in the next transaction. This is done only once per topic and role. */
  retain({ writer, history }: OpenFile, topic: string, role: TopicRole): void {
    const { retention: configuredRetention, log } = this.#options;
    const topicsWithRetention = this.#topicsWithRetention[role];
    if (topicsWithRetention.has(topic)) return;
    this.#options.onUse?.();
    topicsWithRetention.add(topic);
    writer.write(() => {
      const storedRetention = history.retention(topic);
      const newRetention = nextRetention(storedRetention, {
        topic,
        role,
        own: configuredRetention,
        usual: DISK_RETENTION,
        log,
      });
      if (newRetention !== storedRetention) history.retain(topic, newRetention);
    }).catch(() => topicsWithRetention.delete(topic));
  }

  /** Resolves after a tick of the event loop. */
  nextTick(): Promise<void> {
    return new Promise((resolve) => this.#options.system.platform.endOfTurn(resolve));
  }

  /** Creates the error for a caller whose file was deleted or replaced. */
  replacedError(): MuonError {
    return replacedError(this.#path ?? "events.db");
  }

  /** Repairs the file if necessary, and then runs `read`. SQLite errors are converted to errors that users understand. */
  repairAndRead<T>(read: () => T): T {
    try {
      this.#openedFile?.repairs.runUnlessLocked();
      return read();
    } catch (error) {
      throw fileError(error, this.#path ?? "events.db");
    }
  }

  /** Starts to watch for changes by other processes. */
  listen(): void {
    this.#watcher ??= this.#database?.watch(() => this.changeNotifier.wake());
  }

  #dropReplacedFile({ writer }: OpenFile): void {
    const { log } = this.#options;
    log.error(
      "the events file was deleted or replaced while it was in use: events that were only in there are not delivered. " +
        "A new one is used from now on",
      { path: this.#path },
    );
    const database = this.#database!;
    this.#sweepTimer?.cancel();
    this.#watcher?.[Symbol.dispose]();
    this.#openedFile =
      this.#pendingOpen =
      this.#database =
      this.#watcher =
        undefined;
    void writer.idle().then(() => database.close());
    this.changeNotifier.wake();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    this.#sweepTimer?.cancel();
    this.changeNotifier.close();
    const openedFile = await this.#pendingOpen?.catch((): undefined => undefined);
    await openedFile?.writer.idle();
    await openedFile?.reserve.idle();
    this.#watcher?.[Symbol.dispose]();
    this.#database?.close();
    // Reset the state, because dead letters can still be read after disposal, which opens the file again.
    this.#openedFile =
      this.#pendingOpen =
      this.#database =
      this.#watcher =
        undefined;
  }

  async #open(): Promise<OpenFile> {
    const { system, log } = this.#options;
    const { path } = this;
    const { random, platform } = system;
    await platform.files!.makeDirectory(folderToCreate(path), { mode: 0o700 });
    const database = await platform.openDatabase!(path);
    const sql = statementsOf(database);
    const repairs = new Repairs({ database, sql, path, log });
    try {
      await retryWhileLocked(system, () => {
        prepareTables(database, path);
        repairs.run();
      });
      const store = new EventStore(sql);
      const history = new EventHistory(sql);
      const reserve: DiskReserve = new DiskReserve({
        path: `${path}-reserve`,
        files: platform.files!,
        clock: system.clock,
        deleteEvents: () => this.#sweepFullFile(database, { writer, history }),
        flush: () => writer.write(() => {}).catch(() => {}),
        freeBytes: () => freeBytesOf(database),
      });
      const writer: SqliteWriter = new SqliteWriter({
        database,
        path,
        system,
        onFull: () => void reserve.freeSpace(),
        began: () => {
          repairs.run();
          store.begin();
        },
        committed: () => {
          this.changeNotifier.wake();
          try {
            database.notify();
          } catch (error) {
            log.warn("other processes not woken, they look each second", { path, error });
          }
        },
      });
      this.#database = database;
      this.#scheduleSweep(SWEEP_INTERVAL / 10 * random.next());
      for (const topics of Object.values(this.#topicsWithRetention)) topics.clear();
      return this.#openedFile = {
        store,
        writer,
        history,
        reserve,
        repairs,
        sql,
        number: ++this.#openedFileCount,
      };
    } catch (error) {
      database.close();
      throw error;
    }
  }

  async #sweepFullFile(
    database: SqlDatabase,
    { writer, history }: Pick<OpenFile, "writer" | "history">,
  ): Promise<void> {
    const { log, system: { clock } } = this.#options;
    const deleting = history.sweepFullFile(clock.wall(), (topic, events) =>
      log.warn(
        "the disk is full, so events that all queues have passed are deleted early: free some space, or keep them " +
          "with --broker_retention",
        { topic, events },
      ));
    const isInUse = (): boolean => !this.#isClosed && this.#database === database;
    try {
      // Copy the log into the file before each step, so that the step reuses the log's space.
      do database.exec("PRAGMA wal_checkpoint(RESTART)"); while (
        isInUse() && !await writer.write(() => deleting.next().done)
      );
      for (const shrinking = shrinkDatabaseFile(database); isInUse() && !shrinking.next().done;) {
        await this.nextTick();
      }
    } catch (error) {
      // Ignore a lock and a disk that is still full: the next write that fails tries again.
      const isExpected = sqlFailure(error) === "locked" ||
        fileError(error, this.path).status === "resource_exhausted";
      if (!isExpected && isInUse()) log.warn("old events not deleted", { path: this.#path, error });
    }
  }

  #scheduleSweep(ms: number, sweep?: Sweep): void {
    const { clock } = this.#options.system;
    if (!this.#isClosed) this.#sweepTimer = clock.after(ms, () => void this.#sweepStep(sweep));
  }

  async #sweepStep(sweep: Sweep | undefined): Promise<void> {
    const { system: { clock, random }, log } = this.#options;
    const openedFile = this.#openedFile!;
    if (!this.isCurrent(openedFile)) return;
    const { deleting, shrinking } = sweep ??= {
      deleting: openedFile.history.sweep(clock.wall()),
      shrinking: shrinkDatabaseFile(this.#database!),
    };
    let hasMoreSteps = false;
    try {
      hasMoreSteps = !(await openedFile.writer.write(() =>
        deleting.next().done
      ) && (this.#isClosed || shrinking.next().done));
    } catch (error) {
      // Ignore a lock error: another process is writing, and the next sweep shrinks the file.
      if (sqlFailure(error) !== "locked") log.warn("old events not deleted", { path: this.#path, error });
    }
    if (this.#openedFile !== openedFile) return;
    if (hasMoreSteps) this.#scheduleSweep(SWEEP_STEP_PAUSE, sweep);
    else this.#scheduleSweep(SWEEP_INTERVAL * (1 + random.next()) / 2);
  }
}

function addStoredBytes(total: number, { body }: Message): number {
  return total + body.length + ROW_OVERHEAD_BYTES;
}

/** The remaining steps of a retention sweep. */
interface Sweep {
  readonly deleting: Iterator<void, void>;
  readonly shrinking: Iterator<void, void>;
}
