/**
 * Deletes the old records of the outbox's method `first`, concurrently with the relay. In a large table the deletion
 * takes long, and events must not wait for it.
 *
 * @module
 */

import { HANDLED_RETENTION } from "../../../runtime/broker/rules.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import type { Logger } from "../../../runtime/base/log/log.ts";
import type { RelaySource } from "../outbox_store.ts";

/** How often old ids are deleted, in ms. */
const CLEAN_UP_INTERVAL = 3_600_000;

/** Options of {@link OutboxCleanUp}. */
export interface OutboxCleanUpOptions {
  /** The clock of the process. */
  readonly clock: Clock;
  /** Logs failed clean-ups. */
  readonly log: Logger;
  /** Stops a running clean-up after its current statement or page. */
  readonly signal: AbortSignal;
}

/** The hourly clean-up of one outbox. */
export class OutboxCleanUp {
  readonly #store: Pick<RelaySource, "forget">;
  readonly #options: OutboxCleanUpOptions;
  /** When the last clean-up began, on the monotonic clock. */
  #lastStartedAt: number;
  #runningCleanUp: Promise<void> | undefined;

  constructor(store: Pick<RelaySource, "forget">, options: OutboxCleanUpOptions) {
    this.#store = store;
    this.#options = options;
    this.#lastStartedAt = options.clock.now();
  }

  /** The promise of the running clean-up, which never rejects; `undefined` if no clean-up is running. */
  get finished(): Promise<void> | undefined {
    return this.#runningCleanUp;
  }

  /** Starts a clean-up if the interval has passed since the last clean-up. The tables must exist. */
  startIfDue(): void {
    const { clock, log, signal } = this.#options;
    if (
      this.#runningCleanUp !== undefined || signal.aborted ||
      clock.now() - this.#lastStartedAt <= CLEAN_UP_INTERVAL
    ) return;
    this.#lastStartedAt = clock.now();
    this.#runningCleanUp = this.#store.forget?.(clock.wall() - HANDLED_RETENTION, signal)
      .catch((error) =>
        log.warn("the outbox cannot delete old records; it tries again in an hour", { error })
      )
      .finally(() => this.#runningCleanUp = undefined);
    if (this.#runningCleanUp !== undefined) clock.track?.(this.#runningCleanUp);
  }
}
