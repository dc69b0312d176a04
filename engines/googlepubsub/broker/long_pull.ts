/**
 * A pull that stays open until the server responds. If the client ended the pull, a response could be on its way. The
 * events of that response would lose an attempt, and would come again only after their lease.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";

/** The deadline of the pull, in ms, as in Google's clients. Google's service responds earlier, also without events. */
const DEADLINE = 60_000;

/** Sends a pull with this deadline and signal, and handles the response. */
export type SendPull = (options: { readonly wait: number; readonly signal: AbortSignal }) => Promise<unknown>;

/** Keeps at most one pull open, while its caller waits only for a short time. */
export class LongPull {
  readonly #clock: Clock;
  #open: { readonly done: Promise<unknown>; readonly ending: AbortController } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Waits for the open pull, for at most `within` ms. Calls `send` first if no pull is open.
   *
   * @throws The error of the pull, also if the pull failed while nobody waited.
   */
  async wait(within: number, send: SendPull): Promise<void> {
    if (this.#open === undefined) {
      const ending = new AbortController();
      this.#open = { ending, done: send({ wait: DEADLINE, signal: ending.signal }) };
    }
    const late = Promise.withResolvers<"late">();
    const timer = this.#clock.after(within, () => late.resolve("late"));
    let isLate = false;
    try {
      isLate = await Promise.race([this.#open.done, late.promise]) === "late";
    } finally {
      timer.cancel();
      if (!isLate) this.#open = undefined;
    }
  }

  /** Cancels the open pull, and resolves when the pull has ended. */
  async cancel(): Promise<void> {
    this.#open?.ending.abort();
    await this.#open?.done.catch(() => {});
    this.#open = undefined;
  }
}
