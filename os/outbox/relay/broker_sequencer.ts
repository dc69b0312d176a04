/**
 * Preserves the order of a page's events across several brokers, as long as each broker responds in time.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/base/system/clock.ts";

/** How long the events of other brokers wait for a broker's response, in ms. */
export const BROKER_ORDER_TIMEOUT = 250;

/** How far one broker has got in the page. */
interface BrokerProgress {
  /** The index in the page of the event that the broker is publishing, or is waiting to start. */
  index: number;
  /** Lets the broker publish the event at `index`. It is `undefined` while the broker waits for its server. */
  begin?: (() => void) | undefined;
}

/**
 * Makes several brokers start the events of a page in page order. An event may start when no other broker is still at
 * an earlier event. A broker that does not respond in time is no longer waited for.
 */
export class BrokerSequencer<Broker> {
  readonly #clock: Clock;
  readonly #progressByBroker: Map<Broker, BrokerProgress>;
  readonly #completion = Promise.withResolvers<void>();
  /** When a broker last made progress, on the monotonic clock. */
  #lastProgressAt = 0;
  #timer: Timer | undefined;

  /** @param firstIndexes The brokers to keep in order, each with the index of its first event in the page. */
  constructor(clock: Clock, firstIndexes: readonly (readonly [Broker, number])[]) {
    this.#clock = clock;
    this.#progressByBroker = new Map(firstIndexes.map(([broker, index]) => [broker, { index }]));
    this.#advance();
  }

  /** Resolves when every broker has either finished its part of the page or timed out. */
  get finished(): Promise<void> {
    return this.#completion.promise;
  }

  /** Waits until a broker may begin the event with this index. */
  wait(broker: Broker, index: number): Promise<void> | undefined {
    if (!this.#progressByBroker.has(broker)) return undefined;
    return new Promise((begin) => {
      this.#progressByBroker.set(broker, { index, begin });
      this.#advance();
    });
  }

  /** Records that a broker has finished its part of the page. */
  finish(broker: Broker): void {
    if (this.#progressByBroker.delete(broker)) this.#advance();
  }

  #advance(): void {
    if (this.#progressByBroker.size === 0) {
      this.#timer?.cancel();
      return this.#completion.resolve();
    }
    const earliestProgress = [...this.#progressByBroker.values()].reduce((a, b) => a.index < b.index ? a : b);
    if (earliestProgress.begin !== undefined || this.#timer === undefined) {
      this.#lastProgressAt = this.#clock.now();
    }
    earliestProgress.begin?.();
    earliestProgress.begin = undefined;
    this.#timer ??= this.#clock.after(BROKER_ORDER_TIMEOUT, () => this.#dropSlowBrokers());
  }

  #dropSlowBrokers(): void {
    const timeLeft = this.#lastProgressAt + BROKER_ORDER_TIMEOUT - this.#clock.now();
    this.#timer = timeLeft > 0 ? this.#clock.after(timeLeft, () => this.#dropSlowBrokers()) : undefined;
    if (timeLeft > 0) return;
    for (const [broker, { begin }] of this.#progressByBroker) {
      if (begin === undefined) this.#progressByBroker.delete(broker);
    }
    this.#advance();
  }
}
