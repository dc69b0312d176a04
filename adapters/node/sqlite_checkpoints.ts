/**
 * Runs SQLite's checkpoints in a worker thread. A checkpoint waits for the disk, which would block the event loop.
 *
 * @module
 */

import process from "node:process";
import type { Worker } from "node:worker_threads";

/** Time without a checkpoint after which the thread ends, in ms. */
const IDLE = 10_000;

/**
 * As text, so that it is part of a bundle. PASSIVE copies most of the log while writers go on. FULL copies the rest,
 * and lets no writer add to it: only then SQLite starts the log again.
 */
const SOURCE = `
const { parentPort, workerData: { path, inode } } = process.getBuiltinModule("node:worker_threads");
process.emitWarning = () => {};
const { DatabaseSync } = process.getBuiltinModule("node:sqlite");
parentPort.on("message", () => {
  let database;
  try {
    if (process.getBuiltinModule("node:fs").statSync(path).ino !== inode) return;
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
  readonly #file: { readonly path: string; readonly inode: number | undefined };
  #worker: Worker | undefined;
  #running: PromiseWithResolvers<void> | undefined;
  #idle: NodeJS.Timeout | undefined;
  #failed = false;

  constructor(path: string, inode: number | undefined) {
    this.#file = { path, inode };
  }

  /** Runs a checkpoint, unless one is running. Never rejects: SQLite's automatic checkpoint is the fallback. */
  async run(): Promise<void> {
    if (this.#failed || this.#running !== undefined) return await this.#running?.promise;
    clearTimeout(this.#idle);
    this.#running = Promise.withResolvers();
    try {
      const worker = this.#worker ??= this.#start();
      worker.ref();
      worker.postMessage(0);
      await this.#running.promise;
      worker.unref();
      this.#idle = setTimeout(() => this.close(), IDLE).unref();
    } catch {
      this.#failed = true;
    } finally {
      this.#running = undefined;
    }
  }

  /** Ends the thread. */
  close(): void {
    clearTimeout(this.#idle);
    void this.#worker?.terminate();
    this.#worker = undefined;
    this.#running?.resolve();
  }

  #start(): Worker {
    const threads = process.getBuiltinModule("node:worker_threads");
    return new threads.Worker(SOURCE, { eval: true, execArgv: [], workerData: this.#file })
      .on("message", () => this.#running?.resolve())
      .on("error", () => {
        this.#failed = true;
        this.close();
      });
  }
}
