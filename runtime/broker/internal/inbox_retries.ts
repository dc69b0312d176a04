/**
 * Retries of handlers that failed because they published to their own inbox while it was full.
 *
 * After the usual back-off, such a retry would find the inbox still full, either with the same backlog or with the
 * events of the other retries, and would use up its attempts. So these retries run one at a time, and each waits until
 * the backlog is gone.
 *
 * @module
 */

import { MuonError } from "../../base/model/errors.ts";
import type { Clock, Timer } from "../../base/system/clock.ts";

/**
 * Maximum wait before the next retry is delivered anyway, in ms. The limit is needed because other publishers may keep
 * the inbox busy, and a handler may hang.
 */
const MAX_RETRY_WAIT = 5_000;

/** Whether an error says that a subscriber's inbox was too full to accept an event. */
export function isFullInbox(error: unknown): boolean {
  return error instanceof MuonError && error.status === "resource_exhausted" && error.id === "muon.broker";
}

/** The retries that are due, but wait until the inbox has no backlog. */
export class CrowdedRetries<T> {
  /** The retries, oldest first. */
  readonly entries: T[] = [];
  readonly #clock: Clock;
  readonly #deliver: (entry: T) => void;
  #runningEntry: T | undefined;
  #timer: Timer | undefined;

  constructor(clock: Clock, deliver: (entry: T) => void) {
    this.#clock = clock;
    this.#deliver = deliver;
  }

  /** Call this method when the delivery of an entry has ended. */
  ended(entry: T): void {
    if (entry === this.#runningEntry) this.#runningEntry = undefined;
  }

  /**
   * Delivers the next retry if the inbox has no backlog and no other retry is running. Otherwise starts a timer that
   * delivers the retry after the maximum wait.
   */
  next({ hasBacklog }: { readonly hasBacklog: boolean }): void {
    if (!hasBacklog && this.#runningEntry === undefined) return this.#deliverNext();
    this.#timer ??= this.#clock.after(MAX_RETRY_WAIT, () => this.#deliverNext(), { background: false });
  }

  /** Removes and returns all retries. */
  take(): T[] {
    this.#timer?.cancel();
    this.#timer = undefined;
    return this.entries.splice(0);
  }

  #deliverNext(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#runningEntry = this.entries.shift();
    if (this.#runningEntry !== undefined) this.#deliver(this.#runningEntry);
  }
}
