/**
 * Opens a connection to one address, with its own time limit. Calls wait for the connection, but the end of a call does
 * not cancel connecting.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Clock, Timer } from "../../base/system/clock.ts";
import type { Connection } from "../../transport/transport.ts";

/** Time after which connecting fails, in ms. Linux waits about as long for a TCP connection. */
export const CONNECT_TIME_LIMIT = 120_000;
/** Interval at which a new connection attempt starts in parallel to the first attempt, in ms. */
export const CONNECT_RETRY_INTERVAL = 4_000;
/**
 * Interval at which a {@link Connect} checks its time limits, in ms. Call {@link Connect.want} at least this often
 * while a call waits.
 */
export const CONNECT_TICK = 500;
/**
 * Number of checks without a call of {@link Connect.want} after which connecting is aborted, unless the option
 * `lingers` is set.
 */
const MAX_UNWANTED_TICKS = 3;

/**
 * Time within which a host must accept a bare TCP connection to count as alive, in ms. It is shorter than
 * {@link CONNECT_TICK}, so a call that starts the probe has the result at its next check.
 */
const HOST_PROBE_TIMEOUT = 400;

/** Options of a {@link Connect}. */
export interface ConnectOptions {
  /** The clock. */
  readonly clock: Clock;
  /**
   * Whether connecting continues until its time limit even if no call waits. Otherwise it is aborted about a second
   * after the last call of {@link Connect.want}, because no runtime lets a process exit while it is connecting.
   */
  readonly lingers: boolean;
  /** Returns whether another connection attempt may start now. */
  readonly repeats: () => boolean;
  /** Probes the host: opens a bare TCP connection to the address, and closes it. @default {the host cannot be probed} */
  readonly knock?: ((signal: AbortSignal) => Promise<void>) | undefined;
}

/**
 * Opens a connection, and starts a fresh attempt every few seconds. An attempt can hang forever, for example if the
 * host has been replaced, and the kernel waits longer and longer between its retries to a silent host.
 *
 * Each fresh attempt replaces the previous one, except for the first attempt. The first keeps running, because a slow
 * node may need the whole time limit. Only a failure of the first attempt fails the connection.
 */
export class Connect {
  /** The connection of the attempt that succeeds first. */
  readonly connection: Promise<Connection>;
  readonly #dial: (signal: AbortSignal) => Promise<Connection>;
  readonly #options: ConnectOptions;
  readonly #result = Promise.withResolvers<Connection>();
  readonly #attemptControllers = new Set<AbortController>();
  #latestAttempt: AbortController | undefined;
  #timer: Timer;
  /**
   * Number of checks so far. Time is measured in checks, so that time during which this process was blocked does not
   * count.
   */
  #tickCount = 0;
  #lastWantedTick = 0;
  #isOver = false;
  /**
   * Time until which the host counts as alive, in ms on the monotonic clock. It is `undefined` until the first call of
   * {@link Connect.mayBeBusy}.
   */
  #hostAliveUntil: number | undefined;

  /** @param dial Makes one connection attempt. */
  constructor(dial: (signal: AbortSignal) => Promise<Connection>, options: ConnectOptions) {
    this.#dial = dial;
    this.#options = options;
    this.connection = this.#result.promise;
    // The waiting calls report a failure. If none is left, the failure must not count as an unhandled rejection.
    this.connection.catch(() => {});
    this.#timer = options.clock.after(CONNECT_TICK, () => this.#tick());
    this.#startAttempt((error) => this.abort(error));
  }

  /** Whether connecting has succeeded or failed. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Records that a call still waits for the connection. */
  want(): void {
    this.#lastWantedTick = this.#tickCount;
  }

  /**
   * Whether connecting may be slow only because the node is busy. The first call starts a probe of whether the host
   * accepts TCP connections.
   */
  mayBeBusy(): boolean {
    const { clock, knock } = this.#options;
    if (knock === undefined) return false;
    if (this.#hostAliveUntil === undefined) {
      this.#hostAliveUntil = clock.now() + HOST_PROBE_TIMEOUT;
      const controller = new AbortController();
      this.#attemptControllers.add(controller);
      knock(controller.signal).then(() => this.#hostAliveUntil = Infinity, () => {});
    }
    return clock.now() < this.#hostAliveUntil;
  }

  /** Stops connecting and rejects with an error, unless connecting has already succeeded or failed. */
  abort(error: unknown): void {
    this.#result.reject(error);
    this.#end();
  }

  #startAttempt(onFailure: (error: unknown) => void): AbortController {
    const controller = new AbortController();
    this.#attemptControllers.add(controller);
    this.#dial(controller.signal).then(async (connection) => {
      if (this.#isOver) return await connection[Symbol.asyncDispose]();
      this.#attemptControllers.delete(controller);
      this.#result.resolve(connection);
      this.#end();
    }).catch(onFailure);
    return controller;
  }

  #tick(): void {
    const { clock, lingers, repeats } = this.#options;
    const elapsedMs = ++this.#tickCount * CONNECT_TICK;
    if (
      elapsedMs >= CONNECT_TIME_LIMIT ||
      (!lingers && this.#tickCount - this.#lastWantedTick >= MAX_UNWANTED_TICKS)
    ) {
      return this.abort(noConnectionWithin(elapsedMs));
    }
    this.#timer = clock.after(CONNECT_TICK, () => this.#tick());
    if (elapsedMs % CONNECT_RETRY_INTERVAL !== 0 || !repeats()) return;
    if (this.#latestAttempt !== undefined) this.#attemptControllers.delete(this.#latestAttempt);
    this.#latestAttempt?.abort();
    this.#latestAttempt = this.#startAttempt(() => {});
  }

  #end(): void {
    this.#isOver = true;
    this.#timer.cancel();
    for (const attempt of this.#attemptControllers) attempt.abort();
    this.#attemptControllers.clear();
  }
}

/** Returns the error for a call that has waited `ms` milliseconds without getting a connection. */
export function noConnectionWithin(ms: number): MuonError {
  return new MuonError("unavailable", `No connection within ${ms} ms`, {
    id: "muon.client",
    notProcessed: true,
  });
}
