/**
 * Logs that a subscriber is too slow for its inbox.
 *
 * @module
 */

import type { Clock, Timer } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";

/** How often to check for events that wait for a busy handler, in ms. */
const CHECK_INTERVAL = 5_000;

/** Minimum time between two warnings about lost events, in ms. */
const LOST_WARNING_INTERVAL = 10_000;

/**
 * How long events must wait for a busy handler before a warning is logged, in ms. This is also the minimum time between
 * two such warnings.
 */
const BUSY_WARNING_INTERVAL = 60_000;

/** Options of {@link InboxWarnings}. */
export interface InboxWarningsOptions {
  /** Topic of the subscription. */
  readonly topic: string;
  /** Queue of the subscription. */
  readonly queue: string | undefined;
  /** Times the checks and the warnings. */
  readonly clock: Clock;
  /** Receives the warnings. */
  readonly log: Logger;
  /** Returns the numbers of waiting, running and ended deliveries. */
  readonly counts: () => Readonly<Record<"waiting" | "running" | "ended", number>>;
}

/** Logs the warnings of one inbox: about lost events, and about events that wait too long. */
export class InboxWarnings {
  readonly #options: InboxWarningsOptions;
  #checkTimer: Timer | undefined;
  /** Counts the events that were lost because the inbox was full: in total, and since the last warning. */
  #lostEventStats = { total: 0, since: 0, nextWarning: -Infinity };

  constructor(options: InboxWarningsOptions) {
    this.#options = options;
  }

  /** Counts a lost event. */
  missed(): void {
    this.#lostEventStats.total++;
    this.#lostEventStats.since++;
    if (this.#options.clock.now() >= this.#lostEventStats.nextWarning) this.#logMissed();
  }

  /** Call this method while events are waiting. It starts the periodic check for busy handlers. */
  waiting(): void {
    this.#checkTimer ??= this.#watchForStall();
  }

  /** Logs the lost events that are not logged yet. */
  close(): void {
    this.#checkTimer?.cancel();
    this.#logMissed();
  }

  #logMissed(): void {
    const { topic, queue, log, clock } = this.#options;
    const { since: events, total } = this.#lostEventStats;
    if (events === 0) return;
    this.#lostEventStats = { total, since: 0, nextWarning: clock.now() + LOST_WARNING_INTERVAL };
    log.warn("events lost: their subscriber is too slow and has no room", { topic, queue, events, total });
  }

  /** Logs a warning if events wait and no handler finishes, or if events have waited for long. */
  #watchForStall(waitingSince = this.#options.clock.now(), lastLoggedAt = -Infinity): Timer {
    const { topic, queue, log, clock, counts } = this.#options;
    const endedBefore = counts().ended;
    return clock.after(CHECK_INTERVAL, () => {
      this.#checkTimer = undefined;
      const { waiting, running, ended } = counts();
      if (waiting === 0) return;
      const now = clock.now();
      const shouldWarn = ended === endedBefore || now - waitingSince >= BUSY_WARNING_INTERVAL;
      if (shouldWarn && now - lastLoggedAt >= BUSY_WARNING_INTERVAL) {
        lastLoggedAt = now;
        log.warn("events wait, since all handlers of their subscription are busy", {
          topic,
          queue,
          waiting,
          running,
          ms: Math.round(now - waitingSince),
        });
      }
      this.#checkTimer = this.#watchForStall(waitingSince, lastLoggedAt);
    });
  }
}
