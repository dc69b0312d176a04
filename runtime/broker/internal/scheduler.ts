/**
 * Publishes stored messages when they are due.
 *
 * @module
 */

import { type Clock, sleep } from "../../base/system/clock.ts";
import type { Logger } from "../../base/log/log.ts";
import type { Message, ScheduledState } from "../broker.ts";
import { ChangeNotifier } from "./changes.ts";
import type { ScheduledMessages } from "./scheduled.ts";

/** Pause after a failure, in ms. */
const RETRY_DELAY = 2_000;
/** Minimum time between two warnings about the same topic, in ms. */
const WARNING_INTERVAL = 60_000;
/** Longest pause between two calls of {@link ScheduleStore.release}, in ms. */
const MAX_POLL_INTERVAL = 60_000;

/**
 * A driver's store for delayed messages. They are stored separately from their topics, so that retention does not
 * delete them and subscribers do not see them.
 */
export interface ScheduleStore extends Partial<ScheduledMessages> {
  /**
   * Stores a message until `at`, in ms since the epoch. It replaces a message with the same topic and id. If `delay`
   * (in ms) is given, a store that relies on its server's clock uses `delay` instead of `at`.
   */
  add(
    topic: string,
    message: Message,
    options: {
      readonly at: number;
      readonly delay?: number | undefined;
      readonly signal: AbortSignal | undefined;
    },
  ): Promise<void>;
  /**
   * Deletes a message. Returns `true` only if the message will not be published.
   *
   * @param occurrence Spares a message whose header `muon-occurrence` has another value. A store may ignore it.
   */
  cancel(topic: string, id: string, occurrence?: string): Promise<boolean>;
  /**
   * Publishes the due messages of all topics. Several processes may call this method at the same time. Returns the time
   * until the next call, in ms.
   *
   * @param refused Call this function if a topic does not accept its messages, and try those messages again later.
   *   Continue with the other topics meanwhile.
   * @default {the store publishes its messages by itself}
   */
  release?(signal: AbortSignal, refused: (topic: string, error: unknown) => void): Promise<number>;
  /** Returns the topics that have messages. */
  list(): Promise<readonly ScheduledState[]>;
}

/** Calls {@link ScheduleStore.release} in a loop, which begins with the first call of `start`. */
export class Scheduler {
  readonly #store: ScheduleStore;
  readonly #options: { readonly clock: Clock; readonly log: Logger; readonly signal: AbortSignal };
  readonly #changeNotifier: ChangeNotifier;
  /** When the last warning about each topic was logged. */
  readonly #lastWarnedAt = new Map<string, number>();
  #loop: Promise<void> | undefined;

  constructor(
    store: ScheduleStore,
    options: { readonly clock: Clock; readonly log: Logger; readonly signal: AbortSignal },
  ) {
    this.#store = store;
    this.#options = options;
    this.#changeNotifier = new ChangeNotifier(options.clock, MAX_POLL_INTERVAL);
  }

  /** Starts the loop, unless it is already running. */
  start(): void {
    this.#loop ??= this.#run();
  }

  /** Call this method when this process has added a message. It checks again now, unless a regular poll is early enough. */
  expect(dueAt: number): void {
    if (dueAt - this.#options.clock.wall() <= MAX_POLL_INTERVAL) this.#changeNotifier.wake();
    this.start();
  }

  #warn(topic: string, error: unknown): void {
    const { clock, log } = this.#options;
    if (clock.now() - (this.#lastWarnedAt.get(topic) ?? -Infinity) < WARNING_INTERVAL) return;
    this.#lastWarnedAt.set(topic, clock.now());
    log.warn("events that are due cannot enter their topic, and are tried again", { topic, error });
  }

  async #run(): Promise<void> {
    const { clock, log, signal } = this.#options;
    for (let isFailing = false; !signal.aborted;) {
      const seenChangeCount = this.#changeNotifier.count;
      try {
        const nextPollDelay = await this.#store.release!(signal, (topic, error) => this.#warn(topic, error));
        isFailing = false;
        await this.#changeNotifier.after(seenChangeCount, { within: nextPollDelay, signal });
      } catch (error) {
        if (signal.aborted) return;
        if (!isFailing) {
          log.warn("cannot check the broker for delayed events, so they may arrive late; trying again", {
            error,
          });
        }
        isFailing = true;
        await sleep(clock, RETRY_DELAY, { signal, background: true }).catch(() => {});
      }
    }
  }
}
