/**
 * The readiness check of an outbox in a database server.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import { type Clock, waitAtMost } from "../../../runtime/base/system/clock.ts";
import { type BorrowedPool, isTimeoutError } from "./borrowed_pool.ts";

/** How long a check waits for its statement before it considers that the pool may just be busy, in ms. */
const CHECK_WAIT_TIME = 300;
/**
 * The maximum age of the database's last response for the database to count as responsive, in ms. Twice the pool's
 * current wait is added. Even an idle relay polls more often than this.
 */
const MAX_RESPONSE_AGE = 2_500;

/** Returns the error which says that the outbox is not writable. A timeout error is returned unchanged. */
export function notWritableError(cause: unknown): unknown {
  if (isTimeoutError(cause)) return cause;
  const detail = `The outbox cannot be written: ${MuonError.from(cause).detail}`;
  return new MuonError("unavailable", detail, { id: "muon.outbox", cause });
}

/**
 * Checks that the outbox can be written. Under peak load, the check waits for a connection like any other caller, on
 * all nodes at once. That wait must not take the nodes out of service. So the last result stays valid while the
 * database responds to other statements.
 */
export class WriteCheck {
  readonly #pool: Pick<BorrowedPool<unknown>, "wait" | "lastResponseAt">;
  readonly #clock: Clock;
  readonly #write: () => Promise<unknown>;
  #runningCheck: Promise<void> | undefined;
  #hasPassed = false;

  /**
   * `write` must run an `INSERT` of no rows. That statement fails on a standby server, without the privilege to insert,
   * and without the table.
   */
  constructor(
    pool: Pick<BorrowedPool<unknown>, "wait" | "lastResponseAt">,
    { clock, write }: { readonly clock: Clock; readonly write: () => Promise<unknown> },
  ) {
    this.#pool = pool;
    this.#clock = clock;
    this.#write = write;
  }

  /** @throws {MuonError} `unavailable` or `deadline_exceeded`, if the outbox cannot be written. */
  async run(): Promise<void> {
    const runningCheck = this.#runningCheck ??= this.#tryWrite().finally(() =>
      this.#runningCheck = undefined
    );
    if (this.#hasPassed && !this.#clock.virtual) {
      await waitAtMost(this.#clock, CHECK_WAIT_TIME, runningCheck.catch(() => {}));
      if (
        this.#hasPassed &&
        this.#clock.now() - this.#pool.lastResponseAt < MAX_RESPONSE_AGE + 2 * this.#pool.wait
      ) return;
    }
    await runningCheck;
  }

  async #tryWrite(): Promise<void> {
    try {
      await this.#write();
      this.#hasPassed = true;
    } catch (error) {
      // Keep the last result after a timeout, which says nothing about the permission to write. If the database has
      // stopped responding, `run` detects that.
      if (!isTimeoutError(error)) this.#hasPassed = false;
      throw error;
    }
  }
}
