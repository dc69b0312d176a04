/**
 * The events file of one process. It is opened when needed, and watched while a subscriber waits for events.
 *
 * @module
 */

import { MuonError } from "../../model/errors.ts";
import { sleep, type Timer } from "../../system/clock.ts";
import { type SqlDatabase, sqlFailure } from "../../system/database.ts";
import type { Logger } from "../../system/log.ts";
import type { System } from "../../system/platform.ts";
import { Changes } from "../changes.ts";
import { DISK_RETENTION, nextRetention, queueGrace, type Role } from "../retention.ts";
import { History } from "./history.ts";
import { Repairs } from "./repairs.ts";
import { prepareTables, type Sql, statementsOf } from "./schema.ts";
import { shrink } from "./space.ts";
import { EventStore } from "./store.ts";
import { fileError, replacedError, Writer } from "./writer.ts";
import { folderToCreate } from "../../system/file_path.ts";

/** How often a subscriber reads the file if no change is reported, in ms. */
const LOOK = 1_000;
/** Maximum wait for another process that sets up the file, in ms. */
const OPENING = 5_000;
/** Time between two retention runs, in ms. The first one starts within a tenth of it. */
const SWEEP = 600_000;
/** Pause between two steps of a run, in which other processes can write, in ms. */
const SWEEP_PAUSE = 10;

/** Options of {@link EventsFile}. */
export interface EventsFileOptions {
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Path of the file. A function is called when the file is opened. */
  readonly path: string | (() => string);
  /** How long the events of this process's topics are kept, in ms. `undefined`: as is stored with each topic. */
  readonly retention: number | undefined;
  /** Logs deletions that users may want to know about. */
  readonly log: Logger;
  /** Called when the process first publishes or subscribes to a topic. @default {nothing is called} */
  readonly onUse?: () => void;
}

/** The open file. */
export interface OpenFile {
  /** Commits changes. */
  readonly writer: Writer;
  /** Reads queues, and changes them inside the writer's transactions. */
  readonly store: EventStore;
  /** Reads and deletes events. */
  readonly history: History;
  /** Restores what other programs have removed. */
  readonly repairs: Repairs;
  /** Its statements. */
  readonly sql: Sql;
  /** Counts the files that this process has opened. Positions and ids are those of one file. */
  readonly number: number;
}

