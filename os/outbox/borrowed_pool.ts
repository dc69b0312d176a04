/**
 * Runs the statements of an outbox on the program's pool, which may be busy, or have connections that no longer respond.
 *
 * Each statement borrows a connection of its own, so a pool of one connection still serves the program while the broker is
 * slow. Both the wait for the connection and the statement have a deadline. A busy pool answers late, and a dead connection
 * never does. So late answers extend the deadlines, and the leases, too.
 *
 * @module
 */

import { afterSilence } from "../../runtime/engine/silence.ts";
import { MuonError } from "../../runtime/model/errors.ts";
import type { Clock } from "../../runtime/system/clock.ts";

/** The deadline of a statement in a pool that has free connections, in ms. */
const SILENCE = 5_000;
/** The longest deadline, in ms. */
const LONGEST = 600_000;
/**
 * After so many timeouts in a row, the deadline of a kind of statement doubles, because that statement may just be slow.
 * Until then it stays short, because a failover leaves many dead connections.
 */
const TIMEOUTS_TO_DOUBLE = 5;

/** A connection that was taken from a pool. */
export interface Loan<On> {
  /** What statements run on. */
  readonly on: On;
  /** Returns the connection. Called once. `silent`: a statement still runs, so nobody may get the connection again. */
  end(how: "done" | "failed" | "silent"): void;
}

/** The program's pool. On a virtual clock it has no deadlines, as a real database cannot keep up with that clock. */
export class BorrowedPool<On> {
  readonly #clock: Clock;
  readonly #take: () => Promise<Loan<On>>;
  /** The timeouts of each kind of statement that are not made up for by quick answers. */
  readonly #timeouts = new Map<string, number>();
  #wait = 0;
  #lastAnswer = -Infinity;

  constructor(clock: Clock, take: () => Promise<Loan<On>>) {
    this.#clock = clock;
    this.#take = take;
  }

  /** How long the last statements took with their wait for a connection, in ms. */
  get wait(): number {
    return this.#wait;
  }

  /** When the database last answered, on the steady clock. */
  get lastAnswer(): number {
    return this.#lastAnswer;
  }

  /** Notes that the database has answered in a transaction of the program. */
  answered(): void {
    this.#lastAnswer = this.#clock.now();
  }

  /**
   * Runs statements on one connection.
   *
   * @param kind Any text that is the same for statements of a similar cost.
   * @throws {MuonError} `deadline_exceeded`, if there is no connection or no answer in time.
   */
  async use<T>(kind: string, work: (on: On) => Promise<T>): Promise<T> {
    const began = this.#clock.now();
    const timeouts = this.#timeouts.get(kind) ?? 0;
    const timeout = Math.min(
      LONGEST,
      SILENCE * 2 ** Math.floor(timeouts / TIMEOUTS_TO_DOUBLE) + 3 * this.#wait,
    );
    const taking = this.#take();
    const loan = await this.#within(timeout, taking, () => {
      taking.then((late) => (this.#took(began), late.end("done")), () => {});
      return "gets no connection from the pool";
    });
    let how: Parameters<Loan<On>["end"]>[0] = "failed";
    try {
      const working = work(loan.on);
      working.then(() => this.#took(began), () => {});
      const result = await this.#within(timeout, working, () => {
        how = "silent";
        this.#timeouts.set(kind, timeouts + 1);
        return "gets no answer from the database";
      });
      if (this.#clock.now() - began < SILENCE) this.#timeouts.delete(kind);
      how = "done";
      return result;
    } finally {
      loan.end(how);
    }
  }

  #took(began: number): void {
    if (this.#clock.virtual) return;
    this.answered();
    this.#wait = Math.max(this.#lastAnswer - began, this.#wait / 2);
  }

  /** @param giveUp Called at the deadline. It returns the end of the error's sentence. */
  #within<T>(timeout: number, work: Promise<T>, giveUp: () => string): Promise<T> {
    if (this.#clock.virtual) return work;
    return new Promise((resolve, reject) => {
      // This timer does not count the time in which the process is frozen.
      const timer = afterSilence(this.#clock, { timeout, hasReceived: () => false }, () => {
        const detail = `The outbox ${giveUp()} within ${Math.round(timeout / 1_000)} s`;
        reject(new MuonError("deadline_exceeded", detail, { id: "muon.outbox" }));
      });
      void work.then(resolve, reject).finally(() => timer.cancel());
    });
  }
}
