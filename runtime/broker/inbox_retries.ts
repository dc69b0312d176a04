/**
 * Retries of handlers that failed because they published to their own inbox while it was full.
 *
 * After the usual back-off, such a retry would meet the same backlog, or the events of the other retries, and use up its
 * attempts. So they run one at a time, each when the backlog is gone.
 *
 * @module
 */

import { MuonError } from "../model/errors.ts";
import type { Clock, Timer } from "../system/clock.ts";

/** How long the next retry waits at most, in ms. Other publishers may keep the inbox busy, and a handler may hang. */
const PATIENCE = 5_000;

/** Whether an error says that a subscriber had no room for an event. */
export function isFullInbox(error: unknown): boolean {
  return error instanceof MuonError && error.status === "resource_exhausted" && error.id === "muon.broker";
}

/** The retries that are due and wait for room. */
export class CrowdedRetries<T> {
  /** The retries, oldest first. */
  readonly entries: T[] = [];
  readonly #clock: Clock;
  readonly #deliver: (entry: T) => void;
  #running: T | undefined;
  #timer: Timer | undefined;

  constructor(clock: Clock, deliver: (entry: T) => void) {
    this.#clock = clock;
    this.#deliver = deliver;
  }

  /** Call it when a delivery has ended. */
  ended(entry: T): void {
    if (entry === this.#running) this.#running = undefined;
  }

  /** Delivers the next retry if it is its turn. */
  next({ hasBacklog }: { readonly hasBacklog: boolean }): void {
    if (!hasBacklog && this.#running === undefined) return this.#release();
    this.#timer ??= this.#clock.after(PATIENCE, () => this.#release(), { background: false });
  }

  /** Removes and returns all retries. */
  take(): T[] {
    this.#timer?.cancel();
    this.#timer = undefined;
    return this.entries.splice(0);
  }

  #release(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#running = this.entries.shift();
    if (this.#running !== undefined) this.#deliver(this.#running);
  }
}
