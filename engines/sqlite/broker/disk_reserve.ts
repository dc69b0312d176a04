/**
 * Keeps the events file usable on a full disk.
 *
 * Even a deletion is first written to SQLite's log, and a log that cannot grow is reused only after a checkpoint, which
 * needs as much disk as the log has. So a file that has filled the disk can never free itself. The broker therefore sets
 * disk aside in a file of its own, and gives that up when the disk is full. While the reserve cannot be restored, new
 * events get only the free pages of the events file, and consumers and operators have the rest.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Files } from "../../../runtime/base/system/platform.ts";

/** The size of the reserve, in bytes: SQLite's log of 4 MB, and what other processes add until their next check. */
const RESERVE_BYTES = 6 * 2 ** 20;
/** A process checks the reserve each time it has published this many bytes. So a file with few events gets none. */
const CHECK_INTERVAL_BYTES = 2 ** 19;
/** The minimum time between two attempts to free space while the reserve is missing, in ms. */
const MIN_FREEING_INTERVAL = 1_000;

/** Options of {@link DiskReserve}. */
export interface DiskReserveOptions {
  /** Path of the reserve's file. */
  readonly path: string;
  /** The file system. */
  readonly files: Files;
  /** Limits how often space is freed. */
  readonly clock: Clock;
  /** Copies the log into the events file, and deletes the events that a full broker gives up. Never rejects. */
  readonly deleteEvents: () => Promise<void>;
  /** Resolves when the writes that are queued now have ended. Never rejects. */
  readonly flush: () => Promise<void>;
  /** Returns the size of the free pages in the events file, in bytes. Never throws. */
  readonly freeBytes: () => number;
}

/** The disk that is set aside for one events file. All processes of the file share it. */
export class DiskReserve {
  readonly #options: DiskReserveOptions;
  /** Whether the disk has no room for the reserve. */
  #isMissing = false;
  /** Whether the reserve's file is being written. If it does not fit, that fills the disk for a moment. */
  #isWriting = false;
  /** How many bytes may be published until the next check, or in all while the reserve is missing. */
  #allowance = CHECK_INTERVAL_BYTES;
  #freedAt = -Infinity;
  #pendingCheck: Promise<void> | undefined;
  #pendingFreeing: Promise<void> | undefined;

  constructor(options: DiskReserveOptions) {
    this.#options = options;
  }

  /**
   * Counts the bytes of new events. Returns `false` if the disk is too full for them, or a promise if space is being
   * freed: ask again after it. Smaller events wait for that promise too, so that they keep their order.
   */
  admit(bytes: number): boolean | Promise<void> {
    const pendingWork = this.#pendingFreeing ?? (this.#isWriting ? this.#pendingCheck : undefined);
    if (pendingWork !== undefined) return pendingWork;
    if (this.#isMissing && bytes > this.#allowance) return this.freeSpace() ?? false;
    this.#allowance -= bytes;
    if (this.#allowance < 0) {
      this.#pendingCheck ??= this.#restore().finally(() => this.#pendingCheck = undefined);
    }
    return true;
  }

  /** Gives up the reserve, deletes events, and tries to restore the reserve, unless it has just done so. Never rejects. */
  freeSpace(): Promise<void> | undefined {
    const { clock } = this.#options;
    if (this.#isMissing && clock.now() - this.#freedAt < MIN_FREEING_INTERVAL) return undefined;
    return this.#pendingFreeing ??= this.#freeSpace().finally(() => {
      this.#freedAt = clock.now();
      this.#pendingFreeing = undefined;
    });
  }

  /** Resolves when no work is pending. */
  async idle(): Promise<void> {
    await Promise.all([this.#pendingCheck, this.#pendingFreeing]);
  }

  async #freeSpace(): Promise<void> {
    const { files, path, deleteEvents } = this.#options;
    await this.#pendingCheck;
    // Delete nothing if a reserve that was missing fits again, because somebody has freed the disk.
    if (this.#isMissing) {
      await this.#restore();
      if (!this.#isMissing) return;
    }
    await files.remove(path).catch(() => {});
    await deleteEvents();
    await this.#restore();
  }

  async #restore(): Promise<void> {
    const { files, path, flush, freeBytes } = this.#options;
    try {
      if (await files.stat(path) === undefined) {
        this.#isWriting = true;
        await flush();
        await files.writeAtomic(path, new Uint8Array(RESERVE_BYTES), { mode: 0o600 });
      }
      this.#isMissing = false;
    } catch (error) {
      // Go on without a reserve after any other error, such as a missing permission for its file.
      this.#isMissing = ["ENOSPC", "EDQUOT"].includes(Object(error).code);
    }
    this.#isWriting = false;
    this.#allowance = this.#isMissing ? freeBytes() : CHECK_INTERVAL_BYTES;
  }
}
