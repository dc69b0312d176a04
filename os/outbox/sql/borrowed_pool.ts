/**
 * Runs the statements of an outbox on the program's pool, which may be busy, or have connections that no longer respond.
 *
 * Each statement borrows a connection of its own, so a pool of one connection still serves the program while the broker is
 * slow. Both the wait for the connection and the statement have a deadline. A busy pool answers late, and a dead connection
 * never does. So late answers extend the deadlines, and the leases, too. At a peak, statements that follow each other at
 * once share a connection, so that they wait only once.
 *
 * @module
 */

import { afterSilence, LOOK, type SilenceOptions } from "../../../runtime/engine_support/silence.ts";
import { MuonError } from "../../../runtime/model/errors.ts";
import type { Clock, Timer } from "../../../runtime/system/clock.ts";

/** The deadline of a statement in a pool that has free connections, in ms. */
const SILENCE = 5_000;
/** The longest deadline, in ms. */
const LONGEST = 600_000;
/**
 * After so many timeouts in a row, the deadline of a kind of statement doubles, because that statement may just be slow.
 * Until then it stays short, because a failover leaves many dead connections.
 */
const TIMEOUTS_TO_DOUBLE = 5;

/** From this wait on, the pool counts as busy, in ms. */
const BUSY = 200;
/** In a busy pool: how long a connection waits for the next statement in ms, and for which share of the wait it is kept. */
const KEEP = { pause: 10, share: 0.1 };

/** A connection that was taken from a pool. */
export interface Loan<On> {
  /** What statements run on. */
  readonly on: On;
  /** Whether `on` is the pool itself, so that each statement waits for a connection. @default {false} */
  readonly isPool?: boolean;
  /** Returns the connection. Called once. `silent`: a statement still runs, so nobody may get the connection again. */
  end(how: "done" | "failed" | "silent"): void;
}

/** A loan, and until when further statements may use it, on the steady clock. */
interface Held<On> {
  readonly loan: Loan<On>;
  readonly until: number;
}

/** Whether an error says that the pool or the database has not answered in time. */
export function isLate(error: unknown): boolean {
  return error instanceof MuonError && error.status === "deadline_exceeded";
}

/** The program's pool. On a virtual clock it has no deadlines, as a real database cannot keep up with that clock. */
export class BorrowedPool<On> {
  readonly #clock: Clock;
  readonly #take: () => Promise<Loan<On>>;
  /** The timeouts of each kind of statement that are not made up for by quick answers. */
  readonly #timeouts = new Map<string, number>();
  #wait = 0;
  #lastAnswer = -Infinity;
  /** The connection of the last statement, while it waits for the next. */
  #kept: (Held<On> & { readonly timer: Timer }) | undefined;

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
    const kept = this.#kept;
    kept?.timer.cancel();
    this.#kept = undefined;
    const held = kept ?? await this.#borrow(timeout);
    let how: "failed" | "silent" = "failed";
    try {
      const working = work(held.loan.on);
      working.then(() => kept === undefined ? this.#took(began) : this.answered(), () => {});
      const result = await this.#within(working, {
        timeout,
        hasReceived: () => false,
        giveUp: () => {
          how = "silent";
          this.#timeouts.set(kind, timeouts + 1);
          return "gets no answer from the database";
        },
      });
      if (this.#clock.now() - began < SILENCE) this.#timeouts.delete(kind);
      this.#giveBack(held);
      return result;
    } catch (error) {
      held.loan.end(how);
      throw error;
    }
  }

  /** Waits for a connection for as long as the database answers others. Giving up would only lose the place in the queue. */
  async #borrow(timeout: number): Promise<Held<On>> {
    const began = this.#clock.now();
    const taking = this.#take();
    const loan = await this.#within(taking, {
      timeout,
      hasReceived: () => this.#clock.now() - this.#lastAnswer <= LOOK && this.#clock.now() - began < LONGEST,
      giveUp: () => {
        taking.then((late) => (this.#took(began), late.end("done")), () => {});
        return "gets no connection from the pool";
      },
    });
    const now = this.#clock.now();
    const isBusy = now - began >= BUSY && !this.#clock.virtual && !loan.isPool;
    return { loan, until: isBusy ? now + KEEP.share * (now - began) : -Infinity };
  }

  #giveBack({ loan, until }: Held<On>): void {
    if (this.#kept !== undefined || this.#clock.now() >= until) return loan.end("done");
    const release = (): void => {
      this.#kept = undefined;
      loan.end("done");
    };
    // A pool that closes waits for the connection.
    this.#kept = { loan, until, timer: this.#clock.after(KEEP.pause, release, { background: false }) };
  }

  #took(began: number): void {
    if (this.#clock.virtual) return;
    this.answered();
    this.#wait = Math.max(this.#lastAnswer - began, this.#wait / 2);
  }

  /** `giveUp` is called at the deadline, and returns the end of the error's sentence. */
  #within<T>(work: Promise<T>, { giveUp, ...silence }: SilenceOptions & { giveUp(): string }): Promise<T> {
    if (this.#clock.virtual) return work;
    return new Promise((resolve, reject) => {
      // This timer does not count the time in which the process is frozen.
      const timer = afterSilence(this.#clock, silence, () => {
        const detail = `The outbox ${giveUp()} within ${Math.round(silence.timeout / 1_000)} s`;
        reject(new MuonError("deadline_exceeded", detail, { id: "muon.outbox" }));
      });
      void work.then(resolve, reject).finally(() => timer.cancel());
    });
  }
}