/** The file, and the subscribers that wait for its changes. */
export class EventsFile implements AsyncDisposable {
  /** Changes by this process and others. */
  readonly changes: Changes;
  readonly #options: EventsFileOptions;
  readonly #mayDeleteQueues: () => boolean;
  #opening: Promise<OpenFile> | undefined;
  #opened: OpenFile | undefined;
  #database: SqlDatabase | undefined;
  #path: string | undefined;
  #watch: Disposable | undefined;
  #sweep: Timer | undefined;
  #closed = false;
  #files = 0;
  /** The topics whose retention was stored in the open file. */
  readonly #retained = { publisher: new Set<string>(), subscriber: new Set<string>() };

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
    this.#mayDeleteQueues = queueGrace(options.system.clock);
    this.changes = new Changes(options.system.clock, LOOK);
  }

  /** Path of the file. */
  get path(): string {
    const { path } = this.#options;
    return this.#path ??= typeof path === "string" ? path : path();
  }

  /** The file, if it is open. */
  get opened(): OpenFile | undefined {
    return this.#opened;
  }

  /**
   * Whether `open` is still the file at the path. If the file was deleted or replaced, logs that and forgets it: the
   * next {@link open} opens the new one.
   */
  isCurrent(open: OpenFile): boolean {
    if (this.#opened === open && this.#database!.replaced()) this.#forget(open);
    return this.#opened === open;
  }

  /**
   * Opens the file, unless it is open.
   *
   * @throws {MuonError} If the file cannot be opened. The message says why.
   */
  open(): Promise<OpenFile> {
    return this.#opening ??= this.#open().catch((error) => {
      this.#opening = undefined;
      throw fileError(error, this.#path ?? "events.db");
    });
  }

  /** Returns the file that is at the path now. */
  async current(): Promise<OpenFile> {
    const open = await this.open();
    return this.isCurrent(open) ? open : await this.open();
  }

  /** Runs `work` in a transaction, and resolves when that is on the disk. */
  writeDurably<T>(
    work: (open: OpenFile) => T,
    options: { readonly signal?: AbortSignal | undefined; readonly topic?: string } = {},
  ): Promise<T> {
    const { signal, topic } = options;
    const open = this.#opened;
    if (open === undefined) return this.open().then(() => this.writeDurably(work, options));
    if (topic !== undefined) this.retain(open, topic, "publisher");
    return open.writer.write(() => work(open), { durable: true, signal, notify: true }).catch((error) => {
      // If the file was deleted or replaced, it goes to the new one.
      if (signal?.aborted || this.#closed || this.isCurrent(open)) throw error;
      return this.writeDurably(work, options);
    });
  }

  /** Stores the retention of a topic with the next transaction, once. */
  retain({ writer, history }: OpenFile, topic: string, role: Role): void {
    const { retention: own, log } = this.#options;
    const retained = this.#retained[role];
    if (retained.has(topic)) return;
    retained.add(topic);
    this.#options.onUse?.();
    writer.write(() => {
      const stored = history.retention(topic);
      const next = nextRetention(stored, { topic, role, own, usual: DISK_RETENTION, log });
      if (next !== stored) history.retain(topic, next);
    }).catch(() => retained.delete(topic));
  }

  /** Resolves after a turn of the event loop. */
  turn(): Promise<void> {
    return new Promise((resolve) => this.#options.system.platform.endOfTurn(resolve));
  }

  /** The error for those who use a file that is no longer current. */
  replaced(): MuonError {
    return replacedError(this.#path ?? "events.db");
  }

  /** Reads from the file, which it repairs first. Turns errors of SQLite into errors that users understand. */
  try<T>(read: () => T): T {
    try {
      this.#opened?.repairs.runUnlessLocked();
      return read();
    } catch (error) {
      throw fileError(error, this.#path ?? "events.db");
    }
  }

  /** Starts to watch for changes by other processes. */
  listen(): void {
    this.#watch ??= this.#database?.watch(() => this.changes.wake());
  }

  #forget({ writer }: OpenFile): void {
    const { log } = this.#options;
    log.error(
      "the events file was deleted or replaced while it was in use: events that were only in there are not delivered. " +
        "A new one is used from now on",
      { path: this.#path },
    );
    const database = this.#database!;
    this.#sweep?.cancel();
    this.#watch?.[Symbol.dispose]();
    this.#opened =
      this.#opening =
      this.#database =
      this.#watch =
        undefined;
    void writer.idle().then(() => database.close());
    this.changes.wake();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#closed = true;
    this.#sweep?.cancel();
    this.changes.close();
    const opened = await this.#opening?.catch((): undefined => undefined);
    await opened?.writer.idle();
    this.#watch?.[Symbol.dispose]();
    this.#database?.close();
    // Dead letters can still be read, which opens the file again.
    this.#opened =
      this.#opening =
      this.#database =
      this.#watch =
        undefined;
  }

  async #open(): Promise<OpenFile> {
    const { system, log } = this.#options;
    const { path } = this;
    const { clock, random, platform } = system;
    await platform.files!.makeDirectory(folderToCreate(path), { mode: 0o700 });
    const database = await platform.openDatabase!(path);
    const sql = statementsOf(database);
    const repairs = new Repairs({ database, sql, path, log });
    try {
      for (const until = clock.now() + OPENING;;) {
        try {
          prepareTables(database, path);
          repairs.run();
          break;
        } catch (error) {
          if (sqlFailure(error) !== "locked" || clock.now() >= until) throw error;
          await sleep(clock, 1 + 10 * random.next());
        }
      }
      const store = new EventStore(sql);
      const writer = new Writer({
        database,
        path,
        system,
        began: () => {
          repairs.run();
          store.begin();
        },
        committed: () => {
          this.changes.wake();
          try {
            database.notify();
          } catch (error) {
            log.warn("other processes not woken, they look each second", { path, error });
          }
        },
      });
      this.#database = database;
      this.#sweepIn(SWEEP / 10 * random.next());
      for (const topics of Object.values(this.#retained)) topics.clear();
      return this.#opened = { store, writer, history: new History(sql), repairs, sql, number: ++this.#files };
    } catch (error) {
      database.close();
      throw error;
    }
  }

  #sweepIn(ms: number, run?: Sweep): void {
    const { clock } = this.#options.system;
    if (!this.#closed) this.#sweep = clock.after(ms, () => void this.#sweepStep(run));
  }

  async #sweepStep(run: Sweep | undefined): Promise<void> {
    const { system: { clock, random }, log } = this.#options;
    const opened = this.#opened!;
    if (!this.isCurrent(opened)) return;
    const { deleting, shrinking } = run ??= {
      deleting: opened.history.sweep(clock.wall(), log, this.#mayDeleteQueues()),
      shrinking: shrink(this.#database!),
    };
    let more = false;
    try {
      more = !(await opened.writer.write(() =>
        deleting.next().done
      ) && (this.#closed || shrinking.next().done));
    } catch (error) {
      // The file shrinks in the next run if another process is writing now.
      if (sqlFailure(error) !== "locked") log.warn("old events not deleted", { path: this.#path, error });
    }
    if (this.#opened !== opened) return;
    if (more) this.#sweepIn(SWEEP_PAUSE, run);
    else this.#sweepIn(SWEEP * (1 + random.next()) / 2);
  }
}

/** The steps of a retention run. */
interface Sweep {
  readonly deleting: Iterator<void, void>;
  readonly shrinking: Iterator<void, void>;
}
