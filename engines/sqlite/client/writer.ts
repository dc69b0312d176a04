/**
 * Writes to the events file or to another of muon's SQLite files. All writes in one tick of the event loop share a
 * transaction.
 *
 * @module
 */

import { sleep } from "../../../runtime/base/system/clock.ts";
import { messageOf, MuonError } from "../../../runtime/base/model/errors.ts";
import { type SqlDatabase, type SqlFailure, sqlFailure } from "../../../runtime/base/system/database.ts";
import type { System } from "../../../runtime/base/system/platform.ts";
import { isOutOfFiles, RAISE_FILE_LIMIT } from "../../../runtime/base/system/system_error.ts";

/** Maximum number of writes in one transaction, so that a burst does not block the event loop. */
const MAX_WRITES_PER_TRANSACTION = 1_024;
/** Maximum wait for another process that is writing, in ms. */
const LOCK_TIMEOUT = 5_000;

interface QueuedWrite {
  readonly work: () => unknown;
  readonly signal: WriteOptions["signal"];
  readonly durable: boolean;
  readonly notify: boolean;
  /** When to stop waiting for another process's lock on the file. */
  readonly lockDeadline: number;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** Describes a kind of file, for error messages. */
export interface FileKind {
  /** What the file is called in error messages, such as `events file`. */
  readonly name: string;
  /** The flag that chooses another file. */
  readonly flag: string;
  /** Id of the errors. */
  readonly id: string;
}

const EVENTS_FILE_KIND: FileKind = { name: "events file", flag: "--broker_address", id: "muon.broker" };

/** Options of {@link SqliteWriter.write}. */
export interface WriteOptions {
  /**
   * Resolve only when the data would survive a power failure.
   * @default {false: when it survives the end of this process}
   */
  readonly durable?: boolean;
  /** Cancels the write, if the write has not started yet. */
  readonly signal?: Pick<AbortSignal, "aborted" | "reason"> | undefined;
  /** Wake subscribers that wait for events, in all processes. @default {false} */
  readonly notify?: boolean;
  /**
   * Commit immediately instead of at the end of the current tick of the event loop, which may be far off.
   * @default {false}
   */
  readonly urgent?: boolean;
}

/** Options of {@link SqliteWriter}. */
export interface SqliteWriterOptions {
  /** The database. */
  readonly database: SqlDatabase;
  /** Path of the file, for error messages. */
  readonly path: string;
  /** What the file is, for error messages. @default {the events file} */
  readonly kind?: FileKind;
  /** Clock, random numbers and the platform. */
  readonly system: Pick<System, "clock" | "random" | "platform">;
  /** Called when a transaction begins. */
  readonly began: () => void;
  /** Called after a commit that includes a write with `notify`. */
  readonly committed: () => void;
  /** Called when writes have failed because the disk is full. @default {nothing is called} */
  readonly onFull?: () => void;
}

/** Collects writes, commits them together, and waits for the disk once for all of them. */
export class SqliteWriter {
  readonly #options: SqliteWriterOptions;
  readonly #beginStatement;
  readonly #commitStatement;
  #waitingWrites: QueuedWrite[] = [];
  #isFlushScheduled = false;
  /**
   * When the last transaction began. The lock timeout restarts at this time, because waiting behind other writes of
   * this process is not waiting for a lock.
   */
  #lastTransactionAt = -Infinity;
  /** The disk sync that is in progress, and the sync that is queued after it. */
  #currentSync: Promise<void> | undefined;
  #nextSync: Promise<void> | undefined;

  constructor(options: SqliteWriterOptions) {
    this.#options = options;
    this.#beginStatement = options.database.prepare("BEGIN IMMEDIATE");
    this.#commitStatement = options.database.prepare("COMMIT");
  }

