/**
 * Deletes the old records of `first`, beside the relay. In a large table that takes long, and no event must wait for it.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";
import type { Logger } from "../../../runtime/system/log.ts";
import type { RelaySource } from "../outbox_store.ts";

/** How long ids of handled events are kept, in ms: 30 days, as long as the broker `sqlite` keeps dead letters. */
const KEEP_HANDLED = 30 * 86_400_000;
/** How often old ids are deleted, in ms. */
const CLEAN_UP = 3_600_000;

/** Options of {@link CleanUp}. */
export interface CleanUpOptions {
  /** The clock of the process. */
  readonly clock: Clock;
  /** Gets failures. */
  readonly log: Logger;
  /** Ends a clean-up after its current statement or page. */
  readonly signal: AbortSignal;
}

/** The hourly clean-up of one outbox. */
export class CleanUp {
  readonly #store: Pick<RelaySource, "forget">;
  readonly #options: CleanUpOptions;
  /** When the last one began, on the steady clock. */
  #began: number;
  #running: Promise<void> | undefined;

  constructor(store: Pick<RelaySource, "forget">, options: CleanUpOptions) {
    this.#store = store;
    this.#options = options;
    this.#began = options.clock.now();
  }

  /** Resolves when no clean-up runs. Never rejects. */
  get finished(): Promise<void> | undefined {
    return this.#running;
  }

  /** Begins a clean-up if it is time for one. The tables must exist. */
  startIfDue(): void {
    const { clock, log, signal } = this.#options;
    if (this.#running !== undefined || signal.aborted || clock.now() - this.#began <= CLEAN_UP) return;
    this.#began = clock.now();
    this.#running = this.#store.forget?.(clock.wall() - KEEP_HANDLED, signal)
      .catch((error) =>
        log.warn("the outbox cannot delete old records; it tries again in an hour", { error })
      )
      .finally(() => this.#running = undefined);
    if (this.#running !== undefined) clock.track?.(this.#running);
  }
}
