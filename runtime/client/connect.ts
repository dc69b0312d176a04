/**
 * A connect to one address, with its own time limit. Calls wait for it, but they do not own it.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { Clock, Timer } from "../system/clock.ts";
import type { Connection } from "../transport/transport.ts";

/** Time after which a connect fails, in ms. Linux gives a connect about as long. */
export const CONNECT_LIMIT = 120_000;
/** Time after which a further attempt begins beside the first one, in ms. */
export const CONNECT_AGAIN = 4_000;
/** Time between two checks of a connect, in ms. Call {@link Connect.want} at least this often while a call waits. */
export const CONNECT_TICK = 500;
/** Number of checks without a call of {@link Connect.want} after which a connect that must not linger ends. */
const UNWANTED = 3;

/** Time that a host has to accept a bare connection, in ms. A call that has asked has the result at its next check. */
const KNOCK_TIME = 400;

/** Options of a {@link Connect}. */
export interface ConnectOptions {
  /** The clock. */
  readonly clock: Clock;
  /**
   * Whether the connect goes on until its time limit. If not, it ends about a second after it was last wanted: no runtime
   * lets a process exit during a connect.
   */
  readonly lingers: boolean;
  /** Whether a further attempt may begin now. */
  readonly repeats: () => boolean;
  /** Opens a bare TCP connection to the address, and closes it. @default {that is not possible} */
  readonly knock?: ((signal: AbortSignal) => Promise<void>) | undefined;
}

/**
 * Opens a connection. An attempt can hang for good, as at a host that has been replaced, and the kernel waits longer and
 * longer for a host that is silent. So every few seconds a fresh attempt replaces the one before it. Only the first
 * attempt stays, because a node that is slow to answer may need all of the time, and only its failure counts.
 */
export class Connect {
  /** The connection of the attempt that succeeds first. */
  readonly connection: Promise<Connection>;
  readonly #dial: (signal: AbortSignal) => Promise<Connection>;
  readonly #options: ConnectOptions;
  readonly #result = Promise.withResolvers<Connection>();
  readonly #attempts = new Set<AbortController>();
  #latest: AbortController | undefined;
  #timer: Timer;
  /** Time is counted in checks, so that the time in which this process was blocked does not count. */
  #ticks = 0;
  #wantedAt = 0;
  #isOver = false;
  /** Until when the host counts as alive, in ms on the steady clock; `undefined` until somebody asks. */
  #aliveUntil: number | undefined;

  /** @param dial Makes one attempt. */
  constructor(dial: (signal: AbortSignal) => Promise<Connection>, options: ConnectOptions) {
    this.#dial = dial;
    this.#options = options;
    this.connection = this.#result.promise;
    // The waiting calls report a failure. If none is left, the failure must not count as an unhandled rejection.
    this.connection.catch(() => {});
    this.#timer = options.clock.after(CONNECT_TICK, () => this.#tick());
    this.#attempt((error) => this.abort(error));
  }

  /** Whether the connect has succeeded or failed. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Says that the connection is still wanted. */
  want(): void {
    this.#wantedAt = this.#ticks;
  }

  /** Whether the connect may wait only for a busy node. The first question checks if the host accepts connections. */
  mayBeBusy(): boolean {
    const { clock, knock } = this.#options;
    if (knock === undefined) return false;
    if (this.#aliveUntil === undefined) {
      this.#aliveUntil = clock.now() + KNOCK_TIME;
      const controller = new AbortController();
      this.#attempts.add(controller);
      knock(controller.signal).then(() => this.#aliveUntil = Infinity, () => {});
    }
    return clock.now() < this.#aliveUntil;
  }

  /** Ends the connect with an error, unless it is over. */
  abort(error: unknown): void {
    this.#result.reject(error);
    this.#end();
  }

  #attempt(failed: (error: unknown) => void): AbortController {
    const controller = new AbortController();
    this.#attempts.add(controller);
    this.#dial(controller.signal).then(async (connection) => {
      if (this.#isOver) return await connection[Symbol.asyncDispose]();
      this.#attempts.delete(controller);
      this.#result.resolve(connection);
      this.#end();
    }).catch(failed);
    return controller;
  }

  #tick(): void {
    const { clock, lingers, repeats } = this.#options;
    const elapsed = ++this.#ticks * CONNECT_TICK;
    if (elapsed >= CONNECT_LIMIT || (!lingers && this.#ticks - this.#wantedAt >= UNWANTED)) {
      return this.abort(noConnectionWithin(elapsed));
    }
    this.#timer = clock.after(CONNECT_TICK, () => this.#tick());
    if (elapsed % CONNECT_AGAIN !== 0 || !repeats()) return;
    if (this.#latest !== undefined) this.#attempts.delete(this.#latest);
    this.#latest?.abort();
    this.#latest = this.#attempt(() => {});
  }

  #end(): void {
    this.#isOver = true;
    this.#timer.cancel();
    for (const attempt of this.#attempts) attempt.abort();
    this.#attempts.clear();
  }
}

/** Returns the error of a call that has waited this many ms for a connection in vain. */
export function noConnectionWithin(ms: number): MuonError {
  return new MuonError("unavailable", `No connection within ${ms} ms`, {
    id: "muon.client",
    notProcessed: true,
  });
}
