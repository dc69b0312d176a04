/**
 * Runs SQLite's checkpoints in a worker thread. A checkpoint waits for the disk, which would block the event loop.
 *
 * @module
 */

import process from "node:process";
import type { Worker } from "node:worker_threads";

/** Time without a checkpoint after which the thread ends, in ms. */
const IDLE = 10_000;
/** Time without a write after which a checkpoint runs, and the shortest time between two such, in ms. */
const QUIET = { after: 5_000, every: 60_000 } as const;

/**
 * As text, so that it is part of a bundle. PASSIVE copies most of the log while writers go on. FULL copies the rest,
 * and lets no writer add to it: only then SQLite starts the log again.
 */
const SOURCE = `
const { parentPort, workerData: path } = process.getBuiltinModule("node:worker_threads");
process.emitWarning = () => {};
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

/** The checkpoints of one file. The thread starts with the first one. */
export class Checkpoints {
  readonly #path: string;
  readonly #inodes: () => readonly (number | undefined)[];
  #worker: Worker | undefined;
  #running: PromiseWithResolvers<void> | undefined;
  #idle: NodeJS.Timeout | undefined;
  #failed = false;
  #quiet: NodeJS.Timeout | undefined;
  #written = 0;
  #lastQuiet = -Infinity;

  /** @param inodes Returns those of the file, its log and the log's index. If they differ at the path, nothing is copied. */
  constructor(path: string, inodes: () => readonly (number | undefined)[]) {
    this.#path = path;
    this.#inodes = inodes;
  }

  /** Notes a write. After the last of a series, a checkpoint runs, so that a copy of an idle file has all data. */
  whenQuiet(): void {
    this.#written = performance.now();
    this.#quiet ??= setTimeout(() => this.#ifQuiet(), QUIET.after).unref();
  }

  #ifQuiet(): void {
    const left = Math.max(this.#written + QUIET.after, this.#lastQuiet + QUIET.every) - performance.now();
    this.#quiet = left > 0 ? setTimeout(() => this.#ifQuiet(), left).unref() : undefined;
    if (left > 0) return;
    this.#lastQuiet = performance.now();
    void this.run().then(() => this.#endThread());
  }

  /** Runs a checkpoint, unless one is running. Never rejects: SQLite's automatic checkpoint is the fallback. */
  async run(): Promise<void> {
    if (this.#failed || this.#running !== undefined) return await this.#running?.promise;
    clearTimeout(this.#idle);
    this.#running = Promise.withResolvers();
    try {
      const worker = this.#worker ??= this.#start();
      worker.ref();
      worker.postMessage(this.#inodes());
      await this.#running.promise;
      worker.unref();
      this.#idle = setTimeout(() => this.#endThread(), IDLE).unref();
    } catch {
      this.#failed = true;
    } finally {
      this.#running = undefined;
    }
  }

  /** Ends the thread, and the wait for a quiet time. */
  close(): void {
    clearTimeout(this.#quiet);
    this.#endThread();
  }

  #endThread(): void {
    clearTimeout(this.#idle);
    void this.#worker?.terminate();
    this.#worker = undefined;
    this.#running?.resolve();
  }

  #start(): Worker {
    const threads = process.getBuiltinModule("node:worker_threads");
    return new threads.Worker(SOURCE, { eval: true, execArgv: [], workerData: this.#path })
      .on("message", () => this.#running?.resolve())
      .on("error", () => {
        this.#failed = true;
        this.close();
      });
  }
}
