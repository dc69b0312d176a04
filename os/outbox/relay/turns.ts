/**
 * Keeps the order of a page's events between several brokers, as long as each broker responds in time.
 *
 * @module
 */

import type { Clock, Timer } from "../../../runtime/system/clock.ts";

/** How long the events of other brokers wait for a broker's response, in ms. */
export const TURN_TIMEOUT = 250;

/** Where a broker is in the page. */
interface Progress {
  /** The index of the event that it publishes, or wants to begin. */
  index: number;
  /** Lets it begin that event. `undefined`: it waits for its server. */
  begin?: (() => void) | undefined;
}

/** An event may begin when no other broker is at an earlier event. A broker that is late no longer counts. */
export class Turns<Broker> {
  readonly #clock: Clock;
  readonly #brokers: Map<Broker, Progress>;
  readonly #over = Promise.withResolvers<void>();
  /** When a broker last moved on, on the steady clock. */
  #lastChange = 0;
  #timer: Timer | undefined;

  /** @param first The brokers that take turns, each with the index of its first event. */
  constructor(clock: Clock, first: readonly (readonly [Broker, number])[]) {
    this.#clock = clock;
    this.#brokers = new Map(first.map(([broker, index]) => [broker, { index }]));
    this.#advance();
  }

  /** Resolves when each broker has left, or is late. */
  get over(): Promise<void> {
    return this.#over.promise;
  }

  /** Waits until a broker may begin the event with this index. */
  wait(broker: Broker, index: number): Promise<void> | undefined {
    if (!this.#brokers.has(broker)) return undefined;
    return new Promise((begin) => {
      this.#brokers.set(broker, { index, begin });
      this.#advance();
    });
  }

  /** Notes that a broker has ended its part of the page. */
  leave(broker: Broker): void {
    if (this.#brokers.delete(broker)) this.#advance();
  }

  #advance(): void {
    if (this.#brokers.size === 0) {
      this.#timer?.cancel();
      return this.#over.resolve();
    }
    const first = [...this.#brokers.values()].reduce((a, b) => a.index < b.index ? a : b);
    if (first.begin !== undefined || this.#timer === undefined) this.#lastChange = this.#clock.now();
    first.begin?.();
    first.begin = undefined;
    this.#timer ??= this.#clock.after(TURN_TIMEOUT, () => this.#dropLate());
  }

  #dropLate(): void {
    const left = this.#lastChange + TURN_TIMEOUT - this.#clock.now();
    this.#timer = left > 0 ? this.#clock.after(left, () => this.#dropLate()) : undefined;
    if (left > 0) return;
    for (const [broker, { begin }] of this.#brokers) if (begin === undefined) this.#brokers.delete(broker);
    this.#advance();
  }
}