  /**
   * Runs `work` in the next transaction.
   *
   * @throws {MuonError} If the file cannot be written. The message says why. In that case, nothing was written.
   */
  write<T>(work: () => T, options: WriteOptions = {}): Promise<T> {
    const { signal, durable = false, notify = false, urgent = false } = options;
    const lockDeadline = this.#options.system.clock.now() + LOCK_TIMEOUT;
    return new Promise<T>((resolve, reject) => {
      this.#waitingWrites.push({
        work,
        signal,
        durable,
        notify,
        lockDeadline,
        resolve: resolve as QueuedWrite["resolve"],
        reject,
      });
      if (urgent) this.#flush();
      else this.#scheduleFlush();
    });
  }

  /** Resolves when no write is pending. */
  async idle(): Promise<void> {
    while (this.#waitingWrites.length > 0 || (this.#currentSync ?? this.#nextSync) !== undefined) {
      await (this.#currentSync ?? this.#nextSync ??
        new Promise<void>((resolve) => this.#options.system.platform.endOfTurn(resolve)));
    }
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#options.system.platform.endOfTurn(() => this.#flush());
  }

  #flush(): void {
    const { database, path, kind, system: { clock, random } } = this.#options;
    this.#isFlushScheduled = false;
    if (this.#waitingWrites.some(({ signal }) => signal?.aborted)) {
      for (const { signal, reject } of this.#waitingWrites) if (signal?.aborted) reject(signal.reason);
      this.#waitingWrites = this.#waitingWrites.filter(({ signal }) => !signal?.aborted);
    }
    if (this.#waitingWrites.length === 0) return;
    try {
      this.#beginStatement.run();
    } catch (error) {
      if (sqlFailure(error) !== "locked") return this.#failWrites(this.#waitingWrites.splice(0), error);
      const now = clock.now();
      const hasTimedOut = ({ lockDeadline }: QueuedWrite): boolean =>
        Math.max(lockDeadline, this.#lastTransactionAt + LOCK_TIMEOUT) <= now;
      const timedOutWrites = this.#waitingWrites.filter(hasTimedOut);
      this.#waitingWrites = this.#waitingWrites.filter((write) => !hasTimedOut(write));
      this.#failWrites(timedOutWrites, error);
      // Try again after a few ms: another process is writing, which does not take long.
      this.#isFlushScheduled = true;
      clock.after(1 + 4 * random.next(), () => this.#flush(), { background: false });
      return;
    }
    this.#lastTransactionAt = clock.now();
    const batch = this.#waitingWrites.splice(0, MAX_WRITES_PER_TRANSACTION);
    const results: unknown[] = [];
    try {
      this.#options.began();
      for (const { work } of batch) results.push(work());
      this.#commitStatement.run();
    } catch (error) {
      try {
        database.exec("ROLLBACK");
      } catch {
        // SQLite has already rolled back, for example because the disk is full.
      }
      this.#failWrites(batch, error);
      if (this.#waitingWrites.length > 0) this.#scheduleFlush();
      return;
    }
    if (this.#waitingWrites.length > 0) this.#scheduleFlush();
    if (batch.some(({ notify }) => notify)) this.#options.committed();
    const resolveWrites = (durably: boolean) => {
      for (let i = 0; i < batch.length; i++) if (batch[i]!.durable === durably) batch[i]!.resolve(results[i]);
    };
    resolveWrites(false);
    if (!batch.some(({ durable }) => durable)) return;
    const rejectDurableWrites = (failure: MuonError) => {
      for (const { durable, reject } of batch) if (durable) reject(failure);
    };
    this.#sync().then(
      () => database.replaced() ? rejectDurableWrites(replacedError(path, kind)) : resolveWrites(true),
      (error) => rejectDurableWrites(fileError(error, path, { notProcessed: false, kind })),
    );
  }

  /** Flushes the file to disk. All commits that happen during a flush share the next flush. */
  #sync(): Promise<void> {
    if (this.#currentSync === undefined) {
      const currentSync: Promise<void> = this.#options.database.sync().finally(() => {
        if (this.#currentSync === currentSync) this.#currentSync = undefined;
      });
      return this.#currentSync = currentSync;
    }
    return this.#nextSync ??= this.#currentSync.catch(() => {}).then(() => {
      this.#nextSync = undefined;
      return this.#sync();
    });
  }

  #failWrites(writes: readonly QueuedWrite[], error: unknown): void {
    if (writes.length === 0) return;
    const { path, kind } = this.#options;
    const failure = fileError(error, path, { kind });
    for (const { reject } of writes) reject(failure);
    if (sqlFailure(error) === "full") this.#options.onFull?.();
  }
}

