/**
 * Wakes the relay soon after an event was added, because the outbox does not learn when the program commits.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/system/clock.ts";

/** The pauses between the polls for an event that was just added, in ms. Afterwards the relay's own polls are enough. */
const PAUSES = [5, 10, 20, 40, 80, 160, 320] as const;

/** A series of polls with growing pauses. */
export class CommitPolls implements Disposable {
  readonly #clock: Clock;
  readonly #poll: () => void;
  #next: { readonly timer: Timer; readonly step: number } | undefined;

  constructor(clock: Clock, poll: () => void) {
    this.#clock = clock;
    this.#poll = poll;
  }

  /** Starts the series again. A steady flow of events does not put off the first poll. */
  restart(): void {
    if (this.#next?.step !== 0) this.#schedule(0);
  }

  [Symbol.dispose](): void {
    this.#next?.timer.cancel();
  }

  #schedule(step: number): void {
    this.#next?.timer.cancel();
    const fire = (): void => {
      this.#poll();
      this.#schedule(step + 1);
    };
    this.#next = step < PAUSES.length ? { step, timer: this.#clock.after(PAUSES[step]!, fire) } : undefined;
  }
}
