/**
 * The disk of a simulated machine. Operations take time, so that a process can crash between two of them.
 *
 * @module
 */

import { type Clock, sleep } from "../runtime/base/system/clock.ts";
import type { SqlDatabase } from "../runtime/base/system/database.ts";
import { uuid } from "../runtime/base/system/entropy.ts";
import type { Files, System } from "../runtime/base/system/platform.ts";
import type { Random } from "../runtime/base/system/random.ts";
import type { EventLoop } from "./event_loop.ts";
import { VirtualFiles } from "./virtual_platform.ts";

/** Options of {@link SimulatedDisk}. */
export interface SimulatedDiskOptions {
  /** The clock that all processes share. */
  readonly clock: Clock;
  /** The random numbers that decide how long each operation takes. */
  readonly random: Random;
  /** The real system, which opens the SQLite files. */
  readonly realSystem: System;
  /** Stops the virtual time while real work runs. */
  readonly runOutsideVirtualTime: <T>(work: Promise<T>) => Promise<T>;
}

/** The longest time that a disk operation takes, in ms. */
const MAX_LATENCY = 2;

/**
 * A simulated disk that keeps files in memory, and SQLite databases in temporary files. Disposing the disk deletes the
 * temporary files.
 */
export class SimulatedDisk implements AsyncDisposable {
  readonly #options: SimulatedDiskOptions;
  readonly #files: VirtualFiles;
  readonly #databases = new Map<string, { readonly path: string; readonly watchers: Set<() => void> }>();

  /** Creates an empty disk. */
  constructor(options: SimulatedDiskOptions) {
    this.#options = options;
    this.#files = new VirtualFiles(options.clock);
  }

  /** Returns the files as one process sees them. */
  filesOf(loop: EventLoop): Files {
    const files = this.#files;
    return {
      read: (path) => this.#withLatency(loop, () => files.read(path)),
      writeAtomic: (path, data, options) =>
        this.#withLatency(loop, () => files.writeAtomic(path, data, options)),
      list: (path) => this.#withLatency(loop, () => files.list(path)),
      stat: (path) => this.#withLatency(loop, () => files.stat(path)),
      makeDirectory: (path, options) => this.#withLatency(loop, () => files.makeDirectory(path, options)),
      remove: (path) => this.#withLatency(loop, () => files.remove(path)),
      watch: (path, onChange) =>
        this.#watchWithLatency(loop, onChange, (notify) => files.watch(path, notify)),
    };
  }

  /** Opens a database for a process. If the process crashes, the database is closed without a commit. */
  async openDatabase(loop: EventLoop, name: string): Promise<SqlDatabase> {
    const { realSystem: { platform, entropy }, runOutsideVirtualTime } = this.#options;
    const directory = `${platform.runtimeDirectory}/simulations`;
    const file = this.#databases.get(name) ??
      { path: `${directory}/${uuid(entropy)}.db`, watchers: new Set() };
    this.#databases.set(name, file);
    const { database, forget: removeCrashHandler } = await runOutsideVirtualTime((async () => {
      await platform.files!.makeDirectory(directory, { mode: 0o700 });
      const database = await platform.openDatabase!(file.path);
      return { database, forget: loop.onCrash(() => closeWithoutCommit(database)) };
    })());
    await this.#waitForDiskLatency(loop);
    return {
      exec: (sql) => database.exec(sql),
      prepare: (sql) => database.prepare(sql),
      sync: () => this.#waitForDiskLatency(loop),
      notify: () => file.watchers.forEach((notify) => notify()),
      watch: (onChange) =>
        this.#watchWithLatency(loop, onChange, (notify) => {
          file.watchers.add(notify);
          return { [Symbol.dispose]: () => void file.watchers.delete(notify) };
        }),
      replaced: () => false,
      close() {
        removeCrashHandler();
        database.close();
      },
    };
  }

  /** Deletes the databases. */
  async [Symbol.asyncDispose](): Promise<void> {
    for (const { path } of this.#databases.values()) {
      for (const suffix of ["", "-wal", "-shm"]) {
        await this.#options.realSystem.platform.files!.remove(path + suffix);
      }
    }
  }

  /**
   * Runs an operation with a delay before and after it. The second delay means that a result may be out of date when
   * the process gets it.
   */
  async #withLatency<T>(loop: EventLoop, operation: () => Promise<T>): Promise<T> {
    await this.#waitForDiskLatency(loop);
    return await operation().finally(() => this.#waitForDiskLatency(loop));
  }

  #waitForDiskLatency(loop: EventLoop): Promise<void> {
    return sleep(loop, MAX_LATENCY / 2 * this.#options.random.next());
  }

  #watchWithLatency(
    loop: EventLoop,
    onChange: (name?: string) => void,
    start: (notify: (name?: string) => void) => Disposable,
  ): Disposable {
    let isWatching = true;
    const watchHandle = start((name) => void loop.after(MAX_LATENCY / 2, () => isWatching && onChange(name)));
    const stop = () => {
      isWatching = false;
      watchHandle[Symbol.dispose]();
    };
    loop.onCrash(stop);
    return { [Symbol.dispose]: stop };
  }
}

/**
 * Closes a database as a crash would. It rolls back first, because SQLite keeps a closed connection and its locks alive
 * while prepared statements exist.
 */
function closeWithoutCommit(database: SqlDatabase): void {
  database.exec("SAVEPOINT crash; ROLLBACK");
  database.close();
}
