/**
 * Runs the statements of an outbox on the program's pool, which may be busy, or have connections that no longer respond.
 *
 * Each statement borrows its own connection, so that even a pool of one connection still serves the program while the
 * broker is slow. Both the wait for the connection and the statement have a timeout. A busy pool responds late, whereas
 * a dead connection never responds. So late responses extend the timeouts, and the leases too. Under peak load,
 * statements that follow each other immediately share a connection, so that they wait only once.
 *
 * @module
 */

import {
  afterSilence,
  type SilenceOptions,
  TRANSFER_CHECK_INTERVAL,
} from "../../../runtime/base/system/silence.ts";
import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";

/** The timeout of a statement in a pool that has free connections, in ms. */
const BASE_TIMEOUT = 5_000;
/** The upper limit of any timeout, in ms. */
const MAX_TIMEOUT = 600_000;
/**
 * After this many timeouts in a row, the timeout for that kind of statement doubles, because the statement may just be
 * slow. Until then the timeout stays short, because a failover leaves many dead connections.
 */
const TIMEOUTS_TO_DOUBLE = 5;

/** The pool counts as busy if the wait for a connection takes at least this long, in ms. */
const BUSY_WAIT_THRESHOLD = 200;
/**
 * How a connection is reused in a busy pool. `pause` is how long an idle connection is held for the next statement, in
 * ms. `share` limits the total time of reuse, as a fraction of the time spent waiting for the connection.
 */
const CONNECTION_REUSE = { pause: 10, share: 0.1 };

/** A connection that was borrowed from a pool. */
export interface BorrowedConnection<On> {
  /** The connection on which statements run. */
  readonly on: On;
  /** Whether `on` is the pool itself, so that each statement waits for a connection. @default {false} */
  readonly isPool?: boolean;
  /**
   * Gives the connection back. It is called once. `silent` means that a statement is still running without a response,
   * so the connection must not be used again.
   */
  end(outcome: "done" | "failed" | "silent"): void;
}

/** A borrowed connection, and the time until which further statements may reuse it, on the monotonic clock. */
interface HeldConnection<On> {
  readonly borrowed: BorrowedConnection<On>;
  readonly reusableUntil: number;
}

/** Whether an error says that the pool or the database has not responded in time. */
export function isTimeoutError(error: unknown): boolean {
  return error instanceof MuonError && error.status === "deadline_exceeded";
}

/**
 * Runs the outbox's statements on the program's pool, with adaptive timeouts. On a virtual clock there are no timeouts,
 * because a real database cannot keep up with that clock.
 */
export class BorrowedPool<On> {
  readonly #clock: Clock;
  readonly #borrowConnection: () => Promise<BorrowedConnection<On>>;
  /** The number of timeouts for each kind of statement. A quick response resets the count of its kind. */
  readonly #timeoutCountsByKind = new Map<string, number>();
  #recentLatency = 0;
  #lastResponseAt = -Infinity;
  /** The connection of the last statement, while it is held for the next statement. */
  #idleConnection: (HeldConnection<On> & { readonly timer: Timer }) | undefined;

  constructor(clock: Clock, borrowConnection: () => Promise<BorrowedConnection<On>>) {
    this.#clock = clock;
    this.#borrowConnection = borrowConnection;
  }

  /** How long recent statements took, including their wait for a connection, in ms. */
  get wait(): number {
    return this.#recentLatency;
  }

  /** When the database last responded, on the monotonic clock. */
  get lastResponseAt(): number {
    return this.#lastResponseAt;
  }

  /** Records that the database has just responded, for example within a transaction of the program. */
  answered(): void {
    this.#lastResponseAt = this.#clock.now();
  }

