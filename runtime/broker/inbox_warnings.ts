/**
 * Logs that a subscriber is too slow for its inbox.
 *
 * @module
 */

import type { Clock, Timer } from "../system/clock.ts";
import type { Logger } from "../system/log.ts";

/** How often to check for events that wait for a busy handler, in ms. */
const CHECK = 5_000;

/** Time between two warnings about lost events, in ms. */
const WARNINGS = 10_000;

/** How long events wait for a busy handler before that is logged, and before it is logged again, in ms. */
const BUSY = 60_000;

/** Options of {@link InboxWarnings}. */
export interface InboxWarningsOptions {
  /** Topic of the subscription. */
  readonly topic: string;
  /** Its queue. */
  readonly queue: string | undefined;
  /** Clock. */
  readonly clock: Clock;
  /** Log. */
  readonly log: Logger;
  /** Counts the deliveries that wait, that run, and that have ended. */
  readonly counts: () => Readonly<Record<"waiting" | "running" | "ended", number>>;
}

/** The warnings of one inbox. */
export class InboxWarnings {
  readonly #options: InboxWarningsOptions;
  #check: Timer | undefined;
  /** Events that were published while there was no room, and how many of them are not logged yet. */
  #missed = { total: 0, since: 0, nextWarning: -Infinity };

  constructor(options: InboxWarningsOptions) {
    this.#options = options;
  }

  /** Counts a lost event. */
  missed(): void {
    this.#missed.total++;
    this.#missed.since++;
    if (this.#options.clock.now() >= this.#missed.nextWarning) this.#logMissed();
  }

  /** Call it while events wait. */
  waiting(): void {
    this.#check ??= this.#watch();
  }

  /** Logs the lost events that are not logged yet. */
  close(): void {
    this.#check?.cancel();
    this.#logMissed();
  }

  #logMissed(): void {
    const { topic, queue, log, clock } = this.#options;
    const { since: events, total } = this.#missed;
    if (events === 0) return;
    this.#missed = { total, since: 0, nextWarning: clock.now() + WARNINGS };
    log.warn("events lost: their subscriber is too slow and has no room", { topic, queue, events, total });
  }

  /** Logs a warning if events wait and no handler finishes, or if events have waited for long. */
  #watch(since = this.#options.clock.now(), logged = -Infinity): Timer {
    const { topic, queue, log, clock, counts } = this.#options;
    const before = counts().ended;
    return clock.after(CHECK, () => {
      this.#check = undefined;
      const { waiting, running, ended } = counts();
      if (waiting === 0) return;
      const now = clock.now();
      const due = ended === before || now - since >= BUSY;
      if (due && now - logged >= BUSY) {
        logged = now;
        log.warn("events wait, since all handlers of their subscription are busy", {
          topic,
          queue,
          waiting,
          running,
          ms: Math.round(now - since),
        });
      }
      this.#check = this.#watch(since, logged);
    });
  }
}
