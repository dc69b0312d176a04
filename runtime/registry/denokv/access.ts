/**
 * Access to the store of the `denokv` registry: opens it when it is needed, retries while another process has it locked,
 * and limits the time of each operation.
 *
 * @module
 */

import { rejectAfter, sleep, type Timer } from "../../base/system/clock.ts";
import { isError, messageOf, MuonError, type Status } from "../../base/model/errors.ts";
import { type DenoKvStore, isRemoteKv } from "../../base/system/kv_store.ts";
import type { System } from "../../base/system/platform.ts";
import type { Logger } from "../../base/log/log.ts";
import { backoff } from "../../base/util/backoff.ts";

/** Backoff on a locked database, in ms. A write takes 1 to 5 ms, so a short wait is mostly enough. */
export const LOCKED = { first: 10, longest: 500 };

/** How often an idle process checks the files of its store, in ms. A new process may fail until all have let go of the old files. */
const FILE_CHECK = 1_000;

type Identities = readonly (string | undefined)[];

/** Options of {@link KvAccess}. */
export interface KvAccessOptions {
  /** Clock and random numbers. */
  readonly system: Pick<System, "clock" | "random">;
  /** Path or URL of the store, for messages. */
  readonly address: string;
  /** Longest time for one operation, in ms. */
  readonly timeout: number;
  /** Logs each retry. */
  readonly log: Logger;
  /** An open store, which stays open. */
  readonly store?: DenoKvStore;
  /** Opens the store. */
  readonly open?: () => Promise<DenoKvStore>;
  /** Returns the identity of each file of the store; `undefined` for a missing file. @default {the store is opened once} */
  readonly identify?: (() => Promise<Identities>) | undefined;
}

/**
 * The stores of this process that may lose a file, each with what {@link KvAccessOptions.identify} has returned when it was opened.
 * SQLite shares the index of a file between the connections of a process, so all of those must close together.
 */
const FRAGILE = new Map<KvAccess, Identities>();

/** Access to a store. */
export class KvAccess {
  readonly #options: KvAccessOptions;
  #opened: Promise<DenoKvStore> | undefined;
  #fileCheck: Timer | undefined;
  #closed = false;

  constructor(options: KvAccessOptions) {
    const { timeout } = options;
    if (!(timeout > 0 && Number.isFinite(timeout))) {
      throw new RangeError(
        `Timeout of the denokv registry must be above 0 ms and finite: current value is ${timeout}`,
      );
    }
    this.#options = options;
  }

