/**
 * Decides which events of an outbox wait after a failure.
 *
 * A broker that is away fails all topics, and their events should keep their order. A topic that fails alone, for example
 * for lack of a permission, must not hold up the others. The errors do not tell the two apart. So all events wait at first,
 * and then those of other topics are tried.
 *
 * @module
 */

import type { Clock } from "../../../runtime/system/clock.ts";

/** How long a failing topic holds up the others, in ms. */
export const GRACE = 3_000;
/** The pause after a failure for which all topics wait, in ms. It doubles up to the longest. */
export const PAUSE = { first: 100, longest: 5_000 } as const;
/** How often a topic is tried while others are published, in ms. */
const RETRY = 5_000;

/** The topics whose oldest event could not be published. */
export class FailingTopics {
  readonly #clock: Clock;
  /** Since when each has failed. */
  readonly #since = new Map<string, number>();
  readonly #skip = new Set<string>();
  #retryAt = 0;
  #othersWork = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The topics whose events are left out now. */
  get skip(): ReadonlySet<string> {
    return this.#skip;
  }

  /** Whether the broker has accepted nothing since a topic began to fail. */
  get brokerIsAway(): boolean {
    return this.#since.size > 0 && !this.#othersWork;
  }

  /** Whether the last event of a topic that was tried has failed. */
  has(topic: string): boolean {
    return this.#since.has(topic);
  }

  /** Notes a failure. Returns whether the topic is skipped; otherwise all events must wait. */
  failed(topic: string): boolean {
    const now = this.#clock.now();
    if (!this.#since.has(topic)) {
      this.#since.set(topic, now);
      this.#othersWork = false;
    }
    if (now - this.#since.get(topic)! < GRACE) return false;
    if (this.#skip.size === 0) this.#retryAt = now + RETRY;
    this.#skip.add(topic);
    return true;
  }

  /** Notes that an event is published. */
  worked(topic: string): void {
    this.#since.delete(topic);
    this.#othersWork = true;
  }

  /** Lets the skipped topics be tried again if it is time, or with `now`. */
  retry({ now = false }: { readonly now?: boolean } = {}): void {
    if (now || this.#clock.now() >= this.#retryAt) this.#skip.clear();
  }

  /** Forgets the topics that have no events left, as another process has published them. Call it if none waits but skipped ones. */
  prune(): void {
    for (const topic of this.#since.keys()) if (!this.#skip.has(topic)) this.#since.delete(topic);
  }
}
