/**
 * Decides which events of an outbox must wait after a publication has failed.
 *
 * If the broker is unreachable, all topics fail, and their events should keep their order. If only one topic fails, for
 * example for lack of a permission, it must not block the other topics. The errors do not distinguish these two cases.
 * So at first all events wait, and after a grace period the events of other topics are tried.
 *
 * @module
 */

import type { Clock } from "../../../runtime/base/system/clock.ts";

/** How long a failing topic blocks the other topics before it is skipped, in ms. */
export const FAILURE_GRACE_PERIOD = 3_000;
/** The pause after a failure that blocks all topics, in ms. It starts at `first`, and doubles up to `longest`. */
export const RELAY_RETRY_PAUSE = { first: 100, longest: 5_000 } as const;
/** How often a skipped topic is retried while other topics are published, in ms. */
const SKIPPED_TOPIC_RETRY_INTERVAL = 5_000;

/** Tracks the topics whose oldest event could not be published. */
export class FailingTopics {
  readonly #clock: Clock;
  /** For each failing topic, the time at which it began to fail. */
  readonly #failingSinceByTopic = new Map<string, number>();
  readonly #skippedTopics = new Set<string>();
  #retryAt = 0;
  #hasSuccessSinceFailure = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The topics whose events are currently left out of reads. */
  get skippedTopics(): ReadonlySet<string> {
    return this.#skippedTopics;
  }

  /** Whether the broker seems unreachable: it has accepted no event since a topic began to fail. */
  get isBrokerUnreachable(): boolean {
    return this.#failingSinceByTopic.size > 0 && !this.#hasSuccessSinceFailure;
  }

  /** Whether the last attempt to publish an event of this topic has failed. */
  has(topic: string): boolean {
    return this.#failingSinceByTopic.has(topic);
  }

  /**
   * Records that an event of a topic has failed. Returns `true` if the topic is skipped from here on, and `false` if
   * all events must wait.
   */
  recordFailure(topic: string): boolean {
    const now = this.#clock.now();
    if (!this.#failingSinceByTopic.has(topic)) {
      this.#failingSinceByTopic.set(topic, now);
      this.#hasSuccessSinceFailure = false;
    }
    if (now - this.#failingSinceByTopic.get(topic)! < FAILURE_GRACE_PERIOD) return false;
    if (this.#skippedTopics.size === 0) this.#retryAt = now + SKIPPED_TOPIC_RETRY_INTERVAL;
    this.#skippedTopics.add(topic);
    return true;
  }

  /** Records that an event of a topic was published. */
  recordSuccess(topic: string): void {
    this.#failingSinceByTopic.delete(topic);
    this.#hasSuccessSinceFailure = true;
  }

  /** Lets the skipped topics be tried again if the retry interval has passed. With `now`, it does so immediately. */
  retry({ now = false }: { readonly now?: boolean } = {}): void {
    if (now || this.#clock.now() >= this.#retryAt) this.#skippedTopics.clear();
  }

  /**
   * Forgets the failing topics that have no events left, because another process has published them. Call this when
   * only events of skipped topics are waiting.
   */
  prune(): void {
    for (const topic of this.#failingSinceByTopic.keys()) {
      if (!this.#skippedTopics.has(topic)) this.#failingSinceByTopic.delete(topic);
    }
  }
}