  /**
   * Runs an operation on the store.
   *
   * @param what The operation, for the error's text: `be read`.
   * @param work The operation. It may run more than once.
   * @throws {MuonError} `unavailable` if a retry may help, `failed_precondition` if somebody has to fix the store.
   */
  async run<T>(what: string, work: (kv: DenoKvStore) => Promise<T>): Promise<T> {
    const { system: { clock, random }, address, timeout, log } = this.#options;
    const began = clock.now();
    for (let attempt = 1;; attempt++) {
      const left = began + timeout - clock.now();
      try {
        const working = this.#openWhole().then(work);
        const opened = this.#opened;
        return await this.#within(left, working, () => {
          // The client would stay on a connection that a firewall has dropped.
          if (isRemoteKv(address) && this.#opened === opened) void this.#closeStore();
        });
      } catch (error) {
        const wait = random.next() * backoff(LOCKED, attempt);
        // Other processes still have the deleted files open, until their next check.
        const mayBeReplaced = this.#options.identify !== undefined && clock.now() < began + 3 * FILE_CHECK &&
          /disk I\/O error/.test(messageOf(error));
        if (mayBeReplaced) await this.#closeStore();
        if (!(isLocked(error) || mayBeReplaced) || wait >= began + timeout - clock.now()) {
          throw this.#explain(what, error);
        }
        log.debug("another process has locked the file of the registry; trying again", {
          attempt,
          delay: Math.round(wait),
        });
        await sleep(clock, wait, { background: !mayBeReplaced });
      }
    }
  }

  /** Closes the store, if it was opened here. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#closeStore();
  }

  async #closeStore(): Promise<void> {
    FRAGILE.delete(this);
    this.#fileCheck?.cancel();
    const opened = this.#opened;
    this.#opened = undefined;
    // If it is still opening, it is closed afterwards.
    const closing = opened?.then((kv) => kv.close(), () => {});
    if (closing !== undefined) await this.#within(this.#options.timeout, closing).catch(() => {});
  }

  async #openWhole(): Promise<DenoKvStore> {
    const { identify } = this.#options;
    if (identify === undefined) return await this.#open();
    await this.#closeIfReplaced();
    const store = await this.#open();
    const identities = FRAGILE.get(this) ?? await identify();
    if (!this.#closed && !FRAGILE.has(this)) {
      FRAGILE.set(this, identities);
      this.#checkFilesLater();
    }
    return store;
  }

  #checkFilesLater(): void {
    this.#fileCheck?.cancel();
    this.#fileCheck = this.#options.system.clock.after(FILE_CHECK, async () => {
      // The next operation reports a folder that cannot be read.
      await this.#closeIfReplaced().catch(() => {});
      if (FRAGILE.has(this)) this.#checkFilesLater();
    }, { routine: true });
  }

  /**
   * Processes that have different files for one database do not see each other's writes, and may damage it. While a deleted file
   * is only missing, all processes still share it.
   */
  async #closeIfReplaced(): Promise<void> {
    const { identify, address, log } = this.#options;
    const opened = FRAGILE.get(this);
    if (opened === undefined) return;
    const isReplaced = (await identify!()).some((identity, at) =>
      identity !== undefined && identity !== opened[at]
    );
    if (!isReplaced || FRAGILE.get(this) !== opened) return;
    log.warn("a file of the registry has been replaced; opening the registry again", { address });
    const stale = [...FRAGILE].filter(([, identities]) => String(identities) === String(opened));
    await Promise.all(stale.map(([access]) => access.#closeStore()));
  }

  #open(): Promise<DenoKvStore> {
    const { store, open } = this.#options;
    if (store !== undefined) return Promise.resolve(store);
    if (this.#closed || open === undefined) {
      return Promise.reject(
        new MuonError("failed_precondition", "The denokv registry is closed", { id: "muon.registry" }),
      );
    }
    if (this.#opened === undefined) {
      const opened = this.#opened = open();
      opened.catch(() => {
        if (this.#opened === opened) this.#opened = undefined;
      });
    }
    return this.#opened;
  }

  #within<T>(ms: number, work: Promise<T>, onTimeout?: () => void): Promise<T> {
    return rejectAfter(this.#options.system.clock, Math.max(0, ms), work, () => {
      onTimeout?.();
      const why = "another process may hold it locked, or it cannot be reached";
      return this.#error("unavailable", `has not answered within ${this.#options.timeout} ms: ${why}`);
    });
  }

  /** Sources: SQLite's {@link https://www.sqlite.org/rescode.html | result codes}, and denokv, which hands them on. */
  #explain(what: string, cause: unknown): MuonError {
    if (cause instanceof MuonError) return cause;
    const { address, timeout } = this.#options;
    // The npm package appends a backtrace of its machine code.
    let message = messageOf(cause).split("\n", 1)[0]!;
    // Node's fetch has the reason in the cause.
    if (isError(cause) && isError(cause.cause)) message += `: ${cause.cause.message}`;
    if (isLocked(cause)) {
      return this.#error(
        "unavailable",
        `cannot ${what}: another process has had it locked for ${timeout} ms (${message})`,
        cause,
      );
    }
    if (/not a database|malformed|corrupt|no such (table|column)|table \w+ already exists/i.test(message)) {
      return this.#error(
        "failed_precondition",
        `is damaged, or is no file of Deno KV (${message}): stop the processes that use it, remove "${address}" and, ` +
          `if they are there, "${address}-wal" and "${address}-shm", and start the processes again: each makes itself known anew`,
        cause,
      );
    }
    if (/unable to open database file/i.test(message)) {
      return this.#error(
        "failed_precondition",
        `cannot be opened (${message}): its directory must exist and be this user's to write to; give another with --registry_address`,
        cause,
      );
    }
    if (/read-?only/i.test(message)) {
      return this.#error(
        "failed_precondition",
        `cannot ${what} (${message}): this user may only read it`,
        cause,
      );
    }
    return this.#error("unavailable", `cannot ${what}: ${message}`, cause);
  }

  #error(status: Status, what: string, cause?: unknown): MuonError {
    return new MuonError(status, `The denokv registry's store "${this.#options.address}" ${what}`, {
      id: "muon.registry",
      cause,
    });
  }
}

/** SQLITE_BUSY and its kin: 5, 6, 261, 262, 517, 773. */
export function isLocked(error: unknown): boolean {
  return !(error instanceof MuonError) &&
    /database( table| schema)? is (locked|busy)|Error code (5|6|261|262|517|773)\b/i.test(messageOf(error));
}
