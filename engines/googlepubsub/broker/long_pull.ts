/**
 * Keeps a pull open until the server responds. If the client ended the pull early, a response could already be in
 * transit. The events in that response would lose an attempt, and would be redelivered only after their lease expires.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";

/**
 * The deadline of the pull, in ms. Google's own clients use the same value. Google's service responds before this
 * deadline, even if it has no events.
 */
const PULL_DEADLINE = 60_000;

/** Sends a pull with the given deadline and abort signal, and handles the response. */
export type SendPull = (options: { readonly wait: number; readonly signal: AbortSignal }) => Promise<unknown>;

/** Keeps at most one pull open. The caller waits for the pull only briefly, and the pull stays open between these waits. */
export class LongPull {
  readonly #clock: Clock;
  #openPull: { readonly done: Promise<unknown>; readonly controller: AbortController } | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Waits at most `timeout` ms for the open pull to finish. Calls `send` first if no pull is open.
   *
   * @throws The error of the pull, even if the pull failed while no caller was waiting.
   */
  async wait(timeout: number, send: SendPull): Promise<void> {
    if (this.#openPull === undefined) {
      const controller = new AbortController();
      this.#openPull = { controller, done: send({ wait: PULL_DEADLINE, signal: controller.signal }) };
    }
    const timedOut = Promise.withResolvers<"late">();
    const timer = this.#clock.after(timeout, () => timedOut.resolve("late"));
    let hasTimedOut = false;
    try {
      hasTimedOut = await Promise.race([this.#openPull.done, timedOut.promise]) === "late";
    } finally {
      timer.cancel();
      if (!hasTimedOut) this.#openPull = undefined;
    }
  }

  /** Cancels the open pull, and resolves when the pull has ended. */
  async cancel(): Promise<void> {
    this.#openPull?.controller.abort();
    await this.#openPull?.done.catch(() => {});
    this.#openPull = undefined;
  }
}
