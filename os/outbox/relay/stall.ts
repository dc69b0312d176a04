/**
 * Detects whether a relay has stopped making progress, for health checks and metrics.
 *
 * @module
 */

import { MuonError } from "../../../runtime/base/model/errors.ts";
import type { Clock } from "../../../runtime/base/system/clock.ts";
import { redact } from "../../../runtime/base/log/redact.ts";
import type { EventName } from "../outbox_entries.ts";

/** How long the store or a single event must keep failing before the relay is reported as stalled, in ms. */
const STALL_THRESHOLD = 10_000;
/**
 * How long the failure of an event is remembered, in ms. If the event has not failed again by then, another process
 * must have published it.
 */
const EVENT_FAILURE_LIFETIME = 30_000;

/** A failure that keeps recurring. Times are on the monotonic clock. */
interface OngoingFailure {
  readonly since: number;
  readonly error: unknown;
}

/** Tracks the persistent failures of one relay. */
export class StallDetector {
  readonly #clock: Clock;
  #storeFailure: OngoingFailure | undefined;
  /** For each failing topic, the failure of its oldest event. */
  readonly #failureByTopic = new Map<
    string,
    OngoingFailure & { readonly id: string; readonly last: number }
  >();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * The reason why events have not been published for a while, with secrets redacted; `undefined` if the relay is not
   * stalled.
   */
  get reason(): string | undefined {
    const now = this.#clock.now();
    const describeFailure = (problem: string, { error }: OngoingFailure): string =>
      redact(`${problem}: ${MuonError.from(error).detail}`);
    if (this.#storeFailure !== undefined && now - this.#storeFailure.since >= STALL_THRESHOLD) {
      return describeFailure("the outbox cannot be read or changed", this.#storeFailure);
    }
    for (const [topic, event] of this.#failureByTopic) {
      if (now - event.since >= STALL_THRESHOLD && now - event.last < EVENT_FAILURE_LIFETIME) {
        return describeFailure(`the broker does not take the events of ${topic}`, event);
      }
    }
    return undefined;
  }

  /** Records that the store failed in a round that started at the time `began`. */
  recordStoreFailure(error: unknown, began: number): void {
    this.#storeFailure = { since: this.#storeFailure?.since ?? began, error };
  }

  /** Records that the store worked for a whole round. */
  recordStoreSuccess(): void {
    this.#storeFailure = undefined;
  }

  /** Records that the broker did not accept an event. */
  recordEventFailure({ id, topic }: EventName, error: unknown): void {
    const now = this.#clock.now();
    const previousFailure = this.#failureByTopic.get(topic);
    this.#failureByTopic.set(topic, {
      id,
      error,
      since: previousFailure?.id === id ? previousFailure.since : now,
      last: now,
    });
  }

  /** Records that an event of a topic was published. */
  recordTopicSuccess(topic: string): void {
    this.#failureByTopic.delete(topic);
  }

  /** Records that the outbox is empty, which clears the failures of all events. */
  recordEmptyOutbox(): void {
    this.#failureByTopic.clear();
  }
}
