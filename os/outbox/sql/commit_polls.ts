/**
 * Wakes the relay several times soon after an event was added, because the outbox is not notified when the program
 * commits.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";

/**
 * The pauses between the polls that follow the addition of an event, in ms. After the last pause, the relay's regular
 * polls are enough.
 */
const POLL_DELAYS = [5, 10, 20, 40, 80, 160, 320] as const;

/** A series of polls with growing pauses. */
export class CommitPolls implements Disposable {
  readonly #clock: Clock;
  readonly #poll: () => void;
  #nextPoll: { readonly timer: Timer; readonly step: number } | undefined;

  constructor(clock: Clock, poll: () => void) {
    this.#clock = clock;
    this.#poll = poll;
  }

  /**
   * Restarts the series, unless its first poll is still pending. So a steady flow of events does not postpone that poll
   * forever.
   */
  restart(): void {
    if (this.#nextPoll?.step !== 0) this.#schedulePoll(0);
  }

  [Symbol.dispose](): void {
    this.#nextPoll?.timer.cancel();
  }

  #schedulePoll(step: number): void {
    this.#nextPoll?.timer.cancel();
    const pollAndReschedule = (): void => {
      this.#poll();
      this.#schedulePoll(step + 1);
    };
    this.#nextPoll = step < POLL_DELAYS.length
      ? { step, timer: this.#clock.after(POLL_DELAYS[step]!, pollAndReschedule) }
      : undefined;
  }
}
