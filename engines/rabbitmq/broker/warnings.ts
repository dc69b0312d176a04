/**
 * Warnings about things that AMQP shows only at the moment when they happen.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";

/** How long a warning about a policy stays after its effect was last seen, in ms. */
const SEEN_FOR = 3_600_000;

/** Ends a warning about a policy. AMQP does not tell its name. */
export const FIND_POLICY =
  "`rabbitmqctl list_queues name policy operator_policy` names the policy, and so does muon " +
  "with ?management= in the address";

/** Sentences that end by themselves, one for each cause. */
export class Warnings {
  readonly #clock: Clock;
  readonly #byCause = new Map<string, { readonly text: string; readonly until: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The sentences that have not ended. */
  get current(): readonly string[] {
    const now = this.#clock.now();
    return [...this.#byCause.values()].filter(({ until }) => until > now).map(({ text }) => text);
  }

  /** Shows a sentence for `duration` ms. */
  set(cause: string, text: string, duration: number = SEEN_FOR): void {
    this.#byCause.set(cause, { text, until: this.#clock.now() + duration });
  }

  /** Ends a sentence early. */
  clear(cause: string): void {
    this.#byCause.delete(cause);
  }
}
