/**
 * Runs SQLite's checkpoints in a worker thread. A checkpoint waits for the disk, which would block the event loop.
 *
 * @module
 */

import process from "node:process";
import type { Worker } from "node:worker_threads";

/** The worker thread ends after this long without a checkpoint, in ms. */
const WORKER_IDLE_TIMEOUT = 10_000;
/** When a checkpoint of an idle file runs, in ms: `after` this long without a write, but at most once in `every` ms. */
const IDLE_CHECKPOINT_TIMING = { after: 5_000, every: 60_000 } as const;

/**
 * The worker's code, as a string so that it is included in a bundle. The PASSIVE checkpoint copies most of the log
 * while writers continue. The FULL checkpoint copies the rest while it blocks writers: only then does SQLite restart
 * the log from its beginning.
 */
const WORKER_SOURCE = `
const { parentPort, workerData: path } = process.getBuiltinModule("node:worker_threads");
const { DatabaseSync } = process.getBuiltinModule("node:sqlite");
parentPort.on("message", (inodes) => {
  let database;
  try {
    const { statSync } = process.getBuiltinModule("node:fs");
    if (inodes.some((inode, at) => statSync(path + ["", "-wal", "-shm"][at]).ino !== inode)) return;
    database = new DatabaseSync(path);
    database.exec("PRAGMA busy_timeout=100; PRAGMA wal_checkpoint(PASSIVE); PRAGMA wal_checkpoint(FULL)");
  } catch {
  } finally {
    database?.close();
    parentPort.postMessage(0);
  }
});`;

/** Runs the checkpoints of one database file. The worker thread starts with the first checkpoint. */
export class Checkpoints {
  readonly #path: string;
  readonly #getInodes: () => readonly (number | undefined)[];
  #worker: Worker | undefined;
  #runningCheckpoint: PromiseWithResolvers<void> | undefined;
  #workerIdleTimer: NodeJS.Timeout | undefined;
  #hasFailed = false;
  #idleCheckpointTimer: NodeJS.Timeout | undefined;
  #lastWriteAt = 0;
  #lastIdleCheckpointAt = -Infinity;

  /**
   * @param inodes Returns the expected inodes of the database file, its log and the log's index. If the files at `path`
   *   have other inodes, the checkpoint is skipped.
   */
  constructor(path: string, inodes: () => readonly (number | undefined)[]) {
    this.#path = path;
    this.#getInodes = inodes;
  }

  /**
   * Records a write, and schedules a checkpoint for when the writes have stopped. So a copy of an idle database file
   * has all data.
   */
  scheduleWhenIdle(): void {
    this.#lastWriteAt = performance.now();
    this.#idleCheckpointTimer ??= setTimeout(() => this.#checkpointIfIdle(), IDLE_CHECKPOINT_TIMING.after)
      .unref();
  }

  #checkpointIfIdle(): void {
    const remainingDelay = Math.max(
      this.#lastWriteAt + IDLE_CHECKPOINT_TIMING.after,
      this.#lastIdleCheckpointAt + IDLE_CHECKPOINT_TIMING.every,
    ) - performance.now();
    this.#idleCheckpointTimer = remainingDelay > 0
      ? setTimeout(() => this.#checkpointIfIdle(), remainingDelay).unref()
      : undefined;
    if (remainingDelay > 0) return;
    this.#lastIdleCheckpointAt = performance.now();
    void this.run().then(() => this.#endThread());
  }

  /** Runs a checkpoint, unless one is running. Never rejects: SQLite's automatic checkpoint is the fallback. */
  async run(): Promise<void> {
    if (this.#hasFailed || this.#runningCheckpoint !== undefined) {
      return await this.#runningCheckpoint?.promise;
    }
    clearTimeout(this.#workerIdleTimer);
    this.#runningCheckpoint = Promise.withResolvers();
    try {
      const worker = this.#worker ??= this.#startWorker();
      worker.ref();
      worker.postMessage(this.#getInodes());
      await this.#runningCheckpoint.promise;
      worker.unref();
      this.#workerIdleTimer = setTimeout(() => this.#endThread(), WORKER_IDLE_TIMEOUT).unref();
    } catch {
      this.#hasFailed = true;
    } finally {
      this.#runningCheckpoint = undefined;
    }
  }

  /** Ends the worker thread, and cancels the checkpoint that is scheduled for an idle file. */
  close(): void {
    clearTimeout(this.#idleCheckpointTimer);
    this.#endThread();
  }

  #endThread(): void {
    clearTimeout(this.#workerIdleTimer);
    void this.#worker?.terminate();
    this.#worker = undefined;
    this.#runningCheckpoint?.resolve();
  }

  #startWorker(): Worker {
    const workerThreadsModule = process.getBuiltinModule("node:worker_threads");
    return new workerThreadsModule.Worker(WORKER_SOURCE, { eval: true, execArgv: [], workerData: this.#path })
      .on("message", () => this.#runningCheckpoint?.resolve())
      .on("error", () => {
        this.#hasFailed = true;
        this.close();
      });
  }
}
