/**
 * The readiness check of an outbox on a server.
 *
 * @module
 */

import { MuonError } from "../../../runtime/model/errors.ts";
import { type Clock, waitAtMost } from "../../../runtime/system/clock.ts";
import { type BorrowedPool, isLate } from "./borrowed_pool.ts";

/** How long a check waits for its statement before it asks whether the pool is just busy, in ms. */
const PATIENCE = 300;
/** How old the database's last answer may be in a pool without a wait, in ms. An idle relay polls more often. */
const RECENT = 2_500;

/** Returns the error for an outbox to which a transaction could add no event. */
export function notWritable(cause: unknown): unknown {
  if (isLate(cause)) return cause;
  const detail = `The outbox cannot be written: ${MuonError.from(cause).detail}`;
  return new MuonError("unavailable", detail, { id: "muon.outbox", cause });
}

/**
 * Checks that the outbox can be written. At a peak, the check waits for a connection like every caller, on all nodes at
 * once. That must not take the nodes out of service. So while the database answers others, the last result counts.
 */
export class WriteCheck {
  readonly #pool: Pick<BorrowedPool<unknown>, "wait" | "lastAnswer">;
  readonly #clock: Clock;
  readonly #write: () => Promise<unknown>;
  #running: Promise<void> | undefined;
  #hasPassed = false;

  /** `write` runs an `INSERT` of no row. It fails on a standby, without the privilege, and without the table. */
  constructor(
    pool: Pick<BorrowedPool<unknown>, "wait" | "lastAnswer">,
    { clock, write }: { readonly clock: Clock; readonly write: () => Promise<unknown> },
  ) {
    this.#pool = pool;
    this.#clock = clock;
    this.#write = write;
  }

  /** @throws {MuonError} `unavailable` or `deadline_exceeded`, if the outbox cannot be written. */
  async run(): Promise<void> {
    const running = this.#running ??= this.#ask().finally(() => this.#running = undefined);
    if (this.#hasPassed && !this.#clock.virtual) {
      await waitAtMost(this.#clock, PATIENCE, running.catch(() => {}));
      if (this.#hasPassed && this.#clock.now() - this.#pool.lastAnswer < RECENT + 2 * this.#pool.wait) return;
    }
    await running;
  }

  async #ask(): Promise<void> {
    try {
      await this.#write();
      this.#hasPassed = true;
    } catch (error) {
      // A late answer says nothing about the right to write. If the database is silent, `run` notices that.
      if (!isLate(error)) this.#hasPassed = false;
      throw error;
    }
  }
}