const ADVICE_BY_FAILURE: Readonly<Record<SqlFailure, readonly [MuonError["status"], string]>> = {
  locked: [
    "unavailable",
    `another program has locked it for ${LOCK_TIMEOUT / 1_000} s: end that one, then try again`,
  ],
  full: ["resource_exhausted", "the disk is full. What was written before is kept: free some space"],
  damaged: [
    "data_loss",
    "it is damaged. Stop the services, then save what can be read with `sqlite3 FILE .recover`, or move the file away to " +
    "begin with an empty one",
  ],
  readonly: ["unavailable", "this user may not write to it: give another file with FLAG"],
  missing: [
    "failed_precondition",
    "it cannot be opened: give a file in a directory that this user may write to with FLAG",
  ],
  other: ["unavailable", "it cannot be used"],
};

const OUT_OF_FILES_ADVICE = ["unavailable", RAISE_FILE_LIMIT] as const;

const CANNOT_CREATE_ADVICE =
  "this user may not create it: give another file with FLAG, or move the default one with XDG_STATE_HOME";

/** Creates the error for events that are refused because the disk is almost full. */
export function diskFullError(path: string): MuonError {
  const [status, advice] = ADVICE_BY_FAILURE.full;
  const { name, id } = EVENTS_FILE_KIND;
  return new MuonError(status, `The ${name} "${path}": ${advice}`, { id, notProcessed: true });
}

/** Creates the error for a caller whose file was deleted or replaced while it was in use. */
export function replacedError(path: string, { name, id }: FileKind = EVENTS_FILE_KIND): MuonError {
  return new MuonError(
    "unavailable",
    `The ${name} "${path}" was deleted or replaced while it was in use: try again with the new one`,
    { id },
  );
}

/**
 * Converts an SQLite or disk error to an error that users understand.
 *
 * @param options `notProcessed`: whether nothing was written. `kind`: what the file is. @default {true; the events file}
 */
export function fileError(
  error: unknown,
  path: string,
  options: { readonly notProcessed?: boolean; readonly kind?: FileKind | undefined } = {},
): MuonError {
  if (error instanceof MuonError) return error;
  const { notProcessed = true, kind: { name, flag, id } = EVENTS_FILE_KIND } = options;
  const [status, generalAdvice] = isOutOfFiles(error)
    ? OUT_OF_FILES_ADVICE
    : ADVICE_BY_FAILURE[sqlFailure(error)];
  const advice = /^(?:EACCES|EPERM|EROFS)$/.test(Object(error).code) ? CANNOT_CREATE_ADVICE : generalAdvice;
  const text = `The ${name} "${path}": ${advice.replace("FLAG", flag)} (${messageOf(error)})`;
  return new MuonError(status, text, { id, cause: error, notProcessed });
}

/** Runs the work that prepares a newly opened file. Repeats it while another process has locked the file. */
export async function retryWhileLocked<T>(
  { clock, random }: Pick<System, "clock" | "random">,
  work: () => T,
): Promise<T> {
  for (const deadline = clock.now() + LOCK_TIMEOUT;;) {
    try {
      return work();
    } catch (error) {
      if (sqlFailure(error) !== "locked" || clock.now() >= deadline) throw error;
      await sleep(clock, 1 + 10 * random.next());
    }
  }
}