  /**
   * Runs statements on one connection.
   *
   * @param kind A label that is the same for statements of similar cost. Each kind has its own timeout.
   * @throws {MuonError} `deadline_exceeded`, if no connection or no response arrives in time.
   */
  async use<T>(kind: string, work: (on: On) => Promise<T>): Promise<T> {
    const startedAt = this.#clock.now();
    const timeoutCount = this.#timeoutCountsByKind.get(kind) ?? 0;
    const timeout = Math.min(
      MAX_TIMEOUT,
      BASE_TIMEOUT * 2 ** Math.floor(timeoutCount / TIMEOUTS_TO_DOUBLE) + 3 * this.#recentLatency,
    );
    const reusedConnection = this.#idleConnection;
    reusedConnection?.timer.cancel();
    this.#idleConnection = undefined;
    const heldConnection = reusedConnection ?? await this.#borrowWithTimeout(timeout);
    let outcome: "failed" | "silent" = "failed";
    try {
      const pendingWork = work(heldConnection.borrowed.on);
      pendingWork.then(
        () => reusedConnection === undefined ? this.#recordLatency(startedAt) : this.answered(),
        () => {},
      );
      const result = await this.#withTimeout(pendingWork, {
        timeout,
        hasReceived: () => false,
        onTimeout: () => {
          outcome = "silent";
          this.#timeoutCountsByKind.set(kind, timeoutCount + 1);
          return "gets no answer from the database";
        },
      });
      if (this.#clock.now() - startedAt < BASE_TIMEOUT) this.#timeoutCountsByKind.delete(kind);
      this.#giveBackConnection(heldConnection);
      return result;
    } catch (error) {
      heldConnection.borrowed.end(outcome);
      throw error;
    }
  }

  /**
   * Borrows a connection. The wait continues beyond the timeout for as long as the database responds to other
   * statements, because a new attempt would only lose the position in the pool's queue.
   */
  async #borrowWithTimeout(timeout: number): Promise<HeldConnection<On>> {
    const startedAt = this.#clock.now();
    const pendingBorrow = this.#borrowConnection();
    const borrowedConnection = await this.#withTimeout(pendingBorrow, {
      timeout,
      hasReceived: () =>
        this.#clock.now() - this.#lastResponseAt <= TRANSFER_CHECK_INTERVAL &&
        this.#clock.now() - startedAt < MAX_TIMEOUT,
      onTimeout: () => {
        pendingBorrow.then(
          (lateConnection) => (this.#recordLatency(startedAt), lateConnection.end("done")),
          () => {},
        );
        return "gets no connection from the pool";
      },
    });
    const now = this.#clock.now();
    const isBusy = now - startedAt >= BUSY_WAIT_THRESHOLD && !this.#clock.virtual &&
      !borrowedConnection.isPool;
    return {
      borrowed: borrowedConnection,
      reusableUntil: isBusy ? now + CONNECTION_REUSE.share * (now - startedAt) : -Infinity,
    };
  }

  #giveBackConnection({ borrowed, reusableUntil }: HeldConnection<On>): void {
    if (this.#idleConnection !== undefined || this.#clock.now() >= reusableUntil) return borrowed.end("done");
    const release = (): void => {
      this.#idleConnection = undefined;
      borrowed.end("done");
    };
    // The timer must keep the process alive, because a closing pool waits for this connection to be returned.
    this.#idleConnection = {
      borrowed,
      reusableUntil,
      timer: this.#clock.after(CONNECTION_REUSE.pause, release, { background: false }),
    };
  }

  #recordLatency(startedAt: number): void {
    if (this.#clock.virtual) return;
    this.answered();
    this.#recentLatency = Math.max(this.#lastResponseAt - startedAt, this.#recentLatency / 2);
  }

  /**
   * Waits for `work`, with a timeout. `onTimeout` is called when the timeout expires, and returns the part of the error
   * message that says what is missing.
   */
  #withTimeout<T>(
    work: Promise<T>,
    { onTimeout, ...silence }: SilenceOptions & { onTimeout(): string },
  ): Promise<T> {
    if (this.#clock.virtual) return work;
    return new Promise((resolve, reject) => {
      // This timer does not count the time in which the process is frozen.
      const timer = afterSilence(this.#clock, silence, () => {
        const detail = `The outbox ${onTimeout()} within ${Math.round(silence.timeout / 1_000)} s`;
        reject(new MuonError("deadline_exceeded", detail, { id: "muon.outbox" }));
      });
      void work.then(resolve, reject).finally(() => timer.cancel());
    });
  }
}
