/**
 * Keeps warnings about problems that AMQP shows only at the moment when they occur.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";

/** How long a warning about a policy remains after the policy's effect was last seen, in ms. */
const DEFAULT_WARNING_TTL = 3_600_000;

/**
 * The advice at the end of a warning about a policy. It explains how to find the policy, because AMQP does not report
 * the policy's name.
 */
export const FIND_POLICY_ADVICE =
  "`rabbitmqctl list_queues name policy operator_policy` names the policy, and so does muon " +
  "with ?management= in the address";

/** A set of warnings that expire automatically, with one warning for each cause. */
export class ExpiringWarnings {
  readonly #clock: Clock;
  readonly #byCause = new Map<string, { readonly text: string; readonly until: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The warnings that have not expired. */
  get current(): readonly string[] {
    const now = this.#clock.now();
    return [...this.#byCause.values()].filter(({ until }) => until > now).map(({ text }) => text);
  }

  /** Sets the warning for a cause, for `duration` ms. */
  set(cause: string, text: string, duration: number = DEFAULT_WARNING_TTL): void {
    this.#byCause.set(cause, { text, until: this.#clock.now() + duration });
  }

  /** Removes the warning for a cause before it expires. */
  clear(cause: string): void {
    this.#byCause.delete(cause);
  }
}
